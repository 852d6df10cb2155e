package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"peregrine/internal/seams/objects"
)

// A pass writes before it removes, so a full repository needs three more rules:
//
//   - A pass or round that the repository refuses removes its own packs. No index or committed base refers to them.
//   - The next attempt first removes the packs that only expired points need. Until a commit, these points look damaged.
//   - Each further attempt moves less data, from the emptiest packs. The other packs wait for the next pass.

// room is the state of a pass for these rules.
type room struct {
	full     bool
	movesMax float64 // bytes

	tried       uint64   // the size of the new packs
	uncommitted []string // the objects of the pass
}

// runFull repeats a pass that the repository has refused. g has not run.
func (g *Pruning) runFull(ctx context.Context) (due int64, err error) {
	for most := math.Inf(1); ; {
		pass := *g
		pass.room, pass.Between = room{full: true, movesMax: most}, nil // a round would take the room
		due, err = pass.run(ctx)
		switch {
		case !errors.Is(err, objects.ErrFull) && due != 0:
			return max(due, g.Now), err // postponed packs are due at once, but need more room first
		case !errors.Is(err, objects.ErrFull):
			return 0, err
		case pass.room.tried == 0:
			return 0, fmt.Errorf("%w. Too little has expired to make room", err)
		}
		most = min(most, float64(pass.room.tried)) / 2
	}
}

// removeExpired removes the listed packs that the new base does not need. parent is the base that the pass has read. The base of
// another pass may still need such a pack, but only for points that are older than keep.
func (g *Pruning) removeExpired(ctx context.Context, parent string, listed []object) error {
	m, err := g.Repository.list(ctx, "meta")
	switch {
	case err != nil:
		return err
	case meta(m).base() != parent || !g.Allowed():
		return ErrChanged
	}
	needed := g.survey(nil)
	before := map[string]bool{}
	for _, p := range g.base.packs {
		before[p.name] = true
	}
	var names []string
	for _, o := range listed {
		if needed[o.name] == nil && (before[o.name] || (o.writer() != pruningWriter && o.round() <= g.base.folded[o.writer()])) {
			names = append(names, o.name)
		}
	}
	return g.Repository.remove(ctx, names)
}

// postpone keeps the packs from moving for which a full repository has no room, and returns them.
func (r *room) postpone(uses map[string]*packUse) (list []packInfo) {
	if !r.full {
		return nil
	}
	emptier := func(a, b *packUse) int {
		return cmp.Or(cmp.Compare(a.live/float64(a.size), b.live/float64(b.size)), cmp.Compare(a.name, b.name))
	}
	left := r.movesMax
	for _, u := range slices.SortedFunc(maps.Values(uses), emptier) {
		switch {
		case !u.moves:
		case u.live <= left:
			left -= u.live
		default:
			u.moves, list = false, append(list, u.packInfo)
		}
	}
	return list
}

// Abandon removes the packs of a round that the repository has refused, unless the round is sealed.
func (r *Round) Abandon(ctx context.Context) error {
	if r.name != "" {
		return nil
	}
	names, _ := r.written()
	return r.repository.remove(ctx, names)
}
