package commitlog

import (
	"fmt"
	"time"
)

// The server writes no forwarded records, but the format has them, and so replay must deliver them.

// AddForwarded adds a copy of an older record of the same owner, which is then
// no longer needed. It copies payload. Replay delivers the copy with Forwarded
// set, after newer records.
func (b *Batch) AddForwarded(owner *Owner, kind Kind, payload []byte) {
	b.AddParts(owner, kind, payload, nil)
	b.entries[len(b.entries)-1].flags = flagForwarded
}

// Forward reads the records of an owner at the given positions and adds copies
// to the batch, which becomes urgent. Once the batch is committed, the old
// records are no longer needed.
func (r *Reader) Forward(b *Batch, owner *Owner, positions []Position) error {
	for _, p := range positions {
		rec, _, err := r.Read(p)
		if err != nil {
			return err
		}
		if rec.Owner != owner.id {
			return fmt.Errorf("commitlog: forward %v: record of owner %d: %w", p, rec.Owner, ErrCorrupt)
		}
		b.AddForwarded(owner, rec.Kind, rec.Data)
	}
	b.Urgent = true
	return nil
}

// TickAfter returns the time until the next call of Tick, or 0 if none is
// needed. After Start, the log calls Tick itself.
func (l *Log) TickAfter() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.tickAfter()
}
