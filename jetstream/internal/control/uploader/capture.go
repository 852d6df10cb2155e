package uploader

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// tracked is what the job knows about a stream that this server leads.
type tracked struct {
	key    backuprepo.Key
	host   *host.Stream
	leader *leader.Stream // of the last probe; nil: the stream has not answered one
	probe  *probe
	look   uint // the last call of track that has found it

	created int64        // of the stream, at the last probe
	probed  uint64       // the fingerprint at the last probe
	trail   leader.Trail // at that probe
	erased  uint64       // the count of the trail at the last point
	// head is the id of the point that has the state with the fingerprint stored. It is 0 if this leadership has not compared
	// the stream with a point. own means that this leadership has written that point.
	head, stored uint64
	own          bool
	refreshed    bool                    // the table was read during this leadership
	diverged     bool                    // the stream has messages that its head has removed
	failed       bool                    // the last round has left it out because of its own error
	uploading    bool                    // a large upload has it
	deferred     bool                    // it is large, and waits for the end of other work
	silent       map[backuprepo.Key]bool // the targets that have not answered the last question
	covered      int64                   // the steady time up to which the repository has its changes
}

func (t *tracked) excluded() bool { return t.host.Handle().Config().Metadata[queues.Backup] == "false" }

// consumerCost is the cost of one consumer, for store.Messages.Spend.
const consumerCost = 8

// fingerprint hashes the state of a stream. Within a leadership, the same bounds and counts mean the same messages. It may pause.
// The expiry of a message id does not change it.
func fingerprint(st *host.Stream) uint64 {
	asset := st.Asset()
	var d xxhash.Digest
	d.Reset()
	d.Write(asset.Meta())
	var b []byte
	asset.Consumers(func(c *engine.ConsumerAsset) {
		if leader.HoldsIDs(st.Leader(), c) {
			return
		}
		d.Write(c.Meta())
		_, b = c.State.AppendRecord(b[:0])
		d.Write(b)
		asset.Messages.Spend(consumerCost + len(b)/64)
	})
	first, last := asset.Messages.Bounds()
	msgs, _ := asset.Messages.Held()
	var numbers [24]byte
	d.Write(little.AppendUint64(little.AppendUint64(little.AppendUint64(numbers[:0], uint64(first)), uint64(last)), msgs))
	return d.Sum64()
}

// probe asks the shard for the state of a stream. It is used again in each round, so an idle stream leaves no garbage.
type probe struct {
	host    *host.Stream
	task    func() // take
	answers *countdown
	// busy is set while the shard owns the fields below. If that lasts until the next round, the job makes another probe.
	busy    atomic.Bool
	leader  *leader.Stream // nil: the stream is not led here
	created time.Time
	print   uint64
	trail   leader.Trail
}

func (p *probe) take() {
	st := p.host
	answers := p.answers
	p.leader = nil
	if st.Leads() {
		p.leader = st.Leader()
		p.print = fingerprint(st)
		p.trail = leader.TrailOf(st.Leader())
		p.created, _ = leader.IdentityOf(st.Leader())
	}
	p.busy.Store(false)
	answers.done()
}

// track updates the streams that this server leads, and returns them in order.
func (s *session) track() []*tracked {
	list := make([]*tracked, 0, len(s.streams))
	s.looks++
	for _, account := range s.Directory.Enabled() {
		for _, handle := range account.Streams() {
			st := host.Of(handle)
			key := backuprepo.Key{Account: account.Name, Name: handle.Name}
			if !st.Leads() {
				continue
			}
			t := s.streams[key]
			if t == nil || t.host != st {
				t = &tracked{key: key, host: st, covered: s.firstCovered()}
				s.streams[key] = t
			}
			t.look, list = s.looks, append(list, t)
		}
	}
	if len(list) < len(s.streams) {
		maps.DeleteFunc(s.streams, func(_ backuprepo.Key, t *tracked) bool { return t.look != s.looks })
	}
	return list
}

// probesMax is the number of streams whose probes reach their shard together.
const probesMax = 64

// probeAll returns the streams that this server leads and that have answered, in order.
func (s *session) probeAll() ([]*tracked, error) {
	list := s.track()
	probes := make([]*probe, len(list))
	answers := s.expect(len(list))
	for i, t := range list {
		if t.probe == nil || t.probe.busy.Load() {
			t.probe = &probe{host: t.host}
			t.probe.task = t.probe.take
		}
		probes[i] = t.probe
		t.probe.answers = answers
		t.probe.busy.Store(true)
	}
	var shards []*host.Shard
	for part := range slices.Chunk(probes, probesMax) {
		shards = shards[:0]
		for _, p := range part {
			if shard := p.host.Shard(); !slices.Contains(shards, shard) {
				shards = append(shards, shard)
				shard.Post(func() { submitProbes(shard, part) })
			}
		}
	}
	if err := s.await(answers); err != nil {
		return nil, err
	}
	answered := list[:0]
	for _, t := range list {
		p := t.probe
		if p.busy.Load() || p.leader == nil {
			continue
		}
		if p.leader != t.leader {
			t.leader = p.leader
			t.head = 0
			t.own = false
			t.refreshed = false
			t.erased = 0
		}
		t.created = p.created.UnixNano()
		t.probed, t.trail, answered = p.print, p.trail, append(answered, t)
	}
	return answered, nil
}

// submitProbes runs on a shard, for its streams in a list.
func submitProbes(shard *host.Shard, list []*probe) {
	for _, p := range list {
		if p.host.Shard() == shard {
			p.host.Submit(p.task)
		}
	}
}

// capture is a stream at one moment.
type capture struct {
	*tracked
	parent   *backuprepo.Head // may be nil
	compared bool             // this leadership has compared the stream with the parent, or written it
	targets  []backuprepo.Target
	stage    int   // a target is captured in a later stage than its origin
	begun    int64 // steady time
	answered bool  // it was ready in time
	included bool  // it has become a point

	retargeted bool // its targets replace those of its parent

	// The shard sets these. The job reads them only after ready.
	ready      atomic.Bool
	err        error
	continues  bool // the point may have the parent
	point      backuprepo.Point
	print      uint64
	taken      leader.Trail
	entry      []byte
	consumers  [][]byte
	positions  backuprepo.Positions
	bytesAhead uint64 // an estimate of the new messages

	mu    sync.Mutex // guards pin; shards only try to lock it
	pin   *store.Pin // nil after its release
	asset *engine.StreamAsset
	held  int64 // owned by the shard: the disk space that the pin has kept at the last look
}

// captureAll takes the streams. Each capture must be released.
func (s *session) captureAll(list []*capture) error {
	answers := s.expect(len(list))
	for _, c := range list {
		var parent *backuprepo.Point // a copy, because the job may change its head
		if h := c.parent; h != nil && !h.Deleted && !s.table.NeedsFull(h) && h.KeyID == s.repository.KeyID() && !c.diverged {
			parent = new(h.Point)
		}
		c.begun = s.Env.Now()
		c.compared = parent != nil && parent.ID == c.head
		st := c.host
		led := c.leader
		st.Do(func() {
			if !st.Leads() || st.Leader() != led {
				answers.done()
				return
			}
			c.err = c.take(st, parent)
			st.Out().Then(func() {
				if c.err == nil && !st.InMemory() { // after a failure of the log, output waits only for its own turn
					c.err = st.Shard().Engine().Err()
				}
				c.ready.Store(true)
				answers.done()
			})
		})
	}
	return s.await(answers)
}

// take runs on the shard. It may pause, but no other work of the stream runs meanwhile.
func (c *capture) take(st *host.Stream, parent *backuprepo.Point) error {
	asset := st.Asset()
	msgs := asset.Messages
	p := &c.point
	if err := msgs.Stopped(); err != nil {
		return err
	}
	created, id := leader.IdentityOf(st.Leader())
	c.entry = asset.Meta()
	p.Created = created.UnixNano()
	p.Leadership[0] = id
	if g := asset.Group(); g != nil && g.Raft() != nil {
		p.Leadership[2] = uint64(g.Raft().Status().Term)
	}
	c.continues = parent != nil && (c.compared || continues(msgs, p.Created, parent))
	c.print = fingerprint(st)
	c.taken = leader.TrailOf(st.Leader())
	if c.taken.DeadLetters {
		leader.HoldRedrives(st.Leader(), holdMax)
	}
	asset.Consumers(func(x *engine.ConsumerAsset) {
		if leader.HoldsIDs(st.Leader(), x) {
			return
		}
		c.consumers = append(c.consumers, x.Meta())
		c.positions = append(c.positions, x.State.Whole())
		msgs.Spend(consumerCost + x.State.NumPending()/8)
	})
	for _, lost := range leader.LostConsumers(st.Leader()) {
		text, err := catalog.Encode(catalog.Consumer[*api.ConsumerConfig]{Created: created, Config: lost.Config})
		if err != nil {
			return err
		}
		c.consumers = append(c.consumers, text)
		c.positions = append(c.positions, store.ConsumerChange{})
	}
	if lists := leader.RemovedIDs(st.Leader()); len(lists) > 0 {
		text, _ := catalog.Encode(idlist.Entry[api.ConsumerConfig]()) // it is a constant
		c.consumers = append(c.consumers, text)
		c.positions = append(c.positions, idlist.State(lists))
	}
	_, last := msgs.Bounds()
	p.Msgs, p.Bytes = msgs.Held()
	p.Last = uint64(last)
	p.LastTime = msgs.LastTime()
	p.Time = st.Shard().Env().Time().UnixNano()
	var after uint64
	if c.continues {
		after = parent.Last
	}
	c.bytesAhead = p.Bytes / max(p.Msgs, 1) * min(p.Msgs, p.Last-after)
	c.asset = asset
	c.pin = msgs.Pin(store.Seq(after))
	st.Shard().Env().Log.Debugf("Backup takes a point of '%s'", c.key)
	return nil
}

// removesMore reports whether the stream has removed messages since the parent.
func (c *capture) removesMore() bool { return c.point.Last-c.point.Msgs != c.parent.Last-c.parent.Msgs }

// continues reports whether a stream has the history of a point that another leadership has written. After a break,
// sequences are used again. The newest message among them would then differ from the point's, or be younger. The job
// also checks that no removed message is back.
func continues(msgs *store.Messages, created int64, parent *backuprepo.Point) bool {
	first, last := msgs.Bounds()
	if created != parent.Created || uint64(last) < parent.Last {
		return false
	}
	if parent.Last == 0 || uint64(first) > parent.Last {
		return true
	}
	var m store.Message
	if err := msgs.LoadPrev(store.Filter{}, store.Seq(parent.Last), &m); err != nil {
		return errors.Is(err, store.ErrNotFound)
	}
	if uint64(m.Seq) == parent.Witness.Seq {
		return backuprepo.WitnessOf(&m) == parent.Witness
	}
	return m.Time <= parent.Witness.Time
}

// release gives the pin back. The job has finished reading it.
func (c *capture) release() { c.host.Do(c.unpin) }

// unpin runs on the shard.
func (c *capture) unpin() {
	if !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	if c.pin != nil {
		c.asset.Unpin(c.pin)
		c.pin = nil
	}
}

var errGivenUp = errors.New("the upload has kept too many removed messages on the disk, and was given up")

// withPin calls f, unless the pin was given up.
func (c *capture) withPin(f func(*store.Pin) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pin == nil {
		return errGivenUp
	}
	return f(c.pin)
}

// guardEvery is the time between two looks at the free space during an upload.
const guardEvery = 100 * time.Millisecond

// guard releases pins that keep more than half as many bytes as the disk still has room for. It runs beside the job, which
// may wait for the repository.
func (s *session) guard(list []*capture) (stop func()) {
	var stopped atomic.Bool
	var held atomic.Int64
	var look func()
	begin := s.Room()
	look = func() {
		if stopped.Load() {
			return
		}
		if room := s.Room(); room <= max(begin-begin/8, 0) {
			for _, c := range list {
				c.host.Do(func() { c.checkRoom(&held, room) })
			}
		}
		s.Env.After(guardEvery, look)
	}
	s.Env.After(guardEvery, look)
	return func() { stopped.Store(true) }
}

// checkRoom runs on the shard, which alone writes pin. all is the sum for the captures of an upload.
func (c *capture) checkRoom(all *atomic.Int64, room int64) {
	var held int64
	if c.pin != nil {
		held = c.pin.Held()
	}
	total := all.Add(held - c.held)
	c.held = held
	if held > 0 && total > room/2 {
		c.unpin()
	}
}
