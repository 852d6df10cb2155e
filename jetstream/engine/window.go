package engine

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/jetstream/commitlog"
)

const (
	// The records that are replayed together have windowBytesMin, and listBytes more for each asset, up to windowBytesMax. Few assets
	// stay in the processor's cache anyway.
	windowBytesMin, listBytes, windowBytesMax = 1 << 20, 16 << 10, 16 << 20

	segmentBytes = 1 << 20 // largest piece of memory for them
)

// replayWindow collects records of the log and replays them asset by asset, several
// assets at the same time. Neighbouring records in the log belong to different
// streams, so replaying them in order would miss the processor's cache for each
// one.
//
//	record ─▶ list of its asset ──window full, or the catalog changes──▶ flush
//
// There are two windows: one collects records while those of the other one are replayed.
type replayWindow struct {
	bytes    int
	segments [][]byte // copies of the records
	segment  int      // the memory for the next record
	lists    []*replayList
	of       map[ID]*replayList // those in lists; the assets do not change before the flush
	recent   [1024]*replayList  // some of them, by the last digits of their assets' numbers
	spare    []*replayList
	group    sync.WaitGroup // goroutines that replay the lists
}

// replayList holds the records that one asset has to replay.
type replayList struct {
	asset   *asset
	records []replayRecord
	done    int   // number of applied records
	err     error // error of the next record
}

type replayRecord struct {
	position commitlog.Position
	kind     commitlog.Kind
	data     []byte // in a segment
}

// find returns the list of an asset, or nil.
func (w *replayWindow) find(id ID) *replayList {
	recent := &w.recent[id%ID(len(w.recent))]
	if l := *recent; l != nil && l.asset.id == id {
		return l
	}
	l := w.of[id]
	*recent = l
	return l
}

// list adds an empty list for an asset.
func (w *replayWindow) list(a *asset) *replayList {
	l := &replayList{}
	if n := len(w.spare); n > 0 {
		l, w.spare = w.spare[n-1], w.spare[:n-1]
	}
	l.asset = a
	w.lists = append(w.lists, l)
	if w.of == nil {
		w.of = map[ID]*replayList{}
	}
	w.of[a.id] = l
	return l
}

// add adds a record, whose data are borrowed.
func (w *replayWindow) add(l *replayList, position commitlog.Position, kind commitlog.Kind, data []byte) {
	l.records = append(l.records, replayRecord{position, kind, w.copy(data)})
	w.bytes += len(data)
}

func (w *replayWindow) full() bool {
	return w.bytes >= min(windowBytesMin+listBytes*len(w.lists), windowBytesMax)
}

// copy copies data; the copy is valid until the next flush.
func (w *replayWindow) copy(data []byte) []byte {
	n := len(data)
	for w.segment < len(w.segments) && cap(w.segments[w.segment])-len(w.segments[w.segment]) < n {
		w.segment++
	}
	if w.segment == len(w.segments) {
		size := max(n, min(4096<<min(len(w.segments), 16), segmentBytes))
		w.segments = append(w.segments, make([]byte, 0, size))
	}
	s := &w.segments[w.segment]
	from := len(*s)
	*s = append(*s, data...)
	return (*s)[from : from+n : from+n]
}

// reset removes the records and keeps the memory.
func (w *replayWindow) reset() {
	for _, l := range w.lists {
		clear(l.records)
		*l = replayList{records: l.records[:0]}
	}
	w.spare = append(w.spare, w.lists...)
	clear(w.lists)
	clear(w.of)
	clear(w.recent[:])
	for i := range w.segments {
		w.segments[i] = w.segments[i][:0]
	}
	w.lists, w.bytes, w.segment = w.lists[:0], 0, 0
}

// flush replays the collected records. If a record fails, the rest of its asset's
// records are skipped.
func (p *opening) flush() {
	if len(p.window.lists)+len(p.busy.lists) == 0 {
		return // many changes of the catalog follow each other
	}
	p.replayLater()
	p.replayed()
}

// replayLater begins to replay the collected records, on other goroutines if there may be several.
// Meanwhile, the log can be read on.
func (p *opening) replayLater() {
	p.replayed()
	p.window, p.busy = p.busy, p.window
	w := p.busy
	w.lists = slices.DeleteFunc(w.lists, func(l *replayList) bool { return p.e.find(l.asset.id) != l.asset })
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < len(w.lists); i = int(next.Add(1)) - 1 {
			w.lists[i].apply()
		}
	}
	if p.e.options.parallel() == 1 {
		work()
		return
	}
	spawn(&w.group, min(p.e.options.Workers, processors(), len(w.lists)), work)
}

// replayed waits until the records of the last replayLater are replayed, and handles errors.
func (p *opening) replayed() {
	w := p.busy
	w.group.Wait()
	for _, l := range w.lists {
		p.report.Replayed += l.done
		if l.err != nil && p.e.find(l.asset.id) == l.asset { // otherwise its stream has failed before
			p.broken(l.asset.id, fmt.Errorf("engine: replay at %v: %w", l.records[l.done].position, l.err))
			p.forget(l.asset)
		}
	}
	w.reset()
}

func (l *replayList) apply() {
	for i := range l.records {
		if l.err = l.asset.replay(l.records[i].kind, l.records[i].data); l.err != nil {
			return
		}
		l.done++
	}
}
