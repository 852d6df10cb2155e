package jetstream

import (
	"errors"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/drive"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/front"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/stream"
)

// open opens the engine on a disk, connects all parts, and starts them.
func open(o Options, core Core, log Log, disk vfs.FS) (_ *JetStream, err error) {
	o.complete()
	js := &JetStream{options: o, run: runnerFor(core), closed: make(chan struct{})}
	js.maxHAAssets.Store(int64(o.MaxHAAssets))
	js.env = &port.Env{Settings: o.settings(), Runtime: js.run, Clock: clock.New(js.run.clocks), Core: core, Log: log}
	js.env.LinkLoops = core.LinkLoops()
	js.env.Delays = core.Delays()
	if d, ok := core.(drive.Driver); ok {
		js.env.Level = d.FeatureLevel()
		js.env.CreditDivisor = d.CreditDivisor()
	}
	js.setFeatureFlags(&o)
	js.budget = budget.Within(memoryOf(core, o.heap), o.Shards, js.wakeShards)
	js.env.Memory = js.budget.Tree()
	defer func() {
		if err != nil {
			js.budget.Close()
		}
	}()
	js.directory = directory.New(o.Domain, js.budget)
	js.jobs = transfer.NewJobs(js.env, js.budget.Tree())

	cluster := clusterOf(core)
	if cluster != nil {
		js.env.Levels = &cluster.Levels
		js.budget.Tree().Replicate()
	}
	known, err := checkMembership(disk, cluster)
	if err != nil {
		return nil, err
	}
	opening := &replica.Opening{Keys: js.options.derive}
	e, report, err := js.run.OpenEngine(disk, engine.Options{
		Shards: o.Shards, Workers: o.workers(), Memory: js.budget.Free, StateChanged: js.stateChanged, Log: o.log(),
		RoomBytes: new(o.room(o.MaxStorage)), SpareBytes: o.spare(), Keys: o.CatalogKeys(), Budget: js.budget.Tree(),
		Stream: opening.Options, Consumer: js.options.consumerKeys, Logf: log.Warnf,
		Headroom:    js.budget.Headroom,
		CPUs:        core.ShardCPUs(),
		BusyPoll:    core.BusyPoll(),
		Damaged:     js.damaged, // only running shards call it
		Unavailable: func(id engine.ID, err error) { js.health.Unavailable(id, err) },
	})
	if err != nil {
		return nil, err
	}
	if report.Clustered && cluster == nil { // its identity was removed
		return nil, errors.Join(bootstrap.ErrMember, e.Close())
	}
	if report.Clustered && !known {
		return nil, errors.Join(bootstrap.ErrMissing, e.Close())
	}
	js.engine, js.health = e, health.New(e, report, log)
	js.opened.Store(true)
	js.countOpeningLosses(report)
	if cluster != nil {
		if js.member, err = js.newMember(cluster, disk, report); err != nil {
			return nil, errors.Join(err, e.Close())
		}
	}
	stored, bytes := js.findStored(opening)
	js.setCapacity(bytes)
	js.loadRestored(stored)

	js.controller = meta.New(meta.Config{
		Env: js.env, Directory: js.directory, Health: js.health, Jobs: js.jobs, DiskFull: e.DiskFull,
		Wake: func() { js.stepper.wake() }, RequestsMax: o.RequestsMax, BytesMax: js.requestBytes(), Memory: js.budget.Tree(),
	})
	js.stepper = js.run.newStepper(js.controller.Step)
	js.front = front.New(js.env, js.controller, o.Shards)
	js.startShards(report)
	js.tellWrites()
	stored = append(stored, replica.Broken(e, report.Broken)...)
	if js.member != nil {
		js.member.start(stored)
	} else {
		js.controller.Attach(js.shards, js.front, stored)
	}
	js.startBackup(disk)
	js.watch()
	return js, nil
}

// findStored describes the streams that the engine has opened. bytes is their reported size.
func (js *JetStream) findStored(opening *replica.Opening) (list []*replica.Stored, bytes uint64) {
	for _, shard := range js.engine.Shards() {
		shard.Streams(func(asset *engine.StreamAsset) {
			_, held := asset.Messages.Held()
			bytes += held
			if stored, err := opening.Stream(asset, js.env); err != nil {
				js.env.Log.Errorf("JetStream stream %016x cannot be served: %v", uint64(asset.ID()), err)
			} else {
				list = append(list, stored)
			}
		})
	}
	return list, bytes
}

// startShards starts the readers and the engine, with a host on each shard.
func (js *JetStream) startShards(report *engine.Report) {
	o := &js.options
	config := &host.Config{
		Env: js.env, Budget: js.budget, Health: js.health, Jobs: js.jobs, Meta: js.controller, Streams: allStreams{js},
		Batches: o.batchLimits(js.budget.Tree()), State: js.stateLimits(),
		Engine: js.engine, Controller: js.controller.Do, Keys: o.derive, SourceReceiver: js.front.Source,
		BufferedBytes: o.BufferedBytes, BufferedMsgs: o.BufferedMsgs,
	}
	if js.member != nil {
		config.Announcer = admission.NewAnnouncer(js.member.admission())
		config.Peers = js.member.view
		config.Busy = js.member.busy.Load
	}
	if report.Clustered && len(report.Log.Damages) > 0 {
		config.LogDamaged = js.env.Time()
	}
	config.Read, js.stopReaders = js.run.newReaders(min(2*o.Shards, o.ReadersMax))
	js.run.StartEngine(js.engine, func(e *engine.Shard) engine.App {
		if js.member != nil {
			f := js.member.fabric.Shard(e.Index())
			e.Replicate(js.member.mover.Attach(e.Index(), engine.Replication{Raft: f.Raft, Receive: f.Receive, Step: f.Step}))
		}
		s := host.New(config, e)
		js.shards = append(js.shards, s)
		return s
	})
}

// tellWrites logs how the commit log writes.
func (js *JetStream) tellWrites() {
	if reason := js.engine.Log().Blocking(); reason != nil {
		js.env.Log.Noticef("The commit log writes on a thread of its own: %v", reason)
	} else {
		js.env.Log.Noticef("The commit log writes small batches asynchronously")
	}
}

func (js *JetStream) wakeShards() {
	if !js.opened.Load() { // the replay changes the budget
		return
	}
	for _, s := range js.engine.Shards() {
		s.Ring()
	}
}

func (o *Options) settings() port.Settings {
	return port.Settings{
		Domain: o.Domain, ServerName: o.ServerName, ClusterName: o.ClusterName, Version: o.Version, Strict: o.Strict,
		ServerID:   o.ServerID,
		MaxPayload: o.MaxPayload, MaxPending: o.MaxPending,
	}
}

func (js *JetStream) stateLimits() leader.StateLimits {
	limits := leader.DefaultStateLimits(js.engine.CheckCatalog)
	if driver, ok := js.env.Core.(drive.StateLimiter); ok {
		driver.AdjustStateLimits(&limits.Pending, &limits.ReplicatedPending, &limits.ReplicatedDefinitions)
	}
	return limits
}

// batchLimits returns the limits on the atomic and fast batches of all streams.
func (o *Options) batchLimits(b *memory.Budget) stream.BatchLimits {
	l := stream.BatchLimits{
		MaxMsgs: o.Batches.MaxMsgs, Timeout: o.Batches.Timeout, PerStream: o.Batches.PerStream,
		AtomicSlots: &stream.Slots{Most: 1000}, FastSlots: &stream.Slots{Most: 50_000},
		Memory: &stream.Slots{Most: max(o.MaxMemory/8, min(64<<20, o.heap/4))}, ReplicatedMemory: &stream.Slots{Most: o.heap / 12},
	}
	l.Memory.Within(b)
	if n := int64(o.Batches.Total); n > 0 {
		l.AtomicSlots.Most, l.FastSlots.Most = n, n
	}
	return l
}

func (js *JetStream) setFeatureFlags(o *Options) {
	js.env.ScopedAcks.Store(o.ScopedAcks)
	js.env.ShortAcks.Store(o.ShortAcks)
	js.env.ScopedReplies.Store(o.ScopedReplies)
}
