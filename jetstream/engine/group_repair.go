package engine

import (
	"errors"
	"slices"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A file-backed replica repairs damaged messages in place. A scrub finds out which ones they are, and the application
// fetches them from other replicas: see Group.Wanted and Group.Patch. GroupApp.Changed follows such a scrub.
// group_refetch.go is for messages that are damaged together with their index.

// examining is the part of a group that scrubs blocks on demand.
type examining struct {
	suspects    []store.Seq  // one sequence of each block; the first one is being read
	scrub       *store.Scrub // of the first one; may be nil
	of          *store.Messages
	off         bool // the application fetches no copies, so damage costs the replica its state
	cleanScrubs int  // examinations in a row that have found nothing

	incomplete bool                 // a scrub has found damage that needs a refetch
	copies     map[store.Seq][]byte // of the last refetch, until a checkpoint has them; a running reload reads them
}

const (
	suspectsMax = 16
	// A replica that cannot read although its files seem intact counts as damaged after cleanScrubsMax examinations.
	cleanScrubsMax = 8
)

var errUnreadable = errors.New("some of its messages cannot be read")

// ForgoRepairs makes each damaged message a loss of the replica's state. It is for applications that fetch no messages.
func (g *Group) ForgoRepairs() {
	g.examining.off = true
	if g.refetch != nil {
		g.Stop(lostState(errUnreadable))
	}
}

func (g *Group) repairs() bool { return !g.InMemory() && !g.examining.off }

// Repairs is called by the store.
func (c *groupContent) Repairs() bool { return c.group.repairs() }

// Examine scrubs the block of a message at once, after a read has found damage there.
func (g *Group) Examine(seq store.Seq) {
	e := &g.examining
	if !g.repairs() {
		g.Stop(lostState(errUnreadable))
	}
	if g.err != nil || len(e.suspects) >= suspectsMax || slices.Contains(e.suspects, seq) {
		return
	}
	e.suspects = append(e.suspects, seq)
	g.touch()
	g.host.ring()
}

// unsendable handles damage that a snapshot has encountered. The last replica with data has no peer to copy from, and cannot remove the
// message either, because it serves only when others have its snapshot. So it counts as damaged, and the operator can rescue the stream.
func (g *Group) unsendable(seq store.Seq, err error) {
	status := g.raft.Status()
	if status.Stranded && !slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Reachable && f.Match > 0 }) {
		g.Stop(lostState(err))
		return
	}
	g.Examine(seq)
}

// Examining reports whether a scrub of Examine has not ended yet.
func (g *Group) Examining() bool { return len(g.examining.suspects) > 0 }

// examine starts the next piece of an examination, if the store is free.
func (g *Group) examine() {
	e := &g.examining
	st := g.stream
	if !g.content.live || g.suspended() || st.busy || st.paused() || g.host.closing() || g.host.failed() {
		return
	}
	if e.scrub == nil || e.of != st.Messages {
		e.scrub = store.ScrubAround(e.suspects[0])
		e.of = st.Messages
	}
	if j := st.Messages.Repairer().Scrub(e.scrub); j != nil {
		g.host.runScrub(st, j, e.scrub)
		return
	}
	if !e.scrub.Done() {
		return
	}
	if len(e.scrub.Damage) > 0 {
		e.cleanScrubs = 0
	} else if e.scrub.Blocks > 0 && len(e.scrub.Trouble) == 0 {
		e.cleanScrubs++
	}
	e.suspects = e.suspects[1:]
	e.scrub = nil
	e.of = nil
	g.host.ring()
	if e.cleanScrubs >= cleanScrubsMax {
		g.Stop(lostState(errUnreadable))
	}
}

// Patch is store.Repairer.Patch for messages that another replica has committed. A replica that is ahead may have other
// messages under their sequences, so it takes none. Without records, Patch only lets the store continue after removals.
func (g *Group) Patch(records []byte) (taken int, err error) {
	if g.refetch != nil {
		return g.takeCopies(records)
	}
	if !g.content.live || (!g.Leads() && !g.Committed()) {
		return 0, nil
	}
	taken, err = g.content.messages.Repairer().Patch(records)
	g.host.enqueue(g.stream)
	return taken, err
}

// scrubbed runs after a scrub that has found damage.
func (g *Group) scrubbed() {
	if g.err == nil {
		g.app.Changed()
	}
}
