package store

import (
	"io/fs"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// A Job is file work of a stream. Work returns it to the stream's owner, Run
// does the work on any goroutine, and Finish receives the result.
type Job struct {
	run    func(j *Job) error
	finish func(j *Job)
	retry  func() // called if the disk was full; then Work returns the job again
	files  Files
	source blockSource
	folder blockFolder
	codec  *format.Codec
	err    error
}

// Run does the work. It may be called on any goroutine, once.
func (j *Job) Run() { j.err = j.run(j) }

// Err returns the error of Run.
func (j *Job) Err() error { return j.err }

// Work returns the next job, or nil if there is none or if one is running. If a
// checkpoint is pending, nil can also mean that the log must commit more first.
func (s *Messages) Work() *Job {
	if s.disk == nil || s.busy != nil || s.stopped != nil || s.full {
		return nil
	}
	if s.assertSequences() != nil {
		return nil
	}
	var j *Job
	switch {
	case s.checkpoints.due():
		j = s.checkpoints.job()
	case s.compactor.takeUnsettled():
		j = s.flusher.writeJob(false) // only written blocks can be compacted
	default:
		if blocks := s.compactor.wasteful(); blocks != nil {
			j = s.compactor.compactJob(blocks)
		} else if s.flusher.flushDue() {
			j = s.flusher.writeJob(false)
		}
	}
	if j == nil {
		return nil
	}
	return s.start(j)
}

// SetCompression changes Files.Compress for the chunks that are not written yet. It does nothing while a job is running, because
// a job that compresses has not reserved its part of a file, and a direct chunk would get the same place.
func (s *Messages) SetCompression(on bool) {
	if s.disk != nil && s.busy == nil && s.files.Compress != on {
		s.files.Compress = on
		s.direct.setThresholds()
	}
}

// start makes j the running job. It returns nil if the stream has to stop instead.
func (s *Messages) start(j *Job) *Job {
	codec, err := s.newCodec()
	if err != nil {
		s.stop(err)
		return nil
	}
	codec.Compress = s.files.Compress
	j.files, j.source, j.folder, j.codec = s.files, s.blockFiles.source, s.blockFiles.folder, codec
	s.busy = j
	return j
}

// Finish handles a finished job. An error stops the stream, because data that were not
// synced count as lost. If only the disk was full, the stream continues and its jobs wait;
// see Full.
func (s *Messages) Finish(j *Job) {
	s.busy = nil
	if j.retry != nil && vfs.NoRoom(j.err) {
		j.retry()
		s.full = true
		return
	}
	if j.err != nil {
		s.stop(j.err)
		s.files.Logf("store: %s: stopped: %v", s.files.Dir, j.err)
		return
	}
	j.finish(j)
}

// Full reports that a job has failed because the disk is full. Until Room is called, Work
// returns no jobs, and new data stay in the log and in memory. A checkpoint that had just
// begun must be requested again.
func (s *Messages) Full() bool { return s.disk != nil && s.stopped == nil && s.full }

// Room reports that the disk may have space again.
func (s *Messages) Room() {
	if s.disk != nil {
		s.full = false
	}
}

// Close closes all files. Changes since the last checkpoint are only in the log,
// if there is one. No job may be running.
func (s *Messages) Close() {
	if s.disk == nil {
		return
	}
	for _, b := range s.blocks {
		s.blockFiles.closeBlock(b)
	}
	s.stop(fs.ErrClosed)
}

func (j *Job) path(name string) string { return (&disk{files: j.files}).path(name) }
