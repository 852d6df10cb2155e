package raft

import (
	"bytes"
	"slices"

	"peregrine/internal/base/fields"
)

// A replica whose log has lost records never takes part in its group again. But its later entries may be the last copies of
// acknowledged changes, so a recovery can continue past such a gap.

// gaps is the state that a Recovery needs to continue past gaps.
type gaps struct {
	report  func() // nil: the recovery ends at a gap
	passed  bool   // a gap was passed, so open has taken the place of the tail
	open    []Entry
	applied position
	missed  uint64 // records since the last entry
}

// PassGaps makes the recovery apply the entries after missing records, too. gap is called where entries are left out. Finish still fails.
func (rec *Recovery) PassGaps(gap func()) { rec.gaps.report = gap }

// Applied returns the last entry that the recovery has applied, or that its checkpoint holds.
func (rec *Recovery) Applied() (Index, Term) {
	if rec.gaps.passed {
		return rec.gaps.applied.index, rec.gaps.applied.term
	}
	return rec.tail.applied, rec.tail.term(rec.tail.applied)
}

// readBehindGap is read for the record that has shown a gap, and for all later ones.
func (rec *Recovery) readBehindGap(r *reader) {
	g := &rec.gaps
	t := &rec.tail
	recordType, serial := r.Number(), r.counter()
	if recordType == recordLost || (!g.passed && serial <= rec.serial) {
		g.missed++ // the record with this number is missing or unusable
	}
	if !g.passed {
		g.passed = true
		g.applied = position{t.applied, t.term(t.applied)}
		for _, e := range t.between(t.applied, t.last()) {
			g.open = append(g.open, openEntry(Index(e.GetIndex()), Term(e.GetTerm()), isChange(e), e.Data))
		}
	}
	if r.Failed() || serial <= rec.serial {
		return
	}
	g.missed, rec.serial = g.missed+serial-rec.serial-1, serial
	switch recordType {
	case recordVote:
		rec.term = max(rec.term, Term(r.counter()))
	case recordEntry:
		index := Index(r.counter())
		term := Term(r.counter())
		change := r.Flag()
		commit := index - Index(r.UpTo(uint64(index)))
		if r.Number() <= uint64(index) && !r.Failed() && index > g.applied.index {
			g.put(openEntry(index, term, change, r.Rest), rec.term)
			rec.term = max(rec.term, term)
			rec.applyOpen(commit)
		} else {
			g.missed++
		}
	}
}

// openEntry copies an entry. A membership change has no data for the machine.
func openEntry(index Index, term Term, change bool, data []byte) Entry {
	if change {
		data = nil
	}
	return Entry{index, term, bytes.Clone(data)}
}

// put adds an entry. known is the highest term in the records before it.
//
// Missing records may have replaced the open entries, which are therefore dropped. Two facts rule that out. Either the last
// open entry is from the same leader as the new one. Or the missing records are no more than the entries in between and
// the record of a new term.
func (g *gaps) put(e Entry, known Term) {
	g.open = slices.DeleteFunc(g.open, func(old Entry) bool { return old.Index >= e.Index })
	if n := len(g.open); n > 0 && g.open[n-1].Term != e.Term && g.missed > uint64(e.Index-g.open[n-1].Index-1)+fields.Bit(e.Term > known) {
		g.open = nil
	}
	g.open = append(g.open, e)
	g.missed = 0
}

// applyOpen applies the open entries up to an index.
func (rec *Recovery) applyOpen(upTo Index) {
	for g := &rec.gaps; len(g.open) > 0 && g.open[0].Index <= upTo; g.open = g.open[1:] {
		e := g.open[0]
		if e.Index != g.applied.index+1 {
			g.report()
		}
		g.applied = (position{e.Index, e.Term})
		if len(e.Data) > 0 {
			rec.apply(e)
		}
	}
}
