package broker

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/protocols/mqtt/message"
	"peregrine/sublist"
)

// calls asks other brokers about their clean sessions, which have no record. Releases up to 0.4.0 do not listen for calls.
type calls struct {
	*env
	directory *directory
	liveness  *liveness
	requests  *requests
}

// call is the first line of a request to another broker. The answer is agreed or declined.
type call struct {
	Reply  string       `json:"reply"`
	Group  string       `json:"group,omitempty"` // a member is to take the entry that follows the line
	Access *accessQuery `json:"access,omitempty"`
}

const agreed, declined = "yes", "no"

// alive reports whether another broker sends heartbeats, as each one with connections does.
func (cs *calls) alive(boot string) bool {
	r := cs.liveness.remotes[boot]
	return r != nil && !cs.liveness.quiet(r)
}

// others returns the brokers that were heard recently. A quiet one may only be slow, so it comes last. The others begin at a random one.
func (cs *calls) others() []string {
	var alive, quiet []string
	for _, boot := range slices.Sorted(maps.Keys(cs.liveness.remotes)) {
		if cs.alive(boot) {
			alive = append(alive, boot)
		} else {
			quiet = append(quiet, boot)
		}
	}
	first := cs.host.Random() % uint64(max(len(alive), 1))
	return slices.Concat(alive[first:], alive[:first], quiet)
}

// send calls a broker once. rest is borrowed. done runs in a later step, unless the request is too large.
func (cs *calls) send(boot string, c *call, rest []byte, done func(ok bool, err error)) {
	const replyRoom = 64
	if !cs.fits(len(encoded(c)) + replyRoom + len(rest)) {
		done(false, errTooLarge)
		return
	}
	reply, id := cs.requests.register(&request{size: len(rest), handle: func(m *message.Message, err error) error {
		done(err == nil && string(m.Payload) == agreed, err)
		return err
	}})
	c.Reply = string(reply)
	cs.publish([]byte(cs.directory.announcements+"."+boot), nil, nil, slices.Concat(encoded(c), []byte{'\n'}, rest), id)
}

// serveCall answers a call. It ignores a damaged one.
func (b *Broker) serveCall(body []byte) {
	line, rest, _ := bytes.Cut(body, []byte{'\n'})
	var c call
	if json.Unmarshal(line, &c) != nil || !strings.HasPrefix(c.Reply, inboxPrefix) || !sublist.IsValidPublishSubject([]byte(c.Reply)) {
		return
	}
	answer := func(ok bool) {
		text := declined
		if ok {
			text = agreed
		}
		b.publish([]byte(c.Reply), nil, nil, []byte(text), 0)
	}
	if c.Access != nil {
		answer(b.access.answer(c.Access))
	} else {
		b.transfers.take(c.Group, rest, answer)
	}
}
