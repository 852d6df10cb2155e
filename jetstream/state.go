package jetstream

import (
	"fmt"
	"strings"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
)

// stateChanged implements engine.Options.StateChanged.
func (js *JetStream) stateChanged(by engine.State) {
	js.budget.Keep(budget.Subjects, by.Subjects)
	js.budget.Keep(budget.Timers, by.Deadlines)
	js.budget.Keep(budget.IDs, by.IDs)
	js.budget.Keep(budget.Consumers, by.Consumers)
	js.budget.Keep(budget.Pending, by.Pending)
}

// KeepSessions counts the memory of all MQTT sessions, in bytes, as a part of the state. It reports whether they must not grow.
// Any goroutine may call it.
func (js *JetStream) KeepSessions(bytes int64) (full bool) {
	js.budget.Set(budget.Sessions, bytes)
	return js.budget.Refused()&budget.Sessions != 0
}

// refusalEvery is the least time between two log lines about the same refusal. Ids that expire end it again and again.
const refusalEvery = time.Minute

// watchState tells the operator and the other servers when the state comes near its limit, or reaches it.
func (js *JetStream) watchState() {
	var last budget.Status
	var logged budget.Kinds
	var loggedAt time.Duration
	js.budget.Watch(func(s budget.Status) {
		log := js.env.Log
		now := js.run.monotonic()
		if s.Near && !last.Near {
			log.Warnf("JetStream is near its memory limit: %s (see docs/operations.md#memory-is-full)", describeState(s))
		} else if last.Near && !s.Near {
			log.Noticef("JetStream has enough memory again: %s", describeState(s))
			logged = 0
		}
		if s.Refused&^logged != 0 || (s.Refused&^last.Refused != 0 && now-loggedAt >= refusalEvery) {
			log.Errorf("JetStream has no memory for more %v: %s (see docs/operations.md#memory-is-full)", s.Refused, describeState(s))
			logged |= s.Refused
			loggedAt = now
		}
		if js.member != nil && s.Overfull && !last.Overfull {
			log.Errorf("JetStream has no memory for more replicated messages, so its replicas lag (see docs/operations.md#memory-is-full)")
		}
		if js.member != nil && (s.Refused != last.Refused || s.Overfull != last.Overfull) {
			js.member.node.StatusChanged()
		}
		last = s
	})
}

func describeState(s budget.Status) string {
	var parts []string
	for i, bytes := range s.State {
		if bytes > 0 {
			parts = append(parts, fmt.Sprintf("%v %s", budget.Kinds(1)<<i, port.FormatSize(bytes)))
		}
	}
	text := fmt.Sprintf("its state takes %s of %s", port.FormatSize(s.State.Sum()), port.FormatSize(s.Limit))
	return strings.Join(append([]string{text}, parts...), ", ")
}
