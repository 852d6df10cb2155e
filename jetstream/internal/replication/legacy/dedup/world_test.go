package dedup

import (
	"bytes"
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

// world is a replica of the stream S.
type world struct {
	*shardtest.Shard
	stream  *host.Stream
	replica *shardtest.Replica
	filter  Filter
	term    raft.Term
	notes   [][]byte
}

// following returns a replica that was opened in term 1, and follows in term 2.
func following(t *testing.T) *world {
	w := &world{Shard: shardtest.New(t), term: 1}
	w.stream = w.NewStream("S", nil)
	w.replica = w.Join(w.stream, nil)
	w.filter = New(new(Results), w.stream, w)
	w.replica.Once = w.filter.PublishOnce
	w.replica.Follow()
	w.do(w.filter.ResetDedup)
	w.term++
	return w
}

// leading returns a replica that leads in term 3.
func leading(t *testing.T) *world {
	w := following(t)
	w.win()
	return w
}

func (w *world) CurrentTerm() (raft.Term, bool) { return w.term, true }

func (w *world) TellLate(note []byte) {
	w.notes = append(w.notes, bytes.Clone(note))
	if r := readResult(notes.Cut(note)); r.refusal != nil {
		w.Record("tell late: key %d is refused", r.number)
	} else {
		w.Record("tell late: key %d is %d", r.number, r.seq)
	}
}

func (w *world) do(f func()) { w.Do(w.stream, f) }

func (w *world) win() {
	w.term++
	w.replica.Lead()
}

// hear passes the notes of another replica to this one.
func (w *world) hear(from *world) {
	for _, note := range from.notes {
		w.do(func() { w.filter.Hear(note) })
	}
}

func (w *world) publish(key peers.IdempotencyKey, headerLines ...string) {
	in := shardtest.Incoming("k", "p", "v", headerLines...)
	in.Ticket = &key
	w.Post(func(b *host.Batch) port.Verdict { return b.AddPublish(w.stream, in) })
}
