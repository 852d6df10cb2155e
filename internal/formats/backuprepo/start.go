package backuprepo

import (
	"context"
	"slices"
	"time"
)

// A copy of a data directory has the ids of its original. But only one process at a time can have a data directory. So each process
// announces its start before it writes, and one that later finds a newer start of its own writer knows of a clone.
//
// The high bits of a start's number are its generation, which the data directory notes first. So a process that begins after the
// start of a clone finds a later generation than its own. A start that could not be noted changes only the low bits, like all starts
// of release 0.4.0.

const generationShift = 16

// Generation returns the generation of a writer's newest start, or 0.
func (a Access) Generation(writer uint64) (generation uint64) {
	for _, o := range a.starts(writer) {
		generation = max(generation, o.startNumber()>>generationShift)
	}
	return generation
}

// Start describes the process that announces itself.
type Start struct {
	Writer uint64
	Own    string        // the last result of Announce, or empty
	Keep   time.Duration // the option, for a later owner
	// Advance notes a generation above the given one, and returns it. It returns 0 if it has failed. It may be nil.
	Advance func(after uint64) uint64
}

// starts returns the starts of a writer, the oldest first.
func (a Access) starts(writer uint64) []object {
	return slices.DeleteFunc(slices.Clone(a.listed), func(o object) bool { return o.kind != kindStart || o.writer() != writer })
}

// KeepOf returns the option keep that a writer has announced last, or 0.
func (a Access) KeepOf(writer uint64) time.Duration {
	return time.Duration(min(meta(a.starts(writer)).newest(kindStart).startKeep(), uint64(keepMax)))
}

// Announce returns the start of this process. It stores a new one, unless the repository has s.Own as the only newest one.
func (p *Repository) Announce(ctx context.Context, a Access, s Start, random func() uint64) (string, error) {
	writer, own, keep := s.Writer, s.Own, s.Keep
	mine, _ := parseName(own)
	list := a.starts(writer)
	if a.listed.has(own) && mine.startKeep() == uint64(keep) &&
		!slices.ContainsFunc(list, func(o object) bool { return o.name != own && o.startNumber() >= mine.startNumber() }) {
		return own, nil
	}
	process := mine.random()
	number := mine.startNumber()
	if own == "" {
		process = random() // all starts of a process have the same, so it knows one for which it has got no answer
	}
	var older []string
	for _, o := range list {
		older = append(older, o.name)
		number = max(number, o.startNumber())
	}
	next := number + 1
	if s.Advance != nil {
		next = max(next, s.Advance(number>>generationShift)<<generationShift)
	}
	name := nameOf(kindStart, writer, next, process, uint64(keep))
	if err := p.mark(ctx, name); err != nil {
		return own, err
	}
	_ = p.remove(ctx, older) // the next start tries again
	return name, nil
}

// Cloned reports whether another process has announced the writer of a start after that start, which may be empty.
func (a Access) Cloned(start string) bool {
	mine, ok := parseName(start)
	return ok && slices.ContainsFunc(a.starts(mine.writer()), func(o object) bool {
		return o.startNumber() > mine.startNumber() && o.random() != mine.random()
	})
}

// NextSuccession returns the succession after Reclaim.
func (a Access) NextSuccession() uint64 {
	epoch, _ := a.listed.claim()
	return epoch + 1
}

// Reclaim claims the repository in a new epoch. From then on, only an owner that knows NextSuccession may write.
func (p *Repository) Reclaim(ctx context.Context, a Access, owner, random uint64) error {
	return p.mark(ctx, nameOf(kindOwner, a.NextSuccession(), owner, random, 0))
}
