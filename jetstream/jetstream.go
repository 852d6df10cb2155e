package jetstream

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/storedir"
	"peregrine/internal/watchdog"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
	"peregrine/vfs"
)

// JetStream serves the streams of one server.
type JetStream struct {
	options Options
	core    Core
	log     Log

	engine     *engine.Engine
	disk       vfs.FS
	shards     []*shard
	feeders    []feeder
	readers    *readers
	controller *controller
	jobs       jobs
	batches    stream.BatchLimits
	watched    []*watchdog.Part

	mu       sync.RWMutex // guards accounts; the controller changes them
	accounts map[string]*Account

	troubles map[engine.ID]trouble // problems of streams and consumers; guarded by mu
	system   *Account              // serves operators; the controller's

	// found is what is stored for accounts without JetStream. Owned by the controller.
	found map[string][]*foundStream

	// capacity has the limits that a reload can change.
	capacity atomic.Pointer[capacity]
	budget   budget

	memory, storage                 atomic.Int64 // sizes of all streams, in reported bytes
	reservedMemory, reservedStorage int64        // owned by the controller

	calls, errors atomic.Uint64
	broken        atomic.Pointer[string] // the reason why nothing can be stored any more
}

// ErrForeign means that the data directory has files of another server.
var ErrForeign = storedir.ErrForeign

// ErrKey says that the data directory was encrypted with a key that is not configured.
var ErrKey = errors.New("wrong encryption key, or none: set encryption_key, and prev_encryption_key if it has just changed; nothing was changed")

// folder is the name of the data folder inside the configured directory, as with
// nats-server.
const folder = storedir.Native

// Open opens the data directory and starts the shards. JetStream is off for each
// account until Enable. Errors: ErrForeign, and the errors of engine.Open.
func Open(o Options, core Core, log Log) (*JetStream, error) {
	if o.Temporary {
		log.Warnf("Temporary storage directory used, data could be lost on system reboot")
	}
	dir, err := locate(o.Dir, log)
	if err != nil {
		return nil, fmt.Errorf("JetStream in %s: %w", dir, err)
	}
	disk, err := vfs.OpenDisk(dir, vfs.DiskOptions{Logf: log.Noticef})
	if err != nil {
		return nil, fmt.Errorf("JetStream in %s: %w", dir, err)
	}
	o.choose(disk)
	js, err := open(o, core, log, disk)
	if err != nil {
		return nil, fmt.Errorf("JetStream in %s: %w", dir, advise(err))
	}
	js.banner(dir)
	return js, nil
}

// banner logs the limits and the folder of JetStream.
func (js *JetStream) banner(dir string) {
	o := &js.options
	js.log.Noticef("---------------- JETSTREAM ----------------")
	js.log.Noticef("  Strict:          %t", o.Strict)
	js.log.Noticef("  Max Memory:      %s", size(o.MaxMemory))
	js.log.Noticef("  Max Storage:     %s", size(o.MaxStorage))
	js.log.Noticef("  Store Directory: %q", dir)
	if o.Domain != "" {
		js.log.Noticef("  Domain:          %s", o.Domain)
	}
	if o.Key != "" {
		js.log.Noticef("  Encryption:      %s", cipherNames[o.Cipher])
	}
	js.log.Noticef("  API Level:       %d", api.APILevel)
	js.log.Noticef("-------------------------------------------")
}

// size formats a number of bytes for people.
func size(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	units := [...]string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	f, i := float64(n), 0
	for ; f >= 1024 && i < len(units)-1; i++ {
		f /= 1024
	}
	return fmt.Sprintf("%.2f %s", f, units[i])
}

// locate returns the folder with the data in a store_dir. Errors: ErrForeign if it has data of
// nats-server that were not imported.
func locate(storeDir string, log Log) (dir string, err error) {
	contents, err := storedir.Look(storeDir)
	if err != nil {
		return contents.Data, err
	}
	warning, err := contents.Check()
	if warning != "" {
		log.Warnf("%s", warning)
	}
	return contents.Data, err
}

// shardsDefault is computed when the program starts, because the server raises GOMAXPROCS
// above the number of cores later.
var shardsDefault = runtime.GOMAXPROCS(0)

func open(o Options, core Core, log Log, disk vfs.FS) (*JetStream, error) {
	if o.Shards == 0 {
		o.Shards = shardsDefault
	}
	o.complete()
	js := &JetStream{
		options: o, core: core, log: log, disk: disk, accounts: map[string]*Account{}, found: map[string][]*foundStream{},
		troubles: map[engine.ID]trouble{}, feeders: make([]feeder, core.Loops()),
	}
	js.batches = stream.BatchLimits{MaxMsgs: o.Batches.MaxMsgs, Timeout: o.Batches.Timeout, PerStream: o.Batches.PerStream}
	js.batches.AtomicSlots, js.batches.FastSlots = &stream.Slots{Most: 1000}, &stream.Slots{Most: 50_000}
	if n := int64(o.Batches.Total); n > 0 {
		js.batches.AtomicSlots.Most, js.batches.FastSlots.Most = n, n
	}
	js.batches.Memory = &stream.Slots{Most: max(o.MaxMemory/8, min(64<<20, o.heap/4))}
	js.budget.shards, js.budget.wake = int64(o.Shards), js.wakeShards
	js.budget.resize(o.heap)
	js.jobs.closing = make(chan struct{})
	var metas streamMetas
	e, report, err := engine.Open(disk, engine.Options{
		Shards: o.Shards, Workers: o.workers(), Memory: js.budget.free, Log: o.log(),
		RoomBytes: new(o.room(o.MaxStorage)), SpareBytes: o.spare(), Keys: js.options.CatalogKeys(),
		Stream:   func(id engine.ID, meta []byte) engine.StreamOptions { return js.reopen(metas.read(id, meta)) },
		Consumer: js.consumerKeys, Logf: log.Warnf, Damaged: js.damaged,
	})
	if err != nil {
		return nil, err
	}
	js.engine = e
	js.tell(report)
	js.readers = newReaders(min(2*o.Shards, o.ReadersMax))
	js.controller = newController(o.RequestsMax, js.bufferedBytes(), core.Room)
	for i := range js.feeders {
		js.feeders[i].batches = make([]*batch, o.Shards)
	}
	held := uint64(0)
	e.Start(func(s *engine.Shard) engine.App {
		a := &shard{js: js, engine: s, index: s.Index(), now: time.Now().UnixNano(), assets: map[engine.ID]*streamAsset{}}
		js.shards = append(js.shards, a)
		s.Streams(func(st *engine.StreamAsset) {
			_, bytes := st.Messages.Held()
			held += bytes
			meta, offline, err := metas.take(st)
			js.find(a, st, meta, offline, err)
		})
		return a
	})
	js.watch()
	js.holds(held)
	js.findBroken(report.Broken)
	return js, nil
}

// reopen returns the engine's options for a stream from an earlier run.
func (js *JetStream) reopen(m *streamMeta, offline string, err error) engine.StreamOptions {
	if err != nil {
		return engine.StreamOptions{}
	}
	o := js.streamOptions(m)
	if offline != "" { // nothing is to change in it
		o.Options = store.Options{}
	}
	return o
}

func (js *JetStream) consumerKeys(_, _ engine.ID, meta []byte) []store.Key {
	if js.options.Key == "" && js.options.PreviousKey == "" {
		return nil
	}
	m, _, err := readConsumerMeta(meta)
	if err != nil {
		return nil
	}
	return js.options.derive("consumer", m.Config.Name)
}

// pick returns the shard for a new stream: the one with the fewest streams.
func (js *JetStream) pick() *shard {
	best := js.shards[0]
	for _, s := range js.shards[1:] {
		if s.streams.Load() < best.streams.Load() {
			best = s
		}
	}
	best.streams.Add(1)
	return best
}

// random returns a random number below n for subject transforms.
func (js *JetStream) random(n uint32) uint32 { return rand.Uint32N(n) }

// newID returns a new unique identifier of 22 characters, the form that clients
// know.
func (js *JetStream) newID() string {
	var b [22]byte
	high, low := rand.Uint64(), rand.Uint64()
	for i := range b {
		if i == 11 {
			high = low
		}
		b[i] = digits[high%62]
		high /= 62
	}
	return string(b[:])
}

const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// Farewell answers the pull requests that wait, because the server ends. So their
// clients can ask another server at once. It returns when the loops have these answers,
// or after patience.
func (js *JetStream) Farewell(patience time.Duration) {
	told := make(chan struct{}, len(js.shards))
	for _, s := range js.shards {
		s.soon(func() {
			for _, a := range s.assets {
				a.perform(errand{do: func() { // a paused stream does not delay the stop
					for _, c := range a.consumers {
						c.core.Close(409, "Server Shutdown", true)
					}
				}})
			}
			s.after(func() { told <- struct{}{} })
		})
	}
	late := time.After(patience)
	for range js.shards {
		select {
		case <-told:
		case <-late:
			return
		}
	}
}

// Close stops taking requests, writes checkpoints and closes the files.
func (js *JetStream) Close() error {
	js.jobs.close()
	js.controller.close()
	js.mu.RLock()
	for _, a := range js.accounts {
		a.part()
		if a.api != nil {
			a.api()
		}
	}
	js.mu.RUnlock()
	if js.system != nil {
		js.system.api()
	}
	err := js.engine.Close()
	js.readers.close()
	return err
}
