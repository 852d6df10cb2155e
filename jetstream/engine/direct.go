package engine

import "sync/atomic"

// directChoice decides which messages of a stream go to their block at once. Such a message is
// written once instead of twice, but its batch needs two syncs instead of one.
//
//	size               written directly
//	from directAlways  always
//	from directBulk    in a run of such messages, like the chunks of an object; with a sync
//	                   interval, only if the publishers do not wait for each acknowledgement
//	from directLeast   in a run, if the publishers do not wait for each acknowledgement
type directChoice struct {
	fixed bool // StreamOptions.DirectBytes decides alone
	run   int  // bytes of recent messages from directLeast on, less those of smaller ones
}

const (
	directAlways = 256 << 10
	directBulk   = 120 << 10
	directLeast  = 30 << 10 // the padding of such a message is at most an eighth of it
	directRun    = 4 << 20  // value of run at which a run begins
)

// logged counts a record of size bytes that goes to the log.
func (c *directChoice) logged(size int) {
	if size >= directLeast {
		c.run = min(c.run+size, 2*directRun)
	} else if c.run > 0 {
		c.run -= size
	}
}

// TakesDirect implements store.SelectiveLog.
func (a *asset) TakesDirect(size int) bool {
	s, c := a.shard, &a.stream.direct
	switch {
	case a.stream.unfiled != nil:
		return false
	case a.stream.Messages.Garbage() > max(s.engine.room.bytes.Load()/16, 1<<20):
		return false // checkpoints are behind, and only a full log makes publishers wait for them
	case c.fixed || size >= directAlways:
		return true
	case c.run < directRun:
		return false
	}
	return a.marked > s.durable || size >= directBulk && s.engine.options.Log.SyncInterval <= 0
}

// Runs implements store.SelectiveLog. A consumer will read the messages soon.
func (a *asset) Runs() *atomic.Int32 {
	if len(a.stream.consumers) > 0 {
		return nil
	}
	return &a.shard.engine.room.runs
}
