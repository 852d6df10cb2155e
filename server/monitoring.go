package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
	"peregrine/internal/system"
)

// Program does what the server cannot do by itself for requests in the system account.
// The binary implements it.
type Program interface {
	// Answer returns the body of a monitoring page, as monitor.Monitor does.
	Answer(service, account string, options []byte) (body any, err error)
	// AnswerPeer answers a question of another server's monitor, as monitor.Monitor does.
	AnswerPeer(question []byte) []byte
	// AwaitSafeStop returns when the other servers keep each quorum without this one, or when ctx ends.
	AwaitSafeStop(ctx context.Context)
	// Reload reads the configuration file again.
	Reload() error
}

// Beginnings of subjects for requests: about one server or all servers, and about an
// account.
const (
	serverRequest  = "$SYS.REQ.SERVER."
	accountRequest = "$SYS.REQ.ACCOUNT."
	everyServer    = "PING"
)

// subjectAccount returns the name of the account in a subject that begins with accountRequest.
func subjectAccount(subject string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(subject, accountRequest), ".")
	return name
}

// quickServices only read a few counters. They have a queue of their own, so that they
// do not wait for services that examine every connection.
var quickServices = map[string]bool{"STATSZ": true, "VARZ": true, "HEALTHZ": true}

// listenForRequests subscribes to all requests in the system account. Each queue has
// one goroutine, which delivers one answer before it makes the next, so the load
// stays the same however many requests wait.
func (s *systemAPI) listenForRequests(sys *liveAccount) {
	listen := s.listenerIn(sys)
	if s.host.options().linked() {
		s.listenToServers(sys)
	}
	q := &s.queues
	listenHere := func(q *delivery.HandlerQueue, subject string, handle func(*delivery.OwnedMessage)) {
		if _, err := q.ListenHere(sys, subject, "", s.onlyOn(q, handle)); err != nil {
			s.log.Errorf("Error listening on %s: %v", subject, err)
		}
	}
	listenHere(q.users, system.Subject(system.UserInfoOf, "*"), s.onUserInfo) // no other server knows the user
	listen(q.info, accountRequest+"*.CONNS", s.onConnsRequest)
	listen(q.accounts, accountRequest+"NSUBS", s.onSubscriptionsRequest)
	listenHere(q.counts, system.SubscribersSubject, s.onSubscribersRequest)
	s.listenAs(sys, everyServer)
	s.listenAs(sys, s.id)
	if s.host.options().Program == nil {
		return
	}
	listen(q.info, serverRequest+everyServer, s.onStatsRequest)
	_, accountServices := monitor.Services()
	for _, name := range accountServices {
		listen(q.accounts, accountRequest+"*."+name, func(m *delivery.OwnedMessage) { s.onPageRequest(m, name, subjectAccount(m.Subject)) })
	}
}

// listenerIn returns a function that subscribes in the system account, and logs a failure.
func (s *systemAPI) listenerIn(sys *liveAccount) func(*delivery.HandlerQueue, string, func(*delivery.OwnedMessage)) {
	return func(q *delivery.HandlerQueue, subject string, handle func(*delivery.OwnedMessage)) {
		if _, err := q.Listen(sys, subject, "", s.onlyOn(q, handle)); err != nil {
			s.log.Errorf("Error listening on %s: %v", subject, err)
		}
	}
}

// listenAs subscribes to the requests for an id of this server, or for everyServer.
func (s *systemAPI) listenAs(sys *liveAccount, id string) {
	q, listen := &s.queues, s.listenerIn(sys)
	listen(q.info, serverRequest+id+".IDZ", s.onIdentityRequest)
	if s.host.options().Program == nil {
		return
	}
	if id != everyServer {
		listen(q.control, serverRequest+id+".RELOAD", s.onReloadRequest)
		listen(q.control, serverRequest+id+".KICK", s.onKickRequest)
		listen(q.control, serverRequest+id+".LDM", s.onLameDuckRequest)
	}
	services, _ := monitor.Services()
	for _, name := range services {
		queue, handle := q.pages, func(m *delivery.OwnedMessage) { s.onPageRequest(m, name, "") }
		switch {
		case name == "STATSZ":
			queue, handle = q.info, s.onStatsRequest
		case name == "PROFILEZ":
			queue = q.profiles
		case quickServices[name]:
			queue = q.info
		}
		listen(queue, serverRequest+id+"."+name, handle)
	}
}

// addAlias makes the server answer to the id under which it asks an auth callout service, so that the service can kick a client.
func (s *systemAPI) addAlias(id string) {
	if sys := s.host.systemAccount(); sys != nil {
		s.aliases.Store(id, nil)
		s.listenAs(sys, id)
	}
}

// onPageRequest answers with the body of a monitoring page; about one account, unless
// account is empty.
func (s *systemAPI) onPageRequest(m *delivery.OwnedMessage, service, account string) {
	if account == system.EveryAccount && askedBy(m, account) {
		return // an account with this name may not ask about others
	}
	s.sys.Respond(m, func() (any, error) {
		body, err := s.host.options().Program.Answer(service, account, m.Payload)
		if tooLarge := s.memory.CheckJSON(body); tooLarge != nil {
			body = nil
			err = tooLarge
		}
		if err != nil && !errors.Is(err, monitor.ErrOptions) {
			body = json.RawMessage("null") // as in the reference
		}
		return body, err
	})
}

// askedBy reports whether a request may have come through an import of an account.
func askedBy(m *delivery.OwnedMessage, account string) bool {
	value := codec.HeaderGet(m.Header, delivery.RequestInfoHeader)
	var info delivery.ClientInfo
	return value != nil && (json.Unmarshal(value, &info) != nil || info.Account == account || info.Service == account)
}

// serverID is the answer to an IDZ request.
type serverID struct {
	Name string `json:"name"`
	Host string `json:"host"`
	ID   string `json:"id"`

	Aliases []string `json:"alt_ids,omitempty"`
}

func (s *systemAPI) onIdentityRequest(m *delivery.OwnedMessage) {
	self := s.host.describeServer()
	answer := &serverID{Name: self.Name, Host: self.Host, ID: s.id}
	for id := range s.aliases.Range {
		answer.Aliases = append(answer.Aliases, id.(string))
	}
	slices.Sort(answer.Aliases)
	s.sys.Reply(m, answer, delivery.CodingNone)
}

// onConnsRequest answers with the number of an account's connections, if there are any.
func (s *systemAPI) onConnsRequest(m *delivery.OwnedMessage) {
	name := subjectAccount(m.Subject)
	if m.Reply == "" {
		return
	}
	var request struct {
		Account string `json:"acc"`
	}
	if len(m.Payload) > 0 {
		if err := json.Unmarshal(m.Payload, &request); err != nil {
			s.log.Errorf("Error unmarshalling account connections request message: %v", err)
			return
		}
	}
	if cmp.Or(request.Account, name) != name {
		s.log.Errorf("Error unmarshalled account does not match subject")
		return
	}
	if a := s.accounts.find(name); a != nil && a.Connections() > a.LeafNodes() {
		s.sys.TellAsker(m.Account, m.Reply, func(i *system.ServerInfo) any { return s.accountConns(a, i) })
	}
}
