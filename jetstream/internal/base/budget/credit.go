package budget

import "peregrine/internal/base/memory"

// Credit has all sizes of the flow control of numbered publishes, in bytes. Each may be exceeded by one message.
type Credit struct {
	// A leader grants Stream to one producer, and Peer to all producers of one server. A stream whose consumers fall behind
	// grants only Paced.
	Stream, Peer, Paced int64
	// Reserved is the memory that a leader reserves before it grants Peer.
	Reserved int64
	// Acks is the separate credit of a producer for acknowledgements and flow control.
	Acks int64
	// Queue and Queues are the unsettled messages of one producer, and of all, at which publishers wait.
	Queue, Queues int64
	// Buffered bounds the copies of open atomic batches on an entry server.
	Buffered int64
	// Overrun is the size of the records in one queue at which further ones are dropped. Only repeated resends, or a peer
	// that ignores its credit, get so far. Producers refuse retried requests only if all their queues have reached it.
	Overrun int64
}

// Credit returns the present sizes for a cluster with so many servers.
func (b *Budget) Credit(servers int) Credit {
	free := b.Free()
	granted := b.Pool(memory.Credit).Limit()
	stream := memory.ProducerCredit.Of(free)
	return Credit{
		Stream: stream, Peer: granted / int64(max(servers, 1)), Paced: 64 << 10, Acks: stream / 4,
		Reserved: granted, Queue: 2 * stream, Queues: memory.ProducerQueues.Of(free),
		Buffered: memory.BatchCopies.Of(b.Left()), Overrun: memory.ProducerOverrun.Of(b.Left()),
	}
}

// Shrunk returns smaller sizes, which the small loads of a simulation reach.
func (c Credit) Shrunk(divisor int64) Credit {
	for _, size := range [...]*int64{&c.Stream, &c.Peer, &c.Paced, &c.Acks, &c.Queue, &c.Queues} {
		*size /= divisor
	}
	return c
}
