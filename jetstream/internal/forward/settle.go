package forward

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/internal/call"
	"peregrine/jetstream/internal/endpoint"
)

// The answer of the meta leader can overtake the commit of its change, and the subscriptions that the stream's leader
// announces on its routes. So the answer waits for both, see I4.

// settling is an answer that waits.
type settling struct {
	request  *request
	answer   *message
	deadline time.Duration
}

// leave passes the answer to the client, now or when the origin has caught up.
func (r *Router) leave(q *request, answer *message) {
	s := settling{q, answer, r.now + settleTime}
	if q.line.key.role == endpoint.MetaLeader && !r.settled(s) {
		r.settling = append(r.settling, s)
		return
	}
	s.deliver()
}

func (s settling) deliver() {
	s.request.deliver(call.Result{Header: s.answer.Header, Body: s.request.withAlternates(s.answer)})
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
	place, stream := q.Account.Place, r.view.Stream(q.Account.Name, []byte(q.Args[0]))
	switch {
	case stream == nil: // a subscriber with a wildcard hides the end of the leader's interest
		return !place.Listening(pullSubject(q.Args[0])) || place.Listening(pullSubject("\x00"))
	case stream.Restoring:
		var response struct {
			Subject string `json:"deliver_subject"`
		}
		return json.Unmarshal(s.answer.Body, &response) != nil || response.Subject == "" || place.Listening(response.Subject)
	}
	return place.Listening(pullSubject(stream.Name())) &&
		!slices.ContainsFunc(stream.Config.Subjects, func(subject string) bool { return !place.Listening(example(subject)) })
}

// pullSubject returns a subject to which the leader of a stream subscribes.
func pullSubject(stream string) string { return "$JS.API.CONSUMER.MSG.NEXT." + stream + "._" }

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
