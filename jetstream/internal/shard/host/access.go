package host

import (
	"time"

	"peregrine/internal/base/logging"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
)

// The packages that run the replicas of a cluster reach a shard and its streams through this file. They call its methods
// on the shard, unless a comment says otherwise.

// Config returns the parts that all shards share. Any goroutine may call it.
func (s *Shard) Config() *Config { return s.config }

// Env returns the environment of the server. Any goroutine may call it.
func (s *Shard) Env() *port.Env { return s.config.Env }

// Engine returns the shard of the engine.
func (s *Shard) Engine() *engine.Shard { return s.engine }

// Output returns the barriers and queues of the shard.
func (s *Shard) Output() *output.Set { return s.output }

// Leaders returns the leaders of the shard.
func (s *Shard) Leaders() *leader.Set { return s.leaders }

// Scratch returns the shard's buffer for short uses.
func (s *Shard) Scratch() *output.Scratch { return &s.scratch }

// Now returns the steady time of the current turn, in nanoseconds.
func (s *Shard) Now() int64 { return s.leaders.Now() }

// Wall returns the wall time of the current turn, in Unix nanoseconds.
func (s *Shard) Wall() int64 { return s.leaders.Wall() }

// SetOwnerCheck sets the function that CheckOwner calls. The engine calls it at startup.
func (s *Shard) SetOwnerCheck(check func()) { s.checkOwner = check }

// CheckOwner panics in builds tagged invariants if the shard is neither in a step nor held.
func (s *Shard) CheckOwner() { s.checkOwner() }

// SetHasReplicas sets whether the shard hosts cluster replicas. Only then does a full log refuse messages.
func (s *Shard) SetHasReplicas(has bool) { s.hasReplicas = has }

// ArmIn makes a timer fire after d, unless it is armed for an earlier time. The caller need not be in a turn.
func (s *Shard) ArmIn(t *timers.Timer, d time.Duration) {
	now := s.config.Env.Now()
	s.timers.Arm(t, now+int64(d), now)
	s.engine.Ring()
}

// ArmAt is ArmIn with an absolute time on the clock of Now. The caller must be in a turn.
func (s *Shard) ArmAt(t *timers.Timer, at int64) { s.timers.Arm(t, at, s.Now()) }

// Disarm stops a timer.
func (s *Shard) Disarm(t *timers.Timer) { s.timers.Disarm(t) }

// Asset returns the stream's store, or nil before Attach.
func (st *Stream) Asset() *engine.StreamAsset { return st.asset }

// Journal returns the stream's journal, or nil before Attach.
func (st *Stream) Journal() *replica.Journal { return st.journal }

// Leader returns the stream's last leader, or nil. See Led.
func (st *Stream) Leader() *leader.Stream { return st.leader }

// Out returns the output queue of the current epoch.
func (st *Stream) Out() *output.Queue { return st.out }

// Meter returns the stream's part of the usage of its account.
func (st *Stream) Meter() *directory.Meter { return &st.meter }

// InMemory reports whether the stream has no files. Any goroutine may call it.
func (st *Stream) InMemory() bool { return st.inMemory }

// SubmitItems serves items after the stream's earlier work. The stream owns them from now on.
func (st *Stream) SubmitItems(items []Item) { st.submit(task{items: items}) }

// Runner gives tasks, timers and a log to the parts of a replica. Stream implements it, and so do scripted tests.
type Runner interface {
	// Title names the stream in the log.
	Title() string
	Log() logging.DebugLog
	// Do runs f as a task in a later turn.
	Do(f func())
	// Submit runs f as a task: at once, unless earlier work of the stream waits.
	Submit(f func())
	// ArmIn and Disarm behave like the methods of Shard.
	ArmIn(*timers.Timer, time.Duration)
	Disarm(*timers.Timer)
}

// Title implements Runner.
func (st *Stream) Title() string {
	return health.Name{Account: st.handle.Account.Name, Stream: st.handle.Name}.Title()
}

// Log implements Runner.
func (st *Stream) Log() logging.DebugLog { return st.shard.config.Env.Log }

// Submit implements Runner.
func (st *Stream) Submit(f func()) { st.submit(task{do: f}) }

// ArmIn implements Runner.
func (st *Stream) ArmIn(t *timers.Timer, d time.Duration) { st.shard.ArmIn(t, d) }

// Disarm implements Runner.
func (st *Stream) Disarm(t *timers.Timer) { st.shard.Disarm(t) }
