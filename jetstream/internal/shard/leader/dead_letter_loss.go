package leader

import (
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// A dead letter or a returned message is often the only copy of its message. This file keeps such copies when their consumer ends, and
// reports those that a user gives up. docs/queues.md has the table.

// deleteLooks is how many times a deletion checks whether the consumer's dead letters are stored, once per targetInterval.
const deleteLooks = 40

// onlyCopies returns the number of messages of which the consumer holds the only copy. A returned message that has failed
// again may count twice.
func (c *Consumer) onlyCopies() int {
	deadLetters := c.rules.DeadLetters()
	switch {
	case deadLetters == nil:
		return 0
	case c.stream.rules.Config().Retention == api.RetentionInterest:
		return deadLetters.NumReturned() + deadLetters.Waiting()
	}
	return deadLetters.NumReturned()
}

// sendBack turns the returned messages back into dead letters. It returns false if the consumer need not wait for its
// target before it ends.
func (c *Consumer) sendBack(detail string) bool {
	if c.onlyCopies() == 0 || c.queue.Off || c.cannotStore() {
		return false
	}
	c.rules.DeadLetters().SendBack(detail, c.set.now)
	c.afterEvent()
	return true
}

// deleteAfterDeadLetters deletes the consumer when its target has all messages that would be lost otherwise.
func (c *Consumer) deleteAfterDeadLetters(request *call.Call, looks int) {
	s := c.stream
	if !c.sendBack("the consumer was deleted") {
		c.delete()
		request.Succeed()
		return
	}
	if looks == 0 {
		request.Fail(api.ErrStreamGeneral.With("the consumer has the only copies of messages, and its target has not stored them yet. " +
			`Repeat the request when it has, or give them up with the metadata "` + queues.DeadLetters + `": "false"`))
		return
	}
	s.env.After(targetInterval, func() {
		s.host.Do(func() {
			switch {
			case s.gone:
				request.AnswerThrough(nil)
				request.Fail(api.ErrClusterNotLeader.Err())
				return
			case c.gone:
				request.Succeed()
			default:
				c.deleteAfterDeadLetters(request, looks-1)
			}
			s.afterChange()
		})
	})
}

// reportEnd logs the dead letters that are lost with the consumer. event is the cause.
func (c *Consumer) reportEnd(event string) {
	if c.queue == nil {
		return
	}
	c.queue.sender.logLosses()
	if deadLetters := c.rules.DeadLetters(); deadLetters != nil {
		if n := deadLetters.NumUnstored(); n > 0 {
			c.stream.env.Losses.DeadLetters.Add(uint64(n))
			c.stream.env.Log.Warnf("JetStream %s has lost %d dead letters and returned messages: %s (see docs/queues.md#what-keeps-a-letter)",
				c.Title(), n, event)
		}
	}
}

// checkRefilter refuses a new filter with which the stream could remove the messages of waiting dead letters.
func (c *Consumer) checkRefilter(cfg *api.ConsumerConfig) *api.Error {
	deadLetters := c.rules.DeadLetters()
	if deadLetters == nil || deadLetters.Waiting() == 0 || c.stream.rules.Config().Retention != api.RetentionInterest ||
		queues.Widens(c.config.Filters(), cfg.Filters()) || cfg.Metadata[queues.DeadLetters] == "false" {
		return nil
	}
	return api.ErrConsumerCreate.With("the filter cannot change while dead letters wait, because the stream would remove their messages")
}

// warnOfBackup logs the returned messages that a backup without consumers leaves out.
func warnOfBackup(s *Stream) {
	for _, c := range s.listed() {
		if deadLetters := c.rules.DeadLetters(); deadLetters != nil && deadLetters.NumReturned() > 0 {
			s.env.Log.Warnf("JetStream %s has %d returned messages, which a backup without consumers lacks", c.Title(), deadLetters.NumReturned())
		}
	}
}

// removedDeadLetters counts and logs the dead letters that a target loses by a limit, a purge or its deletion.
type removedDeadLetters struct {
	s        *Stream
	unlogged uint64 // a timer will log these
	quiet    int64  // no further line about limits is logged before this time
}

// dropped is stream.Options.Dropped.
func (r *removedDeadLetters) dropped(subject string) {
	s := r.s
	if !strings.HasPrefix(subject, queues.Space) || len(s.handle.Config().Subjects) == 0 { // a mirror has only copies
		return
	}
	s.env.Losses.DeadLetters.Add(1)
	if r.unlogged++; r.unlogged > 1 {
		return
	}
	s.env.After(max(time.Duration(min(r.quiet-s.set.now, deadLetterLogEvery)), targetInterval), func() {
		s.host.Do(func() {
			r.log(r.unlogged, "its limits have removed them")
			r.unlogged = 0
			r.quiet = s.set.now + deadLetterLogEvery
		})
	})
}

// held returns the number of dead letters that the stream has as a target, or all its messages if it takes nothing else. It may pause.
func (r *removedDeadLetters) held() (n uint64) {
	switch some, only := queues.TakesDeadLetters(r.s.rules.Config()); {
	case only:
		n, _ = r.s.rules.Messages().Held()
	case some:
		n, _ = r.s.rules.Messages().NumPending(store.NewFilter(queues.Space+">"), 1, false) // the number is only for the report
	}
	return n
}

// purged is called after a purge. before is the result of held before the purge.
func (r *removedDeadLetters) purged(before uint64) {
	r.report(before-min(r.held(), before), "it was purged")
}

// deleted precedes the deletion of the stream. It must not pause, so it does not search for the dead letters.
func (r *removedDeadLetters) deleted() {
	held, _ := r.s.rules.Messages().Held()
	switch some, only := queues.TakesDeadLetters(r.s.rules.Config()); {
	case only:
		r.report(held, "it was deleted")
	case some && held > 0:
		r.s.env.Log.Warnf("JetStream %s was deleted with %d messages, which may include dead letters", r.s.Title(), held)
	}
}

func (r *removedDeadLetters) report(n uint64, event string) {
	if n > 0 {
		r.s.env.Losses.DeadLetters.Add(n)
		r.log(n, event)
	}
}

func (r *removedDeadLetters) log(n uint64, event string) {
	r.s.env.Log.Warnf("JetStream %s has lost %d dead letters: %s (see docs/queues.md#what-keeps-a-letter)", r.s.Title(), n, event)
}
