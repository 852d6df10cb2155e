package engine

import "peregrine/jetstream/commitlog"

// earlyWrites writes a shard's large messages to their files before the log gets their references. Otherwise the committer would write
// these files, delaying all acknowledgements.
//
//	collecting ─▶ sealed: files are written ─▶ sealed: written ─▶ taken by the log
//
// The shard continues meanwhile, and collects its next records in a new batch. The records of streams that need no files overtake the
// batches that wait. Marks keep their order, so Shard.Durable waits for the files, and only StreamAsset.Durable advances.
//
// Invariant: the log has each record up to overtaken, except for those of a stream up to its directChoice.leftTo.
type earlyWrites struct {
	sealed   int   // number of the shard's first batches that take no further records
	writing  bool  // their files are being written
	last     Mark  // the newest record whose files the committer writes
	waits    bool  // the last flush has stopped here; the end of the writes or a commit will wake the shard
	waitedAt int64 // the last step in which that happened
	delays   int   // writes in a row that have begun while a checkpoint was waiting

	written func() // called on any goroutine at the end of the writes; resets writing on the shard

	ahead     commitlog.Batch // the records that overtake
	examined  Mark            // the records up to this one cannot overtake before the log takes another batch, or have done so
	overtaken Mark            // the highest value of examined
	committed Mark            // the value of overtaken in the newest committed flight
}

const (
	// delaysMax is enough to write the files of a stream whose publishes wait, see StreamAsset.Backlogged.
	delaysMax = 2
	// overtakeTime is the time for which a shard expects further large messages, in nanoseconds.
	overtakeTime = int64(1e9)
)

// awaitsFiles reports whether the first batch has to wait for its files. It begins to write them if that is due. blocked reports
// whether a checkpoint waits for the records.
func (w *logWriter) awaitsFiles(closing bool, blocked func() bool) bool {
	e := &w.early
	switch {
	case e.writing:
		return true
	case e.sealed > 0 || !w.batches[0].HasDirects() || closing || w.full() || !w.log.Started():
		return false
	case !blocked():
		e.delays = 0
	case e.delays >= delaysMax: // during a flood, the log might never have all records of the checkpoint (I3)
		return false
	}
	if w.durable < e.last { // the committer still uses the files
		return true
	}
	if e.writing = w.out.WriteDirects(w.batches, e.written); e.writing {
		e.sealed = len(w.batches)
		e.delays++
	}
	return e.writing
}

// taken notes that the log has taken the first batch, whose last record has this mark.
func (w *earlyWrites) taken(hasDirects bool, mark Mark) {
	w.sealed = max(w.sealed-1, 0)
	w.examined = mark
	if hasDirects {
		w.last = mark
	}
}

// overtake passes the waiting records of streams that need no files to the log.
func (s *Shard) overtake() {
	w := &s.writer
	e := &w.early
	e.waitedAt = s.stepped
	for !w.full() {
		end := s.collectAhead()
		if end == e.examined {
			return
		}
		if e.ahead.Len() > 0 {
			if err := s.append(&e.ahead); err != nil {
				w.refused = err == commitlog.ErrFull // confirm reports a log that has stopped
				return
			}
			w.end = e.ahead.End()
			s.groups.place(true)
			s.wrote(e.ahead.Bytes())
		}
		e.examined = end
		e.overtaken = max(e.overtaken, end)
		w.fly()
	}
}

// collectAhead fills the batch ahead, and returns the last mark that it has examined. No record overtakes a change of the catalog, on which
// it may depend.
func (s *Shard) collectAhead() Mark {
	w := &s.writer
	e := &w.early
	e.ahead.Reset()
	mark := max(e.examined, w.handed)
	for ; mark < w.mark && e.ahead.Bytes() < batchBytes; mark++ {
		b, i := w.find(mark + 1)
		if b.Position(i) != 0 {
			continue
		}
		id := ID(b.Owner(i))
		st := s.streams[id]
		if c := s.consumers[id]; c != nil {
			st = c.stream
		}
		switch {
		case st == nil:
			return mark
		case st.direct.last > w.handed:
			st.direct.kept = st.Durable()
			st.direct.leftTo = max(st.direct.leftTo, mark+1)
		default:
			e.ahead.AddFrom(b, i)
		}
	}
	return mark
}

// Overtakes reports whether StreamAsset.Durable may soon be ahead of Shard.Durable.
func (s *Shard) Overtakes() bool {
	return s.writer.early.waits || s.stepped < s.writer.early.waitedAt+overtakeTime
}

// Durable returns the mark up to which the records of the stream, of its consumers and of the catalog are committed. It is at least
// Shard.Durable, and never decreases.
func (st *StreamAsset) Durable() Mark {
	w := &st.shard.writer
	if st.direct.leftTo > w.durable {
		return max(w.durable, st.direct.kept)
	}
	return max(w.durable, w.early.committed)
}
