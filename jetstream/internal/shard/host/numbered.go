package host

import (
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
)

// Numbered takes the numbered publishes of a stream, see package intake. The shard calls it. All arguments are borrowed.
type Numbered interface {
	// Serve handles a record in a task.
	Serve(from peers.ServerID, record []byte)
	// Decline drops a record for which a stalled stream runs no task.
	Decline(from peers.ServerID, record []byte)
	// Await keeps a request for a leader until Item.After is served. It returns false if the request need not wait.
	Await(*Item) bool
	// ReleaseWaiting moves the requests that Await has kept to the backlog.
	ReleaseWaiting()
}

// SetNumbered completes Stream.Join.
func SetNumbered(st *Stream, n Numbered) { st.numbered = n }

// PostNumbered passes a copy of a record to a stream. Credit bounds these records, so nobody has to wait. Any goroutine may call it.
func PostNumbered(st *Stream, from peers.ServerID, head, body []byte) {
	b := st.shard.NewBatch()
	i := b.add(ItemNumbered, st, &port.Incoming{Header: head, Payload: body})
	i.producer = from
	st.shard.inbox.credited.Add(i.Size())
	b.Post()
}

// Credited returns the size of the records of PostNumbered that wait for the shard. Any goroutine may call it.
func (s *Shard) Credited() int64 { return s.inbox.credited.Load() }

// takeRecord returns the arguments of PostNumbered for an item that leaves the queues.
func (i *Item) takeRecord() (from peers.ServerID, record []byte) {
	i.stream.shard.inbox.credited.Add(-i.Size())
	return i.producer, i.Data
}

// weight returns the approximate cost of the item to a turn, in units of small messages.
func (i *Item) weight() int {
	if i.Kind == ItemNumbered {
		return min(1+len(i.Data)/ItemBytes, TurnItems/2)
	}
	return 1
}

// Published is called after the publishes of a numbered batch. It tells other servers about backpressure that credit does not cover.
func Published(st *Stream, messages int, remote bool) {
	st.share.published += messages
	if !remote || messages == 0 {
		return
	}
	announcer := st.shard.config.Announcer
	if announcer.LacksMemory() {
		announcer.NoteGrowth(announced{st}.Names())
	}
	if st.handle.Republisher.Waits() && announcer != nil {
		watchTargets(st)
		announcer.Note(announced{st})
	}
}

// ConsumersStarve reports whether a consumer lags while its acknowledgements would wait behind a long queue of publishes.
func ConsumersStarve(st *Stream) bool { return !st.Paused() && paced(st) }

// TookByInterest reports whether a publish or an acknowledgement without a number has recently reached the stream.
func TookByInterest(st *Stream, within time.Duration) bool {
	return st.shard.Now()-st.byInterestAt < int64(within)
}

// positionOf returns Item.After for a request.
func positionOf(st *Stream, in *port.Incoming) *peers.Position {
	if in.After.Number == 0 || st.numbered == nil {
		return nil
	}
	return new(in.After)
}
