package endpoint

import (
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/replica"
)

// Endpoint is one kind of request to the API.
type Endpoint struct {
	// Name is the subject after $JS.API. without the arguments, such as STREAM.INFO.
	Name string
	// Args is the number of tokens after the name. The first names a stream, the second a consumer.
	Args int
	// More allows further tokens, which become one more argument. Fewer allows one token less.
	More, Fewer bool
	By          Answerer
	call.Kind
}

// Role is the part of JetStream that answers an endpoint.
type Role uint8

const (
	// ThisServer answers at once, on the loop that has taken the request.
	ThisServer Role = iota + 1
	// MetaLeader answers on the controller.
	MetaLeader
	// StreamLeader answers on the shard of the stream that the first argument names. The controller
	// answers for a stream that is not served.
	StreamLeader
	// AnyController answers on the controller of the server that has taken the request.
	AnyController
	// AllLeaders answer STREAM.LIST in a cluster, each for its own streams.
	AllLeaders
)

// Answerer is a role with its handlers.
type Answerer struct {
	Role   Role
	Local  func(*call.Call) // for ThisServer
	Leader leader.Handler   // for StreamLeader
	Meta   meta.Handlers
	// Everywhere means that each server of a cluster takes the request, instead of one.
	Everywhere bool
}

func thisServer(h func(*call.Call)) Answerer { return Answerer{Role: ThisServer, Local: h} }

func metaLeader(h func(*meta.Account, *meta.Request)) Answerer {
	return Answerer{Role: MetaLeader, Meta: meta.Handlers{Account: h}}
}

func anyController(h func(*meta.Account, *meta.Request)) Answerer {
	return Answerer{Role: AnyController, Meta: meta.Handlers{Account: h}}
}

func metaLeaderForOperators(h func(*meta.Controller, *meta.Request)) Answerer {
	return Answerer{Role: MetaLeader, Meta: meta.Handlers{System: h}}
}

func streamLeader(h leader.Handler) Answerer { return Answerer{Role: StreamLeader, Leader: h} }

// orOffline adds the handler for an offline stream.
func (a Answerer) orOffline(h func(*meta.Account, *meta.Request, *replica.Stored)) Answerer {
	a.Meta.Offline = h
	return a
}

// refuses answers every request with an error.
func refuses(code api.Code) Answerer {
	return thisServer(func(c *call.Call) { c.Fail(code.Err()) })
}

// ignores takes every request and gives no answer.
var ignores = thisServer(func(*call.Call) {})

// Table holds endpoints by name.
type Table map[string]*Endpoint

func newTable(list []Endpoint) Table {
	t := Table{}
	for i := range list {
		t[list[i].Name] = &list[i]
	}
	return t
}

// nameTokens is the number of tokens in the longest name.
const nameTokens = 3

// Find splits the part of a subject after $JS.API. into an endpoint and its arguments. It returns nil
// if there is no such endpoint, or if the number of arguments is wrong.
func (t Table) Find(rest string) (*Endpoint, []string) {
	tokens := strings.Split(rest, ".")
	for n := min(nameTokens, len(tokens)); n > 0; n-- {
		e := t[strings.Join(tokens[:n], ".")]
		if e == nil {
			continue
		}
		args := tokens[n:]
		if len(args) > e.Args && e.More {
			args = append(args[:e.Args:e.Args], strings.Join(args[e.Args:], "."))
		} else if len(args) != e.Args && !(e.Fewer && len(args) == e.Args-1) {
			return nil, nil
		}
		return e, args
	}
	return nil, nil
}
