package port

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"peregrine/internal/base/base62"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/delays"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/clock"
)

// Runtime provides time, randomness and concurrency. A simulation replaces all three.
type Runtime interface {
	// Now returns the steady time, which never jumps, see package clock. It is for timeouts. A time that is stored,
	// sent or shown comes from Env.Time.
	Now() int64
	// Random returns 64 random bits.
	Random() uint64
	// Go runs f beside the caller. f may wait for the disk, but not for other work.
	Go(f func())
	// After runs f beside the caller when d has passed, unless stop is called before. f must not block.
	After(d time.Duration, f func()) (stop func())
	// Wait returns when done is closed.
	Wait(done <-chan struct{})
	// Yield lets other goroutines use the caller's processor.
	Yield()
	// Split calls f for ranges that cover 0 to n, possibly at the same time. It returns when all
	// calls have returned.
	Split(n int, f func(from, to int))
}

// Settings are the options of the operator that do not change while the server runs.
type Settings struct {
	Domain, ServerName, ClusterName string
	ServerID                        string // of this process, as clients see it
	Version                         string // of the API, for answers
	Strict                          bool   // requests with unknown fields are refused
	MaxPayload, MaxPending          int    // bytes
}

// Env is the environment that all parts of one server share. Its fields are immutable, or safe for any goroutine.
type Env struct {
	Settings
	Runtime
	Clock *clock.Clock // nil: the wall time is the steady time
	Core  Core
	Log   logging.DebugLog
	// Memory is the budget of the server. It may be nil.
	Memory *memory.Budget
	// Delays takes the times of publishes and requests. It is nil in a simulation.
	Delays *delays.Recorder
	// LinkLoops is how many of the core's loops, the last ones, serve only links.
	LinkLoops int
	// Levels tells which frames and records all servers understand. It is nil on a single server, and allows everything then.
	Levels *peers.Levels
	// ScopedAcks and ScopedReplies put the domain and the account into subjects. A reload changes them.
	ScopedAcks, ScopedReplies atomic.Bool
	ShortAcks                 atomic.Bool // ack subjects omit the domain and the account
	Losses                    Losses
	Drops                     Drops
	Rejected                  atomic.Uint64 // API requests, for lack of memory
	// ExpiryBacklog is the last steady time at which a recovering stream has had many expired messages left. 0 means never.
	ExpiryBacklog atomic.Int64

	// Only a simulation sets these. 0 stands for peers.LevelLatest, and for 1.
	Level         peers.Level // that this server announces
	CreditDivisor int64       // makes credit scarce
}

// ScopesAcks reports whether the subjects of acknowledgements have the domain and the account. That is the default in a domain.
func (e *Env) ScopesAcks() bool {
	return e.ScopedAcks.Load() || (e.Domain != "" && !e.ShortAcks.Load())
}

// Time returns the wall time in UTC.
func (e *Env) Time() time.Time { return time.Unix(0, e.Now()+e.Clock.Offset()).UTC() }

// RandomBelow returns a random number below n.
func (e *Env) RandomBelow(n uint32) uint32 { return uint32((e.Random() >> 32) * uint64(n) >> 32) }

// NewID returns a unique identifier of 22 random characters.
func (e *Env) NewID() string { return base62.Random(base62.IDLength, e.Random) }

// LoopOf assigns each subject to one loop for clients. All messages for a subject go through that
// loop, so they stay in order.
func (e *Env) LoopOf(subject string) int {
	h := uint32(2166136261)
	for i := range len(subject) {
		h = (h ^ uint32(subject[i])) * 16777619
	}
	return int(h % uint32(e.Core.Loops()-e.LinkLoops))
}

// PullLoop returns the loop for the answers to a pull request that has come on the loop arrived. A client of this server keeps its
// loop. Requests of a client on another server change theirs with their link, so all of these get one loop for each consumer.
func (e *Env) PullLoop(arrived int, stream, consumer string) int {
	if e.LinkLoops < 2 {
		return arrived
	}
	clients := e.Core.Loops() - e.LinkLoops
	if arrived < clients {
		return arrived
	}
	return (e.LoopOf(stream) + e.LoopOf(consumer)) % clients
}

// Send has a loop deliver one message at once. Code on a shard uses an output queue instead.
func (e *Env) Send(loop int, m *Outgoing) {
	b := e.Core.Batch()
	b.Add(*m)
	b.Send(loop, func() {})
}

// Event returns the common fields of an advisory.
func (e *Env) Event(kind string) api.Event {
	return api.Event{Type: kind, ID: e.NewID(), Time: e.Time()}
}

// Advisory returns the message for an advisory, or nil if the subject has no subscribers. It calls
// content only if there are subscribers.
func (e *Env) Advisory(namespace Namespace, subject string, content func() any) *Outgoing {
	if !namespace.Listening(subject) {
		return nil
	}
	body, err := json.Marshal(content())
	if err != nil {
		e.Log.Errorf("JetStream advisory on %q: %v", subject, err)
		return nil
	}
	return &Outgoing{Namespace: namespace, To: []byte(subject), Payload: body}
}

// Advise sends an advisory at once, see Advisory and Send.
func (e *Env) Advise(namespace Namespace, subject string, content func() any) {
	if m := e.Advisory(namespace, subject, content); m != nil {
		e.Send(0, m)
	}
}

// FormatSize formats a number of bytes for log lines.
func FormatSize(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	units := [...]string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	f := float64(n)
	i := 0
	for ; f >= 1024 && i < len(units)-1; i++ {
		f /= 1024
	}
	return fmt.Sprintf("%.2f %s", f, units[i])
}
