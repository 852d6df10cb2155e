package engine

// earlyWrites writes a shard's large messages to their files before the log gets their references, if other shards also use
// the log. Otherwise the committer would write these files, delaying the acknowledgements of all shards.
//
//	collecting ─▶ sealed: files are written ─▶ sealed: written ─▶ taken by the log
//
// The shard continues meanwhile, and collects its next records in a new batch. It passes them to the log in order, so its own streams wait.
type earlyWrites struct {
	sealed  int  // number of the shard's first batches that take no further records
	writing int  // their bytes while their files are written, else 0
	last    Mark // the newest record whose files the committer writes
	waits   bool // the last flush has stopped here; the end of the writes or a commit will wake the shard

	written func() // called on any goroutine at the end of the writes; resets writing on the shard
}

// awaitsFiles reports whether the first batch has to wait for its files. It begins to write them if that is due. blocked reports
// whether a checkpoint waits for the records.
func (w *logWriter) awaitsFiles(closing bool, blocked func() bool) bool {
	e := &w.early
	switch {
	case e.writing > 0:
		return true
	case e.sealed > 0 || !w.batches[0].HasDirects():
		return false
	case closing || w.full() || !w.out.Shares():
		return false
	case blocked(): // during a flood, the log would never have all records of the checkpoint (I3)
		return false
	case w.durable < e.last: // the committer still uses the files
		return true
	}
	if !w.out.WriteDirects(w.batches, e.written) {
		return false
	}
	e.sealed, e.writing = len(w.batches), w.unhanded()
	return true
}

// taken notes that the log has taken the first batch, whose last record has this mark.
func (w *earlyWrites) taken(hasDirects bool, mark Mark) {
	w.sealed = max(w.sealed-1, 0)
	if hasDirects {
		w.last = mark
	}
}
