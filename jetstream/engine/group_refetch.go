package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
	"peregrine/raft"
)

// A replica cannot replay its log while messages of its checkpoint are missing together with their index. Its reload then
// waits for copies of these messages. Raft keeps storing entries and voting meanwhile, because the log is intact.
//
//	opening, or scrub and checkpoint ─▶ reload ─▶ Wanted, Patch … ─▶ reload with the copies ─▶ checkpoint
//	                                               └─ Abandon ─▶ read the surviving records for a rescue ─▶ lost state

// refetch is a group's state during that wait.
type refetch struct {
	missing seqset.Set
	held    *store.Messages // the messages that stay readable while the reload waits for copies
	bytes   int             // of the copies
	cause   error           // the reason why the wait for copies was abandoned
}

// refetchBytesMax bounds the copies, which stay in memory until a checkpoint.
const refetchBytesMax = 128 << 20

var (
	errRefetchSize = fmt.Errorf("more than %d MiB of its messages are missing", refetchBytesMax>>20)
	errRefetchLog  = errors.New("messages are missing, and the log cannot wait for copies")
)

// Copy is called by the store while it opens.
func (c *groupContent) Copy(seq store.Seq) []byte { return c.copies[seq] }

// Incomplete is called by the store. After a checkpoint the replica needs only messages that still exist.
func (c *groupContent) Incomplete() {
	if g := c.group; c.live && !g.examining.incomplete {
		g.examining.incomplete = true
		g.wantCheckpoint()
	}
}

// Incomplete reports whether the replica has to reload because of a damaged block. A leader does not begin that by itself,
// so that the application can transfer leadership first.
func (g *Group) Incomplete() bool { return g.examining.incomplete || g.refetch != nil }

// advanceRefetch begins the reload of an incomplete follower, and ends a wait that holds up the log.
func (g *Group) advanceRefetch() {
	switch st := g.stream; {
	case g.refetch != nil && st.keepsLog() && g.host.logWaits(g.stream):
		g.Abandon(errRefetchLog)
	case g.examining.incomplete && !g.Leads() && g.snapshotInstall == nil && !st.want && !st.paused() && !st.Messages.Checkpoints().Pending():
		g.reload()
	}
}

// Wanted returns the first n messages for Patch.
func (g *Group) Wanted(n int) (list []store.Seq) {
	if g.refetch == nil {
		return g.stream.Messages.Repairer().Wanted(0, n)
	}
	g.refetch.missing.Each(0, math.MaxInt64, func(r seqset.Range) bool {
		for seq := r.First; seq <= r.Last && len(list) < n; seq++ {
			list = append(list, store.Seq(seq))
		}
		return len(list) < n
	})
	return list
}

// Holdings returns the readable messages of a replica whose reload waits for copies, or nil. All of them are committed,
// and some may be removed by now. The other replicas may need them for their own repair.
func (g *Group) Holdings() *store.Messages {
	if g.refetch == nil {
		return nil
	}
	return g.refetch.held
}

// takeCopies is Patch during a refetch.
func (g *Group) takeCopies(records []byte) (taken int, err error) {
	f := g.refetch
	e := &g.examining
	var m store.Message
	for len(records) > 0 {
		n, err := store.ReadPatch(records, &m)
		if err != nil {
			return taken, err
		}
		if f.missing.Contains(uint64(m.Seq)) {
			if f.bytes += n; f.bytes > refetchBytesMax {
				g.Abandon(errRefetchSize)
				return taken, nil
			}
			if e.copies == nil {
				e.copies = map[store.Seq][]byte{}
			}
			e.copies[m.Seq] = bytes.Clone(records[:n])
			taken++
			f.missing.Remove(uint64(m.Seq), uint64(m.Seq))
			if f.missing.Len() == 0 {
				g.reloadAgain()
			}
		}
		records = records[n:]
	}
	return taken, nil
}

// Abandon ends the wait for copies. The replica then stops with raft.ErrLostState.
func (g *Group) Abandon(cause error) {
	if f := g.refetch; f != nil && f.missing.Len() > 0 {
		f.cause = cause
		f.missing.Clear()
		g.reloadAgain()
	}
}

func (g *Group) reloadAgain() {
	g.enter(reloadDue)
	g.touch()
	g.host.ring()
}

// awaitCopies handles a reload that has found messages missing.
func (g *Group) awaitCopies(held *store.Messages, missing []seqset.Range) {
	g.enter(reloadFetching)
	if g.refetch == nil {
		g.refetch = &refetch{}
	}
	f := g.refetch
	if f.held != nil {
		f.held.Close()
	}
	f.held = held
	for _, r := range missing {
		f.missing.Add(r.First, r.Last)
	}
	g.host.logf("engine: replica %v of group %d fetches %d messages between the sequences %d and %d, whose block is damaged",
		g.spec.Replica, g.spec.Group, f.missing.Len(), missing[0].First, missing[len(missing)-1].Last)
	g.touch()
	g.app.Changed()
}

func (g *Group) endRefetch() {
	if f := g.refetch; f != nil && f.held != nil {
		f.held.Close()
	}
	g.refetch = nil
}

// mayRefetch reports whether missing messages are all the damage that the opening has found.
func (g *Group) mayRefetch() bool {
	c := g.content
	return c.lacking && c.err == nil && g.recovery.Finish() == nil
}

// readSurviving is reloadJob.run after Abandon. It reads the replica as the opening reads one that has lost state.
func (j *reloadJob) readSurviving() {
	c, _, raftState, err := j.group.openContent(true, j.copies)
	j.content = c
	j.err = err
	if err != nil {
		return
	}
	rec := c.newRecovery(raftState)
	_ = j.journal.read(c, j.synced, rec, true) // it leaves unreadable records out
	_ = rec.Finish()
	c.salvage(rec)
	c.reach.Index, c.reach.Term = rec.Applied()
}

// finishSurviving stops a replica with the content that readSurviving has made.
func (j *reloadJob) finishSurviving() {
	g := j.group
	if j.err == nil && g.err == nil {
		g.install(j.content)
	} else if j.content.messages != nil {
		j.content.messages.Close()
	}
	g.Stop(lostState(j.abandoned))
}

// A Reach tells how far the content of a replica has come in its group's log.
type Reach struct {
	Term  raft.Term
	Index raft.Index
	Gaps  bool // entries before that one are missing
	// Doubtful is the first sequence that a recovery has not seen committed, or 0. A later leader may have given this one and
	// the following ones to other messages.
	Doubtful store.Seq
}

// salvage applies the entries that are not known to be committed.
func (c *groupContent) salvage(rec *raft.Recovery) {
	_, last := c.messages.Bounds()
	c.reach.Doubtful = last + 1
	rec.Salvage()
}

// Reach is for a rescue, which compares the replicas that have lost state.
func (g *Group) Reach() Reach { return g.content.reach }

// newRecovery returns a recovery that continues past missing records.
func (c *groupContent) newRecovery(raftState []byte) *raft.Recovery {
	rec := raft.NewRecovery(raftState, c.apply)
	rec.PassGaps(c.gap)
	return rec
}

// gap notes that entries are left out at this point of a tolerant replay.
func (c *groupContent) gap() {
	_ = c.tolerate(fmt.Errorf("entries are missing after entry %d: %w", c.reach.Index, ErrCorrupt))
	c.reach.Gaps = true
	c.messages.LogDamaged()
}
