package shardtest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/step"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/scripted"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Shard is a server with one shard, two loops and the account A.
type Shard struct {
	T         testing.TB
	Env       *port.Env
	Namespace *Namespace

	// Restart replaces these.
	Config    *host.Config
	Host      *host.Shard
	Directory *directory.Directory
	Account   *directory.Account

	// While these are set, the log syncs nothing, no message is read from disk, and the loops deliver nothing.
	HoldSyncs, HoldReads, HoldLoops bool
	// While HoldFiles is set, no large message is written to its file.
	HoldFiles bool
	// Meta, if set, hears of consumers.
	Meta leader.Meta
	// Last is the newest message for each subject.
	Last map[string]Message

	script  *scripted.Script
	disk    *simfs.Mem
	random  *rand.ChaCha8
	now     int64
	actors  []step.Actor
	funcs   []func()
	timers  []*timer
	reads   []reads.Job
	batches []func()
}

type timer struct {
	at int64
	f  func()
}

// New returns a server without streams. The test fails if it ends with effects that Want has not seen.
func New(t testing.TB) *Shard {
	s := &Shard{T: t, script: scripted.New(t), disk: simfs.NewMem(), random: rand.NewChaCha8([32]byte{}), Last: map[string]Message{}}
	s.now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	s.Namespace = NewNamespace("A")
	s.Env = &port.Env{Runtime: runtime{s}, Core: core{Shard: s}, Log: log{s.script}}
	s.Env.MaxPayload, s.Env.MaxPending = 1<<20, 64<<20
	s.open()
	t.Cleanup(func() {
		s.Want()
		s.close()
		s.script.Take()
	})
	return s
}

// Unlimited returns the limits of an account that has none.
func Unlimited() *directory.Limits {
	return &directory.Limits{
		MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1}
}

func (s *Shard) open() (stored []*replica.Stored) {
	noKeys := func(_, _ string) []store.Key { return nil }
	opening := &replica.Opening{Keys: noKeys}
	o := engine.Options{Workers: 1, ScrubRate: -1, Stream: opening.Options, Scheduler: scheduler{s}, Random: s.random}
	o.Log.SegmentBytesMin, o.Log.SegmentBytesMax = 1<<20, 1<<20
	e, report, err := engine.Open(s.disk, o)
	s.check(err)
	e.Shards()[0].Streams(func(asset *engine.StreamAsset) {
		found, err := opening.Stream(asset, s.Env)
		s.check(err)
		stored = append(stored, found)
	})
	memory := budget.New(96<<20, 1, e.Shards()[0].Ring)
	s.Directory = directory.New("", memory)
	s.Directory.SetCapacity(directory.Capacity{MaxMemory: 1 << 30, MaxStorage: 1 << 30})
	s.Account = s.Directory.NewAccount(s.Namespace)
	s.Account.SetLimits(Unlimited())
	s.Config = &host.Config{
		Env: s.Env, Budget: memory, Health: health.New(e, report, s.Env.Log), Meta: meta{s},
		State:  leader.DefaultStateLimits(e.CheckCatalog),
		Engine: e, Controller: s.Env.Go, Keys: noKeys, BufferedMsgs: 1 << 20,
		Read: func(j reads.Job) { s.reads = append(s.reads, j) },
	}
	e.Start(func(shard *engine.Shard) engine.App {
		s.Host = host.New(s.Config, shard)
		return s.Host
	})
	return stored
}

func (s *Shard) close() {
	s.HoldSyncs = false
	s.HoldFiles = false
	s.check(s.Config.Engine.Close())
	s.actors = nil
	s.funcs = nil
	s.timers = nil
	s.reads = nil
}

// Restart stops the server, starts it again, and returns its streams. They are not served yet, and their messages are on disk.
func (s *Shard) Restart() []*replica.Stored {
	s.close()
	clear(s.Namespace.receivers)
	return s.open()
}

func (s *Shard) check(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// Record adds an effect.
func (s *Shard) Record(format string, args ...any) { s.script.Record(format, args...) }

// Effects returns the effects since the last call, and runs no work.
func (s *Shard) Effects() []string { return s.script.Take() }

// Take runs all work that is due, and returns the effects since the last call.
func (s *Shard) Take() []string {
	s.Run()
	return s.script.Take()
}

// Want fails the test unless Take returns exactly these effects.
func (s *Shard) Want(effects ...string) {
	s.T.Helper()
	s.Run()
	s.script.Want(effects...)
}

// Do runs f as a task of a stream, and then all work that is due.
func (s *Shard) Do(st *host.Stream, f func()) {
	st.Do(f)
	s.Run()
}

// stepsMax is more than any script needs without a pause.
const stepsMax = 1 << 20

// Run runs all work that is due, and lets no time pass.
func (s *Shard) Run() {
	s.T.Helper()
	for n := 0; s.Step(); n++ {
		if n == stepsMax {
			s.T.Fatal("the server does not come to rest")
		}
	}
}

// Step gives each goroutine of the server one step. It returns false if none has work.
func (s *Shard) Step() (worked bool) {
	for _, a := range s.actors {
		if s.due(a) <= s.now {
			a.Step(s.now)
			worked = true
		}
	}
	s.timers = slices.DeleteFunc(s.timers, func(t *timer) bool {
		if t.at <= s.now {
			s.funcs = append(s.funcs, t.f)
		}
		return t.at <= s.now
	})
	due := s.funcs
	s.funcs = nil
	if !s.HoldReads {
		for _, j := range s.reads {
			due = append(due, j.Run)
		}
		s.reads = nil
	}
	if !s.HoldLoops {
		due, s.batches = append(due, s.batches...), nil
	}
	for _, f := range due {
		f()
	}
	return worked || len(due) > 0
}

func (s *Shard) due(a step.Actor) int64 {
	if (s.HoldSyncs && a.Name == "log committer") || (s.HoldFiles && a.Name == "log file writer") {
		return step.Never
	}
	return a.Due()
}

// Stall lets time pass in which the server does no work.
func (s *Shard) Stall(d time.Duration) { s.now += int64(d) }

// Pass lets time pass.
func (s *Shard) Pass(d time.Duration) {
	s.T.Helper()
	end := s.now + int64(d)
	for s.Run(); s.now < end; s.Run() {
		s.now = min(s.next(), end)
	}
}

// next returns the time of the next work.
func (s *Shard) next() int64 {
	at := step.Never
	for _, a := range s.actors {
		at = min(at, s.due(a))
	}
	for _, t := range s.timers {
		at = min(at, t.at)
	}
	return at
}

// FailReads ends the held reads with an error, and holds no further ones.
func (s *Shard) FailReads(err error) {
	s.T.Helper()
	if len(s.reads) == 0 {
		s.T.Fatal("no read is held")
	}
	for _, j := range s.reads {
		if j.Failure != nil {
			*j.Failure = err
		}
		j.Done(make([]store.Message, len(j.Views)))
	}
	s.reads = nil
	s.HoldReads = false
}

// wait runs the server until done returns true.
func (s *Shard) wait(done func() bool) {
	for n := 0; !done(); n++ {
		if !s.Step() {
			s.now = s.next()
		}
		if n == stepsMax || s.now == step.Never {
			s.T.Fatal("the server waits for good")
		}
	}
}

// scheduler implements step.Scheduler.
type scheduler struct{ *Shard }

func (s scheduler) Now() int64            { return s.now }
func (s scheduler) Add(a step.Actor)      { s.actors = append(s.actors, a) }
func (s scheduler) Wait(done func() bool) { s.wait(done) }

// runtime implements port.Runtime.
type runtime struct{ *Shard }

func (r runtime) Now() int64                        { return r.now }
func (r runtime) Random() uint64                    { return r.random.Uint64() }
func (r runtime) Go(f func())                       { r.funcs = append(r.funcs, f) }
func (r runtime) Yield()                            {}
func (r runtime) Split(n int, f func(from, to int)) { f(0, n) }

func (r runtime) After(d time.Duration, f func()) (stop func()) {
	t := &timer{r.now + int64(d), f}
	r.timers = append(r.timers, t)
	return func() { r.timers = slices.DeleteFunc(r.timers, func(other *timer) bool { return other == t }) }
}

func (r runtime) Wait(done <-chan struct{}) {
	r.wait(func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}

// log leaves the notices out of the effects.
type log struct{ *scripted.Script }

func (log) Noticef(string, ...any) {}

// meta passes the reports of leaders to Shard.Meta.
type meta struct{ *Shard }

func (m meta) ConsumerChanged(s *directory.Stream, name string, cfg *api.ConsumerConfig) {
	if m.Meta != nil {
		m.Meta.ConsumerChanged(s, name, cfg)
	}
}

func (m meta) ConsumerDeleted(s *directory.Stream, cfg *api.ConsumerConfig) {
	if m.Meta != nil {
		m.Meta.ConsumerDeleted(s, cfg)
	}
}
