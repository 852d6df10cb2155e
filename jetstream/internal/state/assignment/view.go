package assignment

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/raft"
)

// View is the committed meta state, together with what this server has heard about leaders and servers. Any goroutine
// may read it. Only the controller calls Apply and the methods that begin with Set.
type View struct {
	// Memory counts the tombstones, which accumulate while a server is down.
	Memory memory.Counter

	self      peers.ServerID
	observers []func(ID, *Stream) // are called with each assignment that has changed
	refused   atomic.Uint32       // the kinds of state that any other server refuses
	anyStops  atomic.Bool         // stopping is not empty

	// ordered is the result of All; nil: streams has changed since. Readers set it while they hold mu.
	ordered atomic.Pointer[[]*Stream]
	// byName has the results of Streams for the accounts that have not changed since, under the same rule.
	byName sync.Map

	mu         sync.RWMutex // guards the rest
	head       Head
	servers    map[peers.ServerID]*Server
	removed    map[peers.ServerID]*Server
	streams    map[ID]*Stream
	names      map[string]map[string]*Stream // by account and name
	mirrors    map[origin]map[ID]*Stream
	tombstones map[ID]*Tombstone
	leaders    map[ID]leadership
	up         map[peers.ServerID]bool
	draining   map[peers.ServerID]bool
	stopping   map[peers.ServerID]time.Duration // the time at which each was last up
	avoided    map[peers.ServerID][]string
	stopped    map[peers.ServerID]map[ID]string
	obstacles  obstacles
	meta       MetaStatus
	own        Own

	// The state of this server in a partial partition.
	betterConnected []peers.ServerID
	stuck           string
}

// leadership is the newest claim that a server leads a group.
type leadership struct {
	server    peers.ServerID // 0: the leadership has ended
	bootstrap uint32         // rises when the terms of a group may step back
	term      raft.Term

	transferred bool // the leadership has ended with a leader transfer
}

// MetaStatus describes the meta group as this server sees it.
type MetaStatus struct {
	Leader  peers.ServerID // 0: none is known; this server only while it serves as the leader
	Since   int64          // the last change of Leader, or the start, in Unix nanoseconds
	Current bool           // see the package's words
	Members raft.Members
}

// Own sums up the streams that have a replica on this server.
type Own struct {
	Groups          int   // number of streams with a raft group
	Memory, Storage int64 // sums of max_bytes
}

// add adds a stream if it has a replica on the server self. A sign of -1 takes it out.
func (o *Own) add(s *Stream, self peers.ServerID, sign int) {
	if _, here := s.On(self); !here {
		return
	}
	if s.Group != 0 {
		o.Groups += sign
	}
	reserved := int64(sign) * max(s.Config.MaxBytes, 0)
	if s.Config.Storage == api.StorageMemory {
		o.Memory += reserved
	} else {
		o.Storage += reserved
	}
}

// NewView returns the empty view of a server.
func NewView(self peers.ServerID) *View {
	return &View{self: self, servers: map[peers.ServerID]*Server{}, streams: map[ID]*Stream{}, names: map[string]map[string]*Stream{},
		removed: map[peers.ServerID]*Server{}, mirrors: map[origin]map[ID]*Stream{},
		stopping:   map[peers.ServerID]time.Duration{},
		tombstones: map[ID]*Tombstone{}, leaders: map[ID]leadership{}, up: map[peers.ServerID]bool{self: true},
		draining: map[peers.ServerID]bool{}, avoided: map[peers.ServerID][]string{}, stopped: map[peers.ServerID]map[ID]string{}}
}

// Self returns the id of this server.
func (v *View) Self() peers.ServerID { return v.self }

// Own returns the sums for this server.
func (v *View) Own() Own {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.own
}

// Head returns the head of the state.
func (v *View) Head() Head {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.head
}

// Meta describes the meta group.
func (v *View) Meta() MetaStatus {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.meta
}

// Stream returns the assignment of a stream, or nil. It does not allocate.
func (v *View) Stream(account string, name []byte) *Stream {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.names[account][string(name)]
}

// ByID returns the assignment with an id, or nil.
func (v *View) ByID(id ID) *Stream {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.streams[id]
}

// Streams returns the assignments of an account, ordered by name.
func (v *View) Streams(account string) []*Stream {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if v.names[account] == nil {
		return nil
	}
	list, ok := v.byName.Load(account)
	if !ok {
		list = slices.SortedFunc(maps.Values(v.names[account]), func(a, b *Stream) int { return cmp.Compare(a.Name(), b.Name()) })
		v.byName.Store(account, list)
	}
	return slices.Clone(list.([]*Stream))
}

// All returns all assignments, ordered by id.
func (v *View) All() []*Stream {
	v.mu.RLock()
	defer v.mu.RUnlock()
	list := v.ordered.Load()
	if list == nil { // health checks and rounds of balancing would sort the same streams again and again
		list = new(slices.SortedFunc(maps.Values(v.streams), func(a, b *Stream) int { return cmp.Compare(a.ID, b.ID) }))
		v.ordered.Store(list)
	}
	return slices.Clone(*list)
}

// Tombstone returns the tombstone of a stream, or nil.
func (v *View) Tombstone(id ID) *Tombstone {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.tombstones[id]
}

// Tombstones returns all tombstones, ordered by id.
func (v *View) Tombstones() []*Tombstone {
	return sorted(v, func() map[ID]*Tombstone { return v.tombstones }, func(t *Tombstone) ID { return t.ID })
}

// Server returns a member of the meta group, or nil.
func (v *View) Server(id peers.ServerID) *Server {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.servers[id]
}

// Servers returns the members of the meta group, ordered by name.
func (v *View) Servers() []*Server {
	return sorted(v, func() map[peers.ServerID]*Server { return v.servers }, func(s *Server) string { return s.Name })
}

// Removed returns the servers that an operator has removed, ordered by id. Server and Servers do not know them.
func (v *View) Removed() []*Server {
	return sorted(v, func() map[peers.ServerID]*Server { return v.removed }, (*Server).ID)
}

// sorted copies the values of a map under the lock, and sorts them without it.
func sorted[K comparable, R any, O cmp.Ordered](v *View, of func() map[K]*R, order func(*R) O) []*R {
	v.mu.RLock()
	list := slices.AppendSeq(make([]*R, 0, len(of())), maps.Values(of()))
	v.mu.RUnlock()
	slices.SortFunc(list, func(a, b *R) int { return cmp.Compare(order(a), order(b)) })
	return list
}

// Up reports whether a server takes part in groups. This server is always up.
func (v *View) Up(id peers.ServerID) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.up[id]
}

// Draining reports whether another server is in lame duck mode.
func (v *View) Draining(id peers.ServerID) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.draining[id]
}

// SetDraining records whether another server is in lame duck mode.
func (v *View) SetDraining(id peers.ServerID, draining bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.draining[id] && !draining { // the server has started again
		v.clearStopping(id)
	}
	v.draining[id] = draining
}

// SetStopping records that a server, which may be this one, has begun its last backup.
func (v *View) SetStopping(id peers.ServerID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, marked := v.stopping[id]; v.up[id] && !marked {
		v.stopping[id] = 0
		v.anyStops.Store(true)
	}
}

// stoppedFor is the time for which the mark of SetStopping outlasts its server. A leader notices the loss of its quorum meanwhile.
// Without the mark, it would store further messages, and its own stop would report them as missing from the backup.
const stoppedFor = 10 * time.Second

// ExpireStopping ends the marks of servers that have gone.
func (v *View) ExpireStopping(now time.Duration) {
	if !v.AnyStopping() {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for id, lastUp := range v.stopping {
		if v.up[id] || lastUp == 0 {
			v.stopping[id] = now
		} else if now-lastUp > stoppedFor {
			v.clearStopping(id)
		}
	}
}

func (v *View) clearStopping(id peers.ServerID) {
	delete(v.stopping, id)
	v.anyStops.Store(len(v.stopping) > 0)
}

// AnyStopping reports whether some server has the mark of SetStopping. It takes no lock.
func (v *View) AnyStopping() bool { return v.anyStops.Load() }

// Stays reports whether a server is up, and lacks the mark of SetStopping.
func (v *View) Stays(id peers.ServerID) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	_, marked := v.stopping[id]
	return v.up[id] && !marked
}

// Offline reports whether all replicas of a stream are down.
func (v *View) Offline(s *Stream) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	up := func(m AssignedReplica) bool { return v.up[m.Replica.Server()] }
	return !slices.ContainsFunc(s.Assigned, up) && !slices.ContainsFunc(s.Leaving, up)
}

// Leader returns the server that leads a stream, or 0 if none is known or that server is down. The result is a hint: the
// leadership may have moved a moment ago. Each leader tells all servers about itself, also without a meta leader.
func (v *View) Leader(id ID) peers.ServerID {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if server := v.leaders[id].server; v.up[server] {
		return server
	}
	return 0
}

// SetMeta replaces the description of the meta group.
func (v *View) SetMeta(m MetaStatus) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.meta = m
}

// SetUp records whether a peer takes part in groups.
func (v *View) SetUp(id peers.ServerID, up bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if up && !v.up[id] {
		v.clearStopping(id)
	}
	v.up[id] = up
}

// SetLeader records that a server leads a stream, unless a later leadership is known. The assignment may still be missing.
func (v *View) SetLeader(id ID, server peers.ServerID, bootstrap uint32, term raft.Term) {
	v.mu.Lock()
	defer v.mu.Unlock()
	deleted := v.streams[id] == nil && id <= v.head.LastID
	old := v.leaders[id]
	vacant := old.server == 0 && old.term == 0 // a stream without a group, for which version 0.4.0 announces no generation
	if !deleted && (vacant || cmp.Or(cmp.Compare(bootstrap, old.bootstrap), cmp.Compare(term, old.term)) >= 0) {
		v.leaders[id] = leadership{server: server, bootstrap: bootstrap, term: term}
	}
}

// SetFollower records that a server does not lead a stream, and whether it has transferred its leadership.
func (v *View) SetFollower(id ID, server peers.ServerID, transferred bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.resign(id, server, transferred)
}

// SetIdle records that a server leads no stream.
func (v *View) SetIdle(server peers.ServerID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.leaders {
		v.resign(id, server, false)
	}
}

func (v *View) resign(id ID, server peers.ServerID, transferred bool) {
	if l := v.leaders[id]; l.server == server {
		l.server = 0
		l.transferred = transferred
		v.leaders[id] = l
	}
}

// Complete turns the whole content of the state into a change of the view: it adds a deletion for each record that the
// content lacks.
func (v *View) Complete(content *Delta) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	addDeletions(content.Servers, v.servers)
	addDeletions(content.Servers, v.removed)
	addDeletions(content.Streams, v.streams)
	addDeletions(content.Tombstones, v.tombstones)
	content.Head = cmp.Or(content.Head, &Head{})
}

func addDeletions[K comparable, R any](content, old map[K]*R) {
	for id := range old {
		if content[id] == nil {
			content[id] = nil
		}
	}
}

// Observe has f called on the controller with each assignment that has changed, and with nil for one that is deleted. It must be
// called before the first Apply.
func (v *View) Observe(f func(ID, *Stream)) { v.observers = append(v.observers, f) }

// Apply applies committed changes. Readers see all of them at once.
func (v *View) Apply(d Delta) {
	const tombstoneBytes = 1 << 10 // with its copies in the meta group and its checkpoint
	v.apply(d)
	v.Memory.Set(int64(len(v.tombstones)) * tombstoneBytes)
	for _, id := range slices.Sorted(maps.Keys(d.Streams)) {
		for _, observe := range v.observers {
			observe(id, d.Streams[id])
		}
	}
}

func (v *View) apply(d Delta) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if d.Head != nil {
		v.head = *d.Head
	}
	for id, s := range d.Streams { // first, because another stream may take over a name
		if old := v.streams[id]; old != nil {
			v.indexMirror(old, false)
			v.own.add(old, v.self, -1)
			v.byName.Delete(old.Account)
			delete(v.names[old.Account], old.Name())
			if len(v.names[old.Account]) == 0 {
				delete(v.names, old.Account)
			}
		}
		if s == nil {
			delete(v.leaders, id)
		}
	}
	for _, s := range d.Streams {
		if s == nil {
			continue
		}
		if v.names[s.Account] == nil {
			v.names[s.Account] = map[string]*Stream{}
		}
		v.byName.Delete(s.Account)
		v.names[s.Account][s.Name()] = s
		v.indexMirror(s, true)
		v.own.add(s, v.self, 1)
	}
	if len(d.Streams) > 0 {
		v.ordered.Store(nil)
	}
	merge(v.streams, d.Streams)
	merge(v.servers, d.Servers)
	for id, s := range d.Servers {
		delete(v.removed, id)
		if s != nil && s.Removed {
			v.removed[id] = s
			delete(v.servers, id)
		}
	}
	merge(v.tombstones, d.Tombstones)
}

func merge[K comparable, R any](into, changes map[K]*R) {
	for id, record := range changes {
		if record == nil {
			delete(into, id)
		} else {
			into[id] = record
		}
	}
}

// Term returns the term of the newest leadership of a stream that this server has heard of.
func (v *View) Term(id ID) raft.Term {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.leaders[id].term
}
