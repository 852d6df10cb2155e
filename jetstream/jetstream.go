package jetstream

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/base/watchdog"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/seams/drive"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/control/uploader"
	"peregrine/jetstream/internal/entry/front"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/health"
)

// JetStream serves the streams of one server.
type JetStream struct {
	options Options
	env     *port.Env
	run     runner

	maxHAAssets atomic.Int64 // with the changes by reloads

	room       roomWatch
	engine     *engine.Engine
	budget     *budget.Budget
	opened     atomic.Bool // engine is set
	directory  *directory.Directory
	health     *health.Registry
	front      *front.Front
	controller *meta.Controller
	shards     []*host.Shard
	jobs       *transfer.Jobs
	uploader   *uploader.Uploader
	watched    []*watchdog.Part
	member     *member // nil for a single server

	stepper     stepper // runs the controller
	stopReaders func()
	closed      chan struct{} // closed when the controller has ended
}

// ErrKey says that the data directory was encrypted with a key that is not configured.
var ErrKey = errors.New(
	"wrong encryption key, or none: set encryption_key, and prev_encryption_key if it has just changed; nothing was changed")

// folder is the name of the data folder inside the configured directory, as with
// nats-server.
const folder = storedir.Native

// Open opens the data directory and starts the shards. JetStream is off for each
// account until Enable. Errors: ErrForeign, and the errors of engine.Open.
func Open(o Options, core Core, log Log) (*JetStream, error) {
	if driver, ok := core.(drive.Driver); ok {
		o.choose(driver.Disk())
		return open(o, core, log, driver.Disk())
	}
	contents, err := locate(&o, log)
	if err != nil {
		return nil, err
	}
	o.Dir = contents.Dir
	o.filesMax = descriptors.ForWrites()
	dir := contents.Data
	disk, err := vfs.OpenDisk(dir, vfs.DiskOptions{Logf: log.Noticef, NoDescriptors: func(err error) {
		log.Warnf("JetStream waits for a free file descriptor: %v (see docs/operations.md#a-limit-is-reached)", err)
	}})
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
	js.env.Log.Noticef("---------------- JETSTREAM ----------------")
	js.env.Log.Noticef("  Strict:          %t", o.Strict)
	js.env.Log.Noticef("  Max Memory:      %s", port.FormatSize(o.MaxMemory))
	js.env.Log.Noticef("  Max Storage:     %s", port.FormatSize(o.MaxStorage))
	js.env.Log.Noticef("  Store Directory: %q", dir)
	if o.Domain != "" {
		js.env.Log.Noticef("  Domain:          %s", o.Domain)
	}
	if o.Key != "" {
		js.env.Log.Noticef("  Encryption:      %s", cipherNames[o.Cipher])
	}
	js.env.Log.Noticef("  API Level:       %d", api.APILevel)
	js.env.Log.Noticef("-------------------------------------------")
}

// Enable gives an account JetStream, or other limits if it has it. Without limits, the
// account has none: its API answers that, and its streams are kept until it has limits again.
// ready is called when the streams of earlier runs are served.
func (js *JetStream) Enable(namespace Namespace, limits *AccountLimits, ready func(error)) {
	js.controller.Enable(namespace, limits, ready)
}

// Disable takes JetStream away from an account that is gone. Its streams are kept.
func (js *JetStream) Disable(name string) {
	if a := js.directory.Account(name); a != nil {
		js.Enable(a.Namespace, nil, func(error) {})
	}
}

// Administer serves the API of the system account. Operators can purge the streams of an account there.
func (js *JetStream) Administer(namespace Namespace, ready func(error)) {
	js.controller.Administer(namespace, ready)
}

// EndTurn sends the messages that a loop has collected since the last call to the shards. The loop
// calls it at the end of each turn in which a Receiver has taken a message.
func (js *JetStream) EndTurn(loop int) { js.front.EndTurn(loop) }

// Linked tells the streams of an account that the server has a new link to another server, which may
// have their origins. Any goroutine may call it.
func (js *JetStream) Linked(account string) {
	js.controller.Do(func() {
		js.controller.Linked(account)
		if js.member != nil {
			js.member.host.Linked(account)
			js.member.node.AnnounceLink(account)
		}
	})
}

// Rerouted tells the consumers of some accounts that a route may have lost deliveries during the outage that has just ended. Any
// goroutine may call it and carries.
func (js *JetStream) Rerouted(carries func(account string) bool) {
	for _, s := range js.shards {
		s.Rerouted(carries)
	}
}

// ask runs question on the controller, and waits until it has called answer. If JetStream closes
// first, the result is the zero value.
func ask[T any](js *JetStream, question func(answer func(T))) (result T) {
	answers := make(chan T, 1)
	done := make(chan struct{})
	js.controller.Do(func() {
		question(func(v T) {
			answers <- v
			close(done)
		})
	})
	js.run.waitEither(done, js.closed)
	select {
	case result = <-answers:
	default:
	}
	return result
}

// Farewell answers the pull requests that wait, because the server ends. So their
// clients can ask another server at once. It returns when the loops have delivered these answers,
// or after patience.
func (js *JetStream) Farewell(patience time.Duration) {
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	var left atomic.Int64
	loops := js.env.Core.Loops()
	left.Store(int64(len(js.shards)*loops + 1))
	delivered := func() {
		if left.Add(-1) == 0 {
			finish()
		}
	}
	if js.member != nil {
		js.member.producers.AfterSettled(delivered)
	} else {
		delivered()
	}
	for _, s := range js.shards {
		s.EndPulls(func() {
			for loop := range loops { // an empty batch is delivered after the answers
				js.env.Core.Batch().Send(loop, delivered)
			}
		})
	}
	stop := js.run.After(patience, finish)
	defer stop()
	js.run.Wait(done)
}

// Close stops taking requests, writes checkpoints and closes the files.
func (js *JetStream) Close() error {
	js.uploader.Configure(nil)
	js.member.close()
	js.jobs.Close()
	js.controller.Stop()
	js.stepper.stop()
	close(js.closed)
	js.controller.Unsubscribe()
	if js.member != nil {
		js.member.producers.Close()
	}
	err := js.engine.Close()
	js.stopReaders()
	js.budget.Close()
	return err
}
