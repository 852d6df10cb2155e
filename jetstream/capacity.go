package jetstream

import (
	"peregrine/internal/machine"
	"peregrine/jetstream/api"
	"peregrine/jetstream/commitlog"
	"peregrine/vfs"
)

// capacity holds the limits for all accounts together, and for single requests.
type capacity struct {
	limits              api.ServerLimits
	maxMemory, maxStore int64
}

// Reload applies new limits of the server. Negative sizes leave a limit unchanged.
func (js *JetStream) Reload(o *Options) {
	c := *js.capacity.Load()
	c.limits = o.Limits
	if o.MaxMemory >= 0 {
		c.maxMemory = o.MaxMemory
	}
	if o.MaxStorage >= 0 {
		c.maxStore = o.MaxStorage
	}
	js.capacity.Store(&c)
	js.budget.resize(heapOf(o.MemoryLimit))
	js.engine.SetRoom(js.options.room(c.maxStore))
}

// complete sets the defaults for the limits of queues.
func (o *Options) complete() {
	if o.RequestsMax <= 0 {
		o.RequestsMax = 10_000
	}
	o.heap = heapOf(o.MemoryLimit)
	if o.BufferedMsgs <= 0 {
		o.BufferedMsgs = 100_000
	}
	if o.ReadersMax <= 0 {
		o.ReadersMax = 4096
	}
}

// choose sets the limits that the operator has left to the server: three quarters of the
// memory that the process may use, and three quarters of the free disk space.
func (o *Options) choose(disk vfs.FS) {
	o.Sized = o.MaxMemory > 0 && o.MaxStorage > 0
	if o.MaxMemory < 0 {
		o.MaxMemory, o.guessed = 256<<20, true
		if n := machine.UsableMemory(o.MemoryLimit); n > 0 {
			o.MaxMemory = n / 4 * 3
		}
	}
	space, err := disk.Space()
	if err == nil {
		o.diskBytes = space.Total
	}
	if o.MaxStorage < 0 {
		o.MaxStorage = 1 << 40
		if err == nil {
			o.MaxStorage, o.measured = space.Free/4*3, true
		}
	}
}

// holds adds the bytes that are already stored to a limit that was derived from the free
// space. Otherwise each restart would lower the limit.
func (js *JetStream) holds(bytes uint64) {
	if js.options.measured {
		js.options.MaxStorage += int64(bytes / 4 * 3)
	}
	o := &js.options
	js.capacity.Store(&capacity{o.Limits, o.MaxMemory, o.MaxStorage})
	js.engine.SetRoom(o.room(o.MaxStorage))
}

// log returns the options of the commit log. The engine chooses its sizes.
func (o *Options) log() commitlog.Options {
	return commitlog.Options{SyncInterval: o.SyncInterval, QueueBytes: int(min(max(o.heap/64, 1<<20), 8<<20)), ReplayBytes: max(o.heap/2, 24<<20)}
}

// room returns the size of the data that the directory may hold with this limit for streams.
func (o *Options) room(limit int64) int64 {
	if o.diskBytes > 0 {
		return min(limit, o.diskBytes)
	}
	return limit
}

// workers returns the number of file jobs that run at the same time. A job has a buffer of
// 2 MiB outside the heap.
func (o *Options) workers() int { return int(min(max(o.heap/(24<<20), 2), 16)) }

// bufferedBytes returns the size of the messages that may wait for a shard.
func (js *JetStream) bufferedBytes() int64 {
	if n := js.options.BufferedBytes; n > 0 {
		return n
	}
	return js.budget.inbox()
}

// spare returns the disk space that is reserved for deletions and acknowledgements, in
// case other data fill the disk: a segment of the log and some checkpoints.
func (o *Options) spare() int64 { return min(6<<20, o.diskBytes/20) }
