package forward

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/state/call"
)

// The answer of the meta leader can overtake the commit of its change, and the subscriptions that the stream's leader
// announces on its routes. So the answer waits for both, see I4. The stream's leader has already waited for a round trip
// on its own routes, unless it runs the first release with replication. The wait here also covers gateways and leaf nodes.

// settling is an answer that waits.
type settling struct {
	request  *request
	answer   *message
	deadline time.Duration
}

// leave passes the answer to the client, now or when the requester has caught up.
func (r *Router) leave(q *request, answer *message) {
	s := settling{q, answer, r.now + settleTime}
	if q.queue.key.role == endpoint.MetaLeader && !r.settled(s) {
		r.settling = append(r.settling, s)
		return
	}
	s.deliver()
}

func (s settling) deliver() {
	if q, changed := s.request, s.request.queue.router.config.Changed; changed != nil && s.answer.outcome == call.Succeeded &&
		q.changesMessages() {
		changed(q.Account.Name, q.Args[0])
	}
	s.request.deliver(call.Result{Header: s.answer.Header, Body: s.request.withAlternates(s.answer)})
}

// changesMessages reports whether a request may change the messages that a stream has had before.
func (q *request) changesMessages() bool {
	return q.Kind.Changes && strings.HasPrefix(q.Subject, "$JS.API.STREAM.") && !strings.HasPrefix(q.Subject, "$JS.API.STREAM.CREATE.") &&
		len(q.Args) > 0
}

func (r *Router) settle() {
	r.settling = slices.DeleteFunc(r.settling, func(s settling) bool {
		if r.now < s.deadline && !r.settled(s) {
			return false
		}
		s.deliver()
		return true
	})
}

func (r *Router) settled(s settling) bool {
	q := s.request
	if r.view.Head().Revision < s.answer.revision {
		return false
	}
	if q.Kind.System || s.answer.outcome != call.Succeeded {
		return true
	}
	namespace := q.Account.Namespace
	stream := r.view.Stream(q.Account.Name, []byte(q.Args[0]))
	switch {
	case stream == nil:
		return !subscribed(namespace, pullPattern(q.Args[0]))
	case stream.Restoring:
		var response struct {
			Subject string `json:"deliver_subject"`
		}
		return json.Unmarshal(s.answer.Body, &response) != nil || response.Subject == "" || namespace.Listening(response.Subject)
	}
	return subscribed(namespace, ackPattern(stream.Name())) &&
		!slices.ContainsFunc(stream.Config.Subjects, func(subject string) bool { return !subscribed(namespace, subject) })
}

// ackPattern returns a pattern to which only the leader of a stream subscribes, after its subscription to pull requests.
func ackPattern(stream string) string { return "$JS.ACK." + stream + ".*.*.*.*.*.*" }

// pullPattern returns a pattern to which all replicas of a stream subscribe.
func pullPattern(stream string) string { return "$JS.API.CONSUMER.MSG.NEXT." + stream + ".*" }

// exactNamespace is a namespace that can tell a subscription from a wider one, such as a client's subscription to ">".
type exactNamespace interface {
	Subscribed(pattern string) bool
}

// subscribed reports whether this server knows a subscription to the pattern.
func subscribed(namespace port.Namespace, pattern string) bool {
	if exact, ok := namespace.(exactNamespace); ok {
		return exact.Subscribed(pattern)
	}
	return namespace.Listening(example(pattern))
}

// example returns a subject without wildcards that matches pattern.
func example(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if token == "*" || token == ">" {
			tokens[i] = "_"
		}
	}
	return strings.Join(tokens, ".")
}
