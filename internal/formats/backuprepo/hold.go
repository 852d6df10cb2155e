package backuprepo

import (
	"context"
	"slices"
	"time"
)

// A hold makes pruning use the keep of a former owner for some time. A new owner stores one before it marks a stream of the former
// owner as deleted, or follows it with another stream of the same name.

// keepMax bounds a stored keep, so that sums of times do not overflow.
const keepMax = 36500 * 24 * time.Hour

// Hold makes sure that a keep applies until the present points have expired.
func (p *Repository) Hold(ctx context.Context, a Access, keep time.Duration, now int64, random func() uint64) error {
	until := uint64(now) + uint64(keep)
	covers := func(o object) bool { return o.kind == kindHold && o.holdKeep() >= uint64(keep) && o.holdEnd() >= until }
	if slices.ContainsFunc(a.listed, covers) {
		return nil
	}
	return p.mark(ctx, nameOf(kindHold, uint64(keep), until+uint64(keep/8), random(), 0)) // the margin serves the next rounds
}

// Held returns the longest keep of the holds in force, or 0.
func (a Access) Held(now int64) (keep time.Duration) {
	for _, o := range a.listed {
		if o.kind == kindHold && o.holdEnd() > uint64(now) {
			keep = max(keep, time.Duration(min(o.holdKeep(), uint64(keepMax))))
		}
	}
	return keep
}
