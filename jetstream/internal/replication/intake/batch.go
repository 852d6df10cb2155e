package intake

import (
	"time"

	"peregrine/internal/base/receipt"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/transport/wire"
)

// serveBatch handles a batch whose number is at most r.next. It returns false if it has dropped the batch.
func (l *leadership) serveBatch(r *row, batch *wire.Record) bool {
	shard := l.stream.Shard()
	switch known := r.from(batch.Number); {
	case batch.Number < r.next:
	case len(known) > 0:
		l.replayOpenBatches(batch.Body, known[0].bytes)
	case l.replica.LeavesCluster():
		return false
	default:
		l.execute(r, batch)
	}
	r.next = max(r.next, batch.Number+1)
	l.servedAt = shard.Now()
	shard.ArmAt(&l.sweeper, shard.Now()+int64(idleTime))
	if batch.Flags&wire.Lazy == 0 {
		l.reportAfterCommit(r)
	}
	l.waiting.release(r)
	return true
}

var deniedByRoute = wire.Details{Reason: receipt.DeniedByRoute}

// execute passes the messages of a new batch to the stream and its consumers, and records their results (I2).
func (l *leadership) execute(r *row, batch *wire.Record) {
	st := l.stream
	remote := r.server != l.shared.Exchange.Self
	namespace, _ := st.Handle().Account.Namespace.(port.CaptureNamespace)
	results := wire.ResultWriter{Bytes: make([]byte, 0, 32)}
	publishes, acks := 0, 0
	var m wire.Message
	for messages := wire.Messages(batch.Body); messages.Next(&m); {
		expired := batch.Flags&wire.Expired != 0 && m.Is(wire.Awaited)
		denied := remote && (m.Is(wire.NotExported) || (namespace != nil && !namespace.RoutesImport(m.Subject)))
		switch {
		case denied && m.Is(wire.Explained): // a second attempt would not help
			results.Add(wire.Result{Outcome: wire.Refused, Answer: wire.NoResponders, Details: &deniedByRoute})
		case expired || denied:
			results.Add(wire.Result{Outcome: wire.Unserved, Answer: wire.NoResponders})
		case m.Is(wire.ForConsumer):
			acks++
			results.Add(leader.SettleNumbered(st.Leader(), &m))
		default:
			publishes++
			if m.Is(wire.Awaited) {
				host.Awaited(st)
			}
			results.Add(leader.PublishNumbered(st.Leader(), &m))
		}
	}
	if acks > 0 {
		st.Shard().Leaders().CommitConsumers()
	}
	results.End()
	l.add(r, batch.Number, results.Bytes)
	host.Published(st, publishes, remote)
}

// The messages of an open atomic batch are only in the leader's memory. A new leader gets those that the producer has settled in a
// wire.Rebuffer, and the others with the resent batches.

func (l *leadership) rebuffer(r *row, part *wire.Record) {
	if part.Number != r.rebuffered { // the next Welcome tells the producer where to continue
		return
	}
	r.rebuffered++
	messages := wire.Messages(part.Body)
	for m := new(wire.Message); messages.Next(m); {
		leader.Rebuffer(l.stream.Leader(), m, true)
	}
}

// replayOpenBatches repeats the effect that a batch of a former leader had on the open atomic batches.
func (l *leadership) replayOpenBatches(messages wire.Messages, results []byte) {
	reader := wire.ResultReader{Bytes: results}
	for m := new(wire.Message); messages.Next(m); {
		leader.Rebuffer(l.stream.Leader(), m, reader.Next().Outcome == wire.Buffered)
	}
}

// resumeDelay is the time that producers get to continue the fast batches of a former leader.
const resumeDelay = 500 * time.Millisecond

// ResumeBatches is leader.Stream.ResumeBatches, for publishers whose entry server has also failed. Its answers travel over
// the routes, so they wait for the results that the producers have yet to receive.
func (in *Intake) ResumeBatches() {
	l := in.lead
	if l == nil || !in.stream.Handle().Config().AllowBatched {
		in.stream.Leader().ResumeBatches()
		return
	}
	in.shared.Env.After(resumeDelay, func() {
		in.stream.Do(func() {
			if in.lead == l {
				in.stream.Leader().ResumeBatches()
			}
		})
	})
}
