package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// ErrForeign means that a repository belongs to another server or cluster.
var ErrForeign = errors.New("the repository belongs to another server or cluster")

// claim returns the newest epoch, and the first claim in it. The claim has no name if the repository is free.
func (m meta) claim() (epoch uint64, first object) {
	epoch = max(m.newest(kindOwner).epoch(), m.newest(kindFree).epoch())
	return epoch, m.claimIn(epoch)
}

func (m meta) claimIn(epoch uint64) (first object) {
	for _, o := range m {
		if o.kind == kindOwner && o.epoch() == epoch && (first.name == "" || o.modified < first.modified) {
			first = o
		}
	}
	return first
}

// renewed returns the last renewal of a claim, or the claim itself.
func (m meta) renewed(claim object) object {
	for _, o := range m {
		if o.kind == kindOwner && o.epoch() == claim.epoch() && o.owner() == claim.owner() && o.turn() > 0 && o.turn() >= claim.turn() {
			claim = o
		}
	}
	return claim
}

// Renew gives the owner's claim another name, so that all its servers read the repository again.
func (p *Repository) Renew(ctx context.Context, a Access, random uint64) error {
	claim, ok := parseName(a.Claim)
	if !ok {
		return nil
	}
	return p.mark(ctx, nameOf(kindOwner, claim.epoch(), claim.owner(), random, claim.turn()+1))
}

// Access is the result of one look at the owner of a repository.
type Access struct {
	// Claim differs after the repository was emptied or adopted, and after Renew. It is empty if the repository is free.
	Claim string
	// Heads changes when a Table is outdated.
	Heads string
	// Succession is the epoch, if "backup adopt" or Reclaim has taken the repository from this owner's id and no other id has claimed it.
	// Otherwise it is 0. A copy of a cluster has the id of its original, and only the one that knows this number may go on.
	Succession uint64
	// Free means that nobody has claimed the repository.
	Free bool
	// Taken means that the repository was free, and that this access has claimed it.
	Taken bool
	// Owner is 0 if the repository is free. NextOwner, unless it is 0, is the only one that may claim it then.
	Owner, NextOwner uint64

	listed meta
}

// Adopted reports whether "backup adopt" has begun the present epoch.
func (a Access) Adopted() bool {
	epoch, _ := a.listed.claim()
	return a.listed.freed(epoch).name != ""
}

// freed returns the last mark of "backup adopt" in an epoch.
func (m meta) freed(epoch uint64) (last object) {
	for _, o := range m {
		if o.kind == kindFree && o.epoch() == epoch && o.turn() >= last.turn() {
			last = o
		}
	}
	return last
}

// Owner returns the id of the repository's owner, or 0.
func (c *Catalog) Owner() uint64 {
	_, claim := c.meta.claim()
	return claim.owner()
}

// Displaces reports whether the claim differs from a former one only because members of one cluster have claimed the repository at
// once. The repository has then lost nothing.
func (a Access) Displaces(former Access) bool {
	now, _ := parseName(a.Claim)
	before, ok := parseName(former.Claim)
	return ok && now.epoch() == before.epoch() && now.owner() == before.owner() && now.turn() == 0 && a.listed.has(former.Claim)
}

// Access checks that an owner may write, with one request. With take, it claims a repository that is free.
// Errors: ErrForeign.
func (p *Repository) Access(ctx context.Context, owner uint64, take bool, random func() uint64) (Access, error) {
	return p.AccessAfter(ctx, owner, 0, take, random)
}

// AccessAfter is Access for an owner that has taken over from its original, see Access.Succession.
func (p *Repository) AccessAfter(ctx context.Context, owner, succession uint64, take bool, random func() uint64) (Access, error) {
	list, err := p.list(ctx, "meta")
	if _, claim := meta(list).claim(); err == nil && claim.name == "" { // one wrong listing must not free the repository
		list, err = p.list(ctx, "meta")
	}
	if err != nil {
		return Access{}, err
	}
	m := meta(list)
	epoch, claim := m.claim()
	access := Access{Heads: m.newest(kindHeads).name, Free: claim.name == "",
		Owner: claim.owner(), NextOwner: m.freed(epoch).owner(), listed: m}
	entitled := cmp.Or(access.Owner, access.NextOwner, owner)
	foreign := entitled != owner
	if !foreign && epoch > 0 && m.claimIn(epoch-1).owner() == owner {
		access.Succession = epoch
	}
	switch {
	case foreign:
		return access, fmt.Errorf("%w, which has the id %016x; this one has %016x. Give each its own repository, "+
			"or free this one with `peregrine backup adopt` if its owner is gone", ErrForeign, entitled, owner)
	case access.Succession != 0 && access.Succession != succession && access.Succession+1 != succession: // Reclaim may be under way
		return access, fmt.Errorf("%w: `peregrine backup adopt` has taken it from this one, or this one runs on a clone of the "+
			"owner's data. Choose another repository, or stop the other server and run `peregrine backup adopt --owner %016x`", ErrForeign, owner)
	case !access.Free:
		access.Claim = m.renewed(claim).name
		return access, nil
	case !take:
		return access, nil
	}
	if err := p.mark(ctx, nameOf(kindOwner, epoch, owner, random(), 0)); err != nil {
		return access, err
	}
	if access, err = p.AccessAfter(ctx, owner, succession, false, random); err == nil && access.Claim == "" {
		err = errors.New("the repository does not list an object that it has stored")
	}
	access.Taken = true
	return access, err
}

// mark writes an object that has only its name. It needs no key.
func (p *Repository) mark(ctx context.Context, name string) error {
	return (&Repository{store: p.store}).write(ctx, name, func(*coder) {})
}

// ErrEmpty means that a repository has no backup.
var ErrEmpty = errors.New("there is no backup")

// Adopt frees a repository for another server than its present owner. It returns the id of that owner, or 0 if
// the repository was free. Errors: ErrEmpty.
func (p *Repository) Adopt(ctx context.Context, random uint64) (former uint64, err error) {
	return p.AdoptFor(ctx, 0, random)
}

// AdoptFor is Adopt for one next owner, unless that is 0. It may be the present one, whose id a clone shares.
func (p *Repository) AdoptFor(ctx context.Context, next, random uint64) (former uint64, err error) {
	list, err := p.list(ctx, "meta")
	if err != nil {
		return 0, err
	}
	if len(list) == 0 {
		if used, err := p.HasPacks(ctx); !used {
			return 0, cmp.Or(err, ErrEmpty)
		}
	}
	epoch, claim := meta(list).claim()
	if claim.name != "" {
		return claim.owner(), p.mark(ctx, nameOf(kindFree, epoch+1, next, random, 0))
	}
	if last := meta(list).freed(epoch); last.name == "" || last.owner() != next {
		return 0, p.mark(ctx, nameOf(kindFree, epoch, next, random, last.turn()+1))
	}
	return 0, nil
}

// HasPacks tells a repository that has lost the record of its owner from an empty one.
func (p *Repository) HasPacks(ctx context.Context) (bool, error) {
	packs, err := p.list(ctx, "packs")
	return len(packs) > 0, err
}

func (m meta) has(name string) bool {
	return slices.ContainsFunc(m, func(o object) bool { return o.name == name })
}
