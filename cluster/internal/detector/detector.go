package detector

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"time"
)

// Interval is the time between two reports.
const Interval = 500 * time.Millisecond

// Options configure a Detector. The functions must not block.
type Options struct {
	// Clock is a monotonic clock with positive values.
	Clock func() time.Duration
	// Schedule has Detector.Tick called once, after d. Cancel withdraws that, unless it is too late.
	Schedule       func(d time.Duration)
	Cancel         func()
	Warnf, Noticef func(format string, args ...any)
}

// Detector watches the connections of one server. Any goroutine may call it.
type Detector struct {
	options   Options
	startedAt time.Duration

	mu        sync.Mutex // guards the rest, and all peers and connections
	peers     map[string]*peer
	lost      map[role]loss
	ticking   bool
	stopped   bool
	isolated  bool   // this server has faults with most of its peers
	digest    uint32 // of the peers that are reached
	comparing bool   // a peer has another digest
	cuts      map[uint32]cut
	buffer    []byte
}

// New returns a detector, which needs no timer until it has a connection.
func New(o Options) *Detector {
	return &Detector{options: o, startedAt: o.Clock(), peers: map[string]*peer{}, lost: map[role]loss{}}
}

// Spec describes a connection.
type Spec struct {
	Process string // id of the other server
	Name    string // of that server; "": unknown
	Key     string // is equal at both ends, and differs from all others
	Role    string // for people; the replacement has the same one
	Address string // of the other end
	// Wanted has the roles of all routes that this server should have to the other one. nil changes nothing.
	Wanted []string
	// Lane is set for a connection of JetStream, which repeats what it loses.
	Lane bool
	// External is set for a gateway or leaf link. It is a peer of its own, and is tracked only after it has failed to answer.
	External       bool
	ToHub, Gateway bool
	// Unanswered and Unheard are the times for which such a link has waited for that answer, and for any byte.
	Unanswered, Unheard time.Duration
}

// Track begins to watch a connection. The other server must do the same.
func (d *Detector) Track(spec Spec, socket Socket) *Conn {
	id := idOf(spec.Key)
	spec.Key = "" // it may be a secret
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.options.Clock()
	p := d.peers[spec.Process]
	if p == nil {
		p = &peer{detector: d, id: idOf(spec.Process), name: spec.Process, external: spec.External, byID: map[uint32]*Conn{}}
		d.peers[spec.Process] = p
	}
	if spec.Name != "" {
		p.name = spec.Name
	}
	c := &Conn{peer: p, spec: spec, socket: socket, id: id, openedAt: now,
		soundAt: now - spec.Unanswered}
	c.written, c.read, _ = socket.Progress()
	p.wake(now)
	p.add(c)
	if spec.Wanted != nil {
		p.wanted = spec.Wanted
	}
	p.findLacking()
	return c
}

func idOf(key string) uint32 {
	sum := sha256.Sum256([]byte(key))
	return binary.LittleEndian.Uint32(sum[:])
}

func (d *Detector) schedule(now time.Duration) {
	if !d.ticking && !d.stopped && !d.idle() {
		d.ticking = true
		d.options.Schedule(Interval - now%Interval) // together with the heartbeats of JetStream
	}
}

// Tick sends the reports, and replaces silent channels.
func (d *Detector) Tick() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return
	}
	now := d.options.Clock()
	d.isolated = d.mostPeersFail(now)
	d.compareReach(now)
	for process, p := range d.peers {
		if p.idle {
			continue
		}
		p.forgetEnded(now)
		if len(p.conns) == 0 {
			p.closeChannels(func(*channel) bool { return true })
			delete(d.peers, process)
			continue
		}
		p.tick(now)
	}
	d.ticking = false
	d.schedule(now)
}

// Stop closes the channels, and ends all verdicts.
func (d *Detector) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
	for _, p := range d.peers {
		p.closeChannels(func(*channel) bool { return true })
	}
}

// LaneDelay returns the time for which this server must not dial the lanes to a process.
func (d *Detector) LaneDelay(process string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.peers[process]; p != nil {
		return max(p.lanesAt-d.options.Clock(), 0)
	}
	return 0
}
