package backuprepo

import (
	"context"
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/seams/objects"
)

// A Pack is an object to read back. Points refer to its first Bytes.
type Pack struct {
	Name  string
	Bytes uint64
}

// Due reports whether the pack's turn is between two times. Each pack has one turn in each cycle, which follows from its name. So
// all servers agree on the schedule, and it outlasts restarts.
func (k Pack) Due(from, to int64, cycle time.Duration) bool {
	phase := int64(xxhash.Sum64String(k.Name) % uint64(cycle))
	return (from+phase)/int64(cycle) != (to+phase)/int64(cycle)
}

func (p *Repository) verifyPack(ctx context.Context, k Pack) error {
	data, err := p.get(ctx, k.Name, 0, k.Bytes)
	if err == nil && !Intact(k.Name, 0, data) {
		return damaged(k.Name, "a frame has a wrong checksum")
	}
	return err
}

// ReadBack checks the checksums of a pack, and makes a damaged one a suspect for the next audit. Errors: those of the store.
func (t *Table) ReadBack(ctx context.Context, p *Repository, k Pack) error {
	switch err := p.verifyPack(ctx, k); {
	case errors.Is(err, objects.ErrNotFound): // pruning may have removed it; otherwise the next audit misses it in the listing
	case errors.Is(err, ErrDamaged):
		t.suspect(k.Name)
	default:
		return err
	}
	return nil
}

// Verified has the start of a finished verification by two clocks, in Unix nanoseconds.
type Verified struct {
	Wall    int64
	Pruning int64 // the time that pruning has trusted; 0 if there has been no verification
}

// Verified returns the last verification. Without one, Wall is the time of the oldest claim.
func (a Access) Verified() Verified {
	if o := a.listed.newest(kindVerified); o.name != "" {
		return Verified{Wall: int64(o.verifiedTime()), Pruning: int64(o.prunedTime())}
	}
	return Verified{Wall: a.listed.claimIn(0).modified}
}

// MarkVerified replaces the mark of the last verification.
func (p *Repository) MarkVerified(ctx context.Context, a Access, v Verified, random uint64) error {
	if err := p.mark(ctx, nameOf(kindVerified, uint64(v.Wall), uint64(v.Pruning), random, 0)); err != nil {
		return err
	}
	var older []string
	for _, o := range a.listed {
		if o.kind == kindVerified {
			older = append(older, o.name)
		}
	}
	return p.remove(ctx, older)
}
