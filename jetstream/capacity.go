package jetstream

import (
	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/internal/base/directory"
)

// Reload applies new limits of the server. Negative sizes leave a limit unchanged.
func (js *JetStream) Reload(o *Options) {
	js.uploader.Configure(o.Backup)
	js.room.limit.Lock()
	defer js.room.limit.Unlock()
	c := *js.directory.Capacity()
	c.Limits = o.Limits
	if o.MaxMemory >= 0 {
		c.MaxMemory = o.MaxMemory
	}
	if o.MaxStorage >= 0 {
		if o.MaxStorage != c.MaxStorage {
			js.checkVolume(o.MaxStorage)
		}
		c.MaxStorage = o.MaxStorage
		js.room.derived = false
	}
	js.directory.SetCapacity(c)
	js.maxHAAssets.Store(int64(o.MaxHAAssets))
	js.setFeatureFlags(o)
	js.budget.Resize(machine.HeapFor(o.MemoryLimit))
	js.engine.SetRoom(js.options.room(c.MaxStorage))
}

// memoryOf returns the budget that a core shares with JetStream, or else a new one.
func memoryOf(core Core, heap int64) *memory.Budget {
	if shared := core.Memory(); shared != nil {
		return shared
	}
	return memory.New(heap, false)
}

// ShardsMax bounds Options.Shards.
const ShardsMax = 256

// complete sets the defaults for the number of shards and the limits of queues.
func (o *Options) complete() {
	if o.Shards == 0 {
		o.Shards = min(machine.UsableCPUs, ShardsMax)
	}
	if o.RequestsMax <= 0 {
		o.RequestsMax = 10_000
	}
	o.heap = machine.HeapFor(o.MemoryLimit)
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
		o.MaxMemory = 256 << 20
		o.guessed = true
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
			o.MaxStorage = space.Free / 4 * 3
			o.measured = true
		}
	}
}

// setCapacity applies the limits of the server at the start. It adds the bytes that are already stored to
// a limit that was derived from the free space. Otherwise each restart would lower the limit.
func (js *JetStream) setCapacity(bytes uint64) {
	if js.room.derived = js.options.measured; js.room.derived {
		js.options.MaxStorage += int64(bytes / 4 * 3)
	} else {
		js.checkVolume(js.options.MaxStorage)
	}
	o := &js.options
	js.directory.SetCapacity(directory.Capacity{Limits: o.Limits, MaxMemory: o.MaxMemory, MaxStorage: o.MaxStorage, MemoryGuessed: o.guessed})
	js.engine.SetRoom(o.room(o.MaxStorage))
}

// log returns the options of the commit log. The engine chooses its sizes.
func (o *Options) log() commitlog.Options {
	return commitlog.Options{SyncInterval: o.SyncInterval, QueueBytes: int(min(max(o.heap/64, 1<<20), 8<<20)),
		ReplayBytes: max(o.heap/2, 24<<20), DirectOwnersMax: o.filesMax}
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

// requestBytes returns the size of the requests that may wait for the controller.
func (js *JetStream) requestBytes() int64 {
	if n := js.options.BufferedBytes; n > 0 {
		return n
	}
	return js.budget.Inbox()
}

// spare returns the disk space that is reserved for deletions and acknowledgements, in
// case other data fill the disk: a segment of the log and some checkpoints.
func (o *Options) spare() int64 { return min(6<<20, o.diskBytes/20) }
