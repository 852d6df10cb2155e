package engine

import "peregrine/jetstream/store"

// An erased message is removed from memory at once. On disk it is in its stream's block and in the commit log, perhaps in several files of
// each. These files are overwritten for many erasures together, because every stream with records in the log must first write a checkpoint:
//
//	Erase ─▶ eraseRest ─▶ stores: Wipe ─▶ checkpoints, new blocks, zeros
//	                  └─▶ log: Forget ─▶ new segment, checkpoints, zeros
type erasures struct {
	shard *Shard

	marked Mark  // of the newest erasure; 0: the log has all of them
	at     int64 // time of the next overwriting, Unix nanoseconds; 0: none
	began  bool  // this process has called Forget
	waited int   // steps for which a closing engine has waited for the log
}

const (
	eraseRest   = int64(10e9) // time from an erasure until its files are overwritten
	eraseAsset  = int64(5e6)  // additional time for each stream and consumer
	erasePoll   = 10          // milliseconds, while a closing engine waits
	erasePolled = 500         // times
)

// note informs the first shard about erasures whose records are in the log.
// Then all records of the erased messages are there too.
func (f *erasures) note() {
	s := f.shard
	if f.marked == 0 || s.writer.handed < f.marked {
		return
	}
	f.marked = 0
	s.engine.erased.Store(true)
	s.engine.log.EndRest() // a resting log removes files, which can then not be overwritten
	if first := s.engine.shards[0]; first != s {
		first.bell.Ring()
	}
}

// step overwrites all files that contain erased messages, if that is due. Only the
// first shard does this.
func (f *erasures) step(now int64) {
	f.note()
	s := f.shard
	e := s.engine
	if s.index != 0 || s.failed != nil || !e.erased.Load() {
		return
	}
	if f.at == 0 {
		f.at = now + eraseRest + eraseAsset*int64(e.catalog.len())
	}
	if (now < f.at && !s.closing) || (f.began && e.log.Forgetting()) {
		return
	}
	f.at = 0
	f.began = true
	e.erased.Store(false)
	for _, other := range e.shards {
		other.Do((*Shard).wipe)
	}
	e.log.Forget()
}

// wipe makes the shard's streams overwrite erased messages.
func (s *Shard) wipe() {
	for _, st := range s.list {
		s.wipeStream(st)
	}
}

func (s *Shard) wipeStream(st *StreamAsset) {
	if st.paused() {
		s.postpone(st, func() { s.wipeStream(st) })
	} else if st.Messages.Wipe() {
		s.enqueue(&st.asset)
	}
}

// done reports whether a closing shard may end without waiting for the log to overwrite erased messages. The wait is
// limited; the next startup continues the overwriting.
func (f *erasures) done() bool {
	s := f.shard
	if s.index != 0 || f.waited >= erasePolled || (!s.engine.log.Forgetting() && !s.engine.erased.Load()) {
		return true
	}
	f.waited++
	return false
}

// erases reports whether a log record belongs to an erasure.
func erases(kind uint8) bool { return kind == store.LogErase }
