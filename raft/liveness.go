package raft

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/base/fields"
)

// Liveness exchanges one heartbeat with each other server, for all shards and groups. One goroutine owns it. That
// must not be a shard, because a heartbeat also tells when the shards are stuck.
//
// A peer is up if its heartbeats arrive, if they say that it hears this server, and if neither of the two is stuck.
// So both ends of a link that works in one direction see it as down.
//
// A server that lacks CPU is late, but it is better than an election in each of its groups. So the tolerated silence
// grows with the recent delays of the peer's heartbeats and of this server's own timer, see silenceTimeout.
type Liveness struct {
	options    LivenessOptions
	peers      []*peerLiveness // by id
	position   uint64
	progressAt time.Duration
	beatAt     time.Duration
	resumedAt  time.Duration // the end of the last pause of this process
	delay      delay         // of the own timer
	started    bool
	stuck      bool
	err        error
	frame      []byte
}

// LivenessOptions configures a Liveness. Times that are 0 get their defaults.
type LivenessOptions struct {
	Identity  Identity
	Transport Transport
	// Changed gets each change of a peer. It passes the state to Shard.SetPeer of all shards.
	Changed func(PeerState)
	// Heartbeat is the time between two heartbeats. The default is 100 ms.
	Heartbeat time.Duration
	// Silence is the time without a heartbeat after which a punctual peer is down. The default is 5 heartbeats.
	Silence time.Duration
	// Stuck is the time without Progress after which this server gives up all groups. The default is 5 s.
	Stuck time.Duration
}

// A PeerState tells whether a run of another server takes part in groups.
type PeerState struct {
	Server ServerID
	Run    uint64
	Up     bool
	// RoundTrip is the round trip to the peer, rounded down to a multiple of 100 ms. It stretches the timers of groups.
	RoundTrip time.Duration
}

// Known is what a server remembers about the data directory of a peer. The caller stores it when a peer's run
// changes, and at other convenient times. It passes the stored value to Add after a restart.
type Known struct {
	Start, Run uint64
	Position   uint64 // the highest synced position that the peer has reported
}

// peerLiveness is the state of one peer.
type peerLiveness struct {
	state   PeerState // as last reported
	known   Known
	heardAt time.Duration
	delay   delay  // of its heartbeats
	stamp   uint64 // of its last heartbeat
	stampAt time.Duration
	trips   roundTrips
	heard   bool   // its heartbeats arrive
	willing bool   // it hears this run and is not stuck
	refused uint64 // a run of the peer that has lost state
	due     bool   // a heartbeat should leave at once
}

// delay is the longest recent delay. It halves in each delayHalfLife.
type delay struct{ longest, at time.Duration }

const (
	delayHalfLife = 10 * time.Second
	// delayFactor is the silence that a recent delay adds, as a multiple of that delay.
	delayFactor = 4
	// timeoutFactor bounds the tolerated silence, as a multiple of LivenessOptions.Silence.
	timeoutFactor = 4
)

func (d delay) value(now time.Duration) time.Duration {
	return d.longest >> (max(now-d.at, 0) / delayHalfLife)
}

func (d *delay) note(now, late time.Duration) {
	if late >= d.value(now) {
		*d = delay{late, now}
	}
}

// heartbeat is the content of a frame of type frameHeartbeat. Shape: the fields in this order, as uvarints.
type heartbeat struct {
	start    uint64
	opened   uint64 // Identity.Position
	position uint64
	stuck    bool
	hears    uint64 // the run of the receiver whose heartbeats arrive, or 0
	refuses  uint64 // a run of the receiver that has lost state, or 0
	// The rest may be missing. Both are in microseconds, and 0 is none.
	stamp uint64 // the clock of the sender
	echo  uint64 // the last stamp of the receiver, plus the time since its arrival
}

// NewLiveness returns a Liveness without peers. Errors: ErrInvalid.
func NewLiveness(o LivenessOptions) (*Liveness, error) {
	if err := o.Identity.check(o.Transport); err != nil {
		return nil, err
	}
	o.Heartbeat = cmp.Or(o.Heartbeat, defaultHeartbeat)
	o.Silence = cmp.Or(o.Silence, 5*o.Heartbeat)
	o.Stuck = cmp.Or(o.Stuck, 5*time.Second)
	if o.Changed == nil || o.Heartbeat < 0 || o.Silence <= o.Heartbeat || o.Stuck < 0 {
		return nil, fmt.Errorf("%w: Changed is required, and Silence must exceed Heartbeat", ErrInvalid)
	}
	return &Liveness{options: o, position: o.Identity.Position}, nil
}

// Add starts the exchange with a server, unless it runs already. Heartbeats of other servers are ignored.
func (l *Liveness) Add(server ServerID, known Known) {
	if i, found := l.find(server); !found && server.Valid() && server != l.options.Identity.Server {
		l.peers = slices.Insert(l.peers, i, &peerLiveness{state: PeerState{Server: server}, known: known, due: true})
	}
}

// Remove ends the exchange with a server that has left the cluster.
func (l *Liveness) Remove(server ServerID) {
	l.Closed(server)
	if i, found := l.find(server); found {
		l.peers = slices.Delete(l.peers, i, i+1)
	}
}

// Known returns what this server remembers about a peer.
func (l *Liveness) Known(server ServerID) Known {
	if i, found := l.find(server); found {
		return l.peers[i].known
	}
	return Known{}
}

// Closed reports that the connection for heartbeats has ended. The peer is down at once.
func (l *Liveness) Closed(server ServerID) {
	if i, found := l.find(server); found {
		l.peers[i].heard = false
		l.report(l.peers[i])
	}
}

// Progress reports that all shards have answered a probe, and that the disk is idle or completes its syncs.
// position is the synced end of the commit log. It must not exceed the Identity.Position of any later start.
func (l *Liveness) Progress(now time.Duration, position uint64) {
	l.progressAt = now
	l.position = max(l.position, position)
}

// Err returns ErrLostState once a peer has proved that the data directory is older than it was before. All peers
// are down from then on. The caller sets all replicas aside, and goes on with a new ServerID.
func (l *Liveness) Err() error { return l.err }

// Stuck reports whether this server has given up its groups for lack of Progress. All peers are down meanwhile.
func (l *Liveness) Stuck() bool { return l.stuck }

// Receive handles a frame for which IsHeartbeat is true. The frame is borrowed. from is the server that the link
// has authenticated. Step must follow. Errors: ErrMalformed, ErrVersion; the caller should then close the link.
func (l *Liveness) Receive(now time.Duration, from ServerID, frame []byte) error {
	run, r, err := openFrame(frame, frameHeartbeat)
	if err != nil {
		return err
	}
	h := heartbeat{r.counter(), r.Number(), r.Number(), r.Flag(), r.Number(), r.Number(), 0, 0}
	if !r.Done() {
		h.stamp, h.echo = r.Number(), r.Number()
	}
	if !r.Done() || run == 0 || h.start == 0 {
		return fmt.Errorf("%w: heartbeat", ErrMalformed)
	}
	i, found := l.find(from)
	if !found {
		return nil
	}
	c := l.peers[i]
	own := l.options.Identity
	if h.refuses == own.Run && l.err == nil {
		l.err = fmt.Errorf("%w: server %x has seen a later state of this data directory", ErrLostState, uint64(from))
	}
	if run != c.known.Run {
		// A late heartbeat of an earlier run also ends here. Nobody is left to read that refusal.
		if h.start <= c.known.Start || h.opened < c.known.Position {
			c.refused = run
			return nil
		}
		c.known = Known{Start: h.start, Run: run}
		c.heard = false
	} else if gap := now - c.heardAt; c.heardAt > 0 && gap < timeoutFactor*l.options.Silence { // a longer gap was an outage
		c.delay.note(now, gap-l.options.Heartbeat)
	}
	c.known.Position = max(c.known.Position, h.position)
	c.stamp = h.stamp
	c.stampAt = now
	if h.hears == own.Run && h.echo != 0 && h.echo <= uint64(now.Microseconds()) {
		c.trips.note(now, now-time.Duration(h.echo)*time.Microsecond)
	}
	c.due = c.due || !c.heard
	c.heard = true
	c.heardAt = now
	c.willing = h.hears == own.Run && !h.stuck
	l.report(c)
	return nil
}

// Step sends the heartbeats that are due, and notices silence. now is the time of a monotonic clock. Step returns
// the time at which it must be called again.
func (l *Liveness) Step(now time.Duration) (next time.Duration) {
	if !l.started {
		l.started = true
		l.progressAt = now
		l.beatAt = now
	}
	if late := now - l.beatAt; late > 0 {
		l.discountPause(now, late)
	}
	l.stuck = now-l.progressAt >= l.options.Stuck && (l.stuck || now-l.resumedAt >= l.options.Silence)
	deaf := !slices.ContainsFunc(l.peers, func(c *peerLiveness) bool { return now-c.heardAt <= l.options.Silence/2 })
	all := now >= l.beatAt
	if all {
		l.beatAt = nextMultiple(now, l.options.Heartbeat)
	}
	next = l.beatAt
	for _, c := range l.peers {
		if silentAt := c.heardAt + l.silenceTimeout(now, c, deaf); c.heard && now < silentAt {
			next = min(next, silentAt)
		} else {
			c.heard = false
		}
		l.report(c)
		if all || c.due {
			l.beat(now, c)
		}
	}
	return next
}

// discountPause handles a time in which this process did not run. Heartbeats may wait in its sockets, and its shards could
// make no progress. So a pause of a whole machine causes no election.
func (l *Liveness) discountPause(now, late time.Duration) {
	for _, c := range l.peers {
		c.heardAt = min(c.heardAt+late, now)
	}
	if late < timeoutFactor*l.options.Silence {
		l.delay.note(now, late)
	}
	if late > l.options.Silence {
		l.resumedAt = now
	}
}

// silenceTimeout returns the silence after which a peer is down. deaf means that all peers are late. The cause is then
// probably here, and this server could win no election anyway.
func (l *Liveness) silenceTimeout(now time.Duration, c *peerLiveness, deaf bool) time.Duration {
	silence := l.options.Silence
	if deaf && len(l.peers) > 1 {
		silence *= 2
	}
	return min(silence+delayFactor*max(c.delay.value(now), l.delay.value(now)), timeoutFactor*l.options.Silence) +
		roundTripFactor*c.trips.value().Truncate(defaultHeartbeat/2)
}

func (l *Liveness) beat(now time.Duration, c *peerLiveness) {
	own := l.options.Identity
	hears := uint64(0)
	if c.heard {
		hears = c.known.Run
	}
	var echo uint64
	if c.stamp != 0 {
		echo = c.stamp + uint64((now - c.stampAt).Microseconds())
	}
	c.due = false
	l.frame = fields.Append(appendFrameHead(l.frame[:0], frameHeartbeat, own.Run),
		own.Start, own.Position, l.position, fields.Bit(l.stuck || l.err != nil), hears, c.refused, uint64(max(now, 0).Microseconds()), echo)
	l.options.Transport.Send(c.state.Server, LaneControl, l.frame)
}

func (l *Liveness) report(c *peerLiveness) {
	state := PeerState{c.state.Server, c.known.Run, c.heard && c.willing && !l.stuck && l.err == nil,
		c.trips.value().Truncate(defaultHeartbeat)}
	if state != c.state {
		c.state = state
		l.options.Changed(state)
	}
}

func (l *Liveness) find(server ServerID) (int, bool) {
	return slices.BinarySearchFunc(l.peers, server, func(c *peerLiveness, id ServerID) int { return cmp.Compare(c.state.Server, id) })
}
