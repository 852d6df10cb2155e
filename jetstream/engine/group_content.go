package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// groupContent is the replicated state of a group. A worker may build one that is not live. It is the store.Log of its messages.
type groupContent struct {
	group *Group
	live  bool // it is the valid content of its group

	messages  *store.Messages
	meta      []byte
	consumers []*ConsumerAsset // ordered by key
	nextKey   uint64
	values    map[string][]byte
	ids       keptIDs
	run       run
	erasures  uint64 // number of erased messages so far

	applied appliedEntry
	author  author // of the last entry
	err     error  // of the first entry that could not be applied

	// Startup is tolerant: it records the first damage and continues, because an operator may rescue the stream from this replica.
	tolerant bool
	damage   error
	lacking  bool // messages of its checkpoint are missing
	additive bool // it replays no removals, see Group.Holdings
	misread  bool // err is an error of the messages
	reach    Reach
	copies   map[store.Seq][]byte // during the opening of the messages, see refetch
}

// appliedEntry describes the last entry that was applied.
type appliedEntry struct {
	Change
	index   raft.Index
	bytes   int  // of the records of messages
	retimed bool // some of these are not new messages
	erases  bool
}

// emptyContent returns a content without messages, and the options for opening these.
func (g *Group) emptyContent() (*groupContent, StreamOptions) {
	c := &groupContent{group: g, meta: g.first, nextKey: 1}
	o := g.options
	o.Options.Log = c
	return c, o
}

// newContent returns the content of a group before its first entry. Any goroutine may call it.
func (g *Group) newContent() (c *groupContent, err error) {
	c, o := g.emptyContent()
	if o.Memory {
		c.messages = store.NewMemory(o.Options)
	} else {
		c.messages, err = g.host.newMessages(g.stream.id, &o)
	}
	return c, err
}

// install makes c the content of the group. The previous store must have no job.
func (g *Group) install(c *groupContent) {
	st := g.stream
	if old := g.content; old != nil && old != c {
		old.live = false
		for _, gone := range old.consumers {
			g.host.unregister(gone)
		}
		if old.messages != c.messages {
			old.messages.Close()
		}
	}
	g.content = c
	c.live = true
	st.Messages = c.messages
	st.meta = c.meta
	c.limitBlocks()
	for _, consumer := range c.consumers {
		g.host.register(consumer)
	}
}

func (c *groupContent) limitBlocks() {
	block, _ := c.group.host.sizeLimits()
	c.messages.Compactor().LimitBlocks(block)
}

// consumerLog is the consumer of a group as the store.Log of its state, which has no files.
type consumerLog ConsumerAsset

func (l *consumerLog) Append(kind uint8, head, body []byte) {
	if !l.removed {
		l.stream.group.captureOf((*ConsumerAsset)(l), kind, head, body)
	}
}

func (*consumerLog) End() uint64           { return 0 }
func (*consumerLog) Committed() uint64     { return 0 }
func (*consumerLog) Need(uint64)           {}
func (*consumerLog) AssertionFailed(error) {}

func (c *groupContent) find(key uint64) (int, bool) {
	return slices.BinarySearchFunc(c.consumers, key, func(x *ConsumerAsset, key uint64) int { return cmp.Compare(x.key, key) })
}

// addConsumer adds a consumer whose key is larger than all keys so far.
func (c *groupContent) addConsumer(key uint64, meta []byte) *ConsumerAsset {
	x := c.group.stream.newMember(key, meta)
	x.State = store.NewMemoryConsumer((*consumerLog)(x))
	c.consumers = append(c.consumers, x)
	c.nextKey = key + 1
	if c.live {
		c.group.host.register(x)
	}
	return x
}

func (c *groupContent) removeConsumer(i int) {
	if x := c.consumers[i]; x.id != 0 {
		c.group.host.unregister(x)
	}
	c.consumers = slices.Delete(c.consumers, i, i+1)
}

// createConsumer is Shard.CreateConsumer for a group, or CreateWatcher.
func (g *Group) createConsumer(meta []byte, watcher bool) (*ConsumerAsset, error) {
	c := g.content
	if !c.live {
		return nil, cmp.Or(g.err, raft.ErrNotLeader)
	}
	x := c.addConsumer(c.nextKey, meta)
	x.watcher = watcher
	g.captureOf(x, recordMeta, nil, meta)
	return x, nil
}

func (g *Group) updateConsumer(x *ConsumerAsset) {
	if !x.removed {
		x.watcher = false
		g.captureOf(x, recordMeta, nil, x.meta)
		g.host.saveConsumer(x)
	}
}

func (g *Group) deleteConsumer(x *ConsumerAsset) {
	c := g.content
	if i, found := c.find(x.key); found && c.consumers[i] == x {
		g.captureOf(x, recordDelete, nil, nil)
		c.removeConsumer(i)
	}
}

func (g *Group) updateStream() {
	g.content.meta = g.stream.meta
	g.content.capture(0, recordMeta, nil, g.stream.meta)
}

// KeepActivity stores the times of a consumer's last delivery and last acknowledgement on all replicas. Only the leader
// may call it.
func (g *Group) KeepActivity(x *ConsumerAsset, delivery, ack int64) {
	if d, a := g.Activity(x); (d != delivery || a != ack) && !x.removed {
		r := g.memory
		x.setActivity(delivery, ack)
		r.scratch = x.appendActivity(r.scratch[:0])
		g.captureOf(x, recordActivity, nil, r.scratch)
	}
}

// Activity returns the times of KeepActivity, or zeros.
func (g *Group) Activity(x *ConsumerAsset) (delivery, ack int64) {
	if x.activity == nil {
		return 0, 0
	}
	return x.activity[0], x.activity[1]
}

func (c *ConsumerAsset) setActivity(delivery, ack int64) {
	if c.activity == nil {
		c.activity = new([2]int64)
	}
	*c.activity = [2]int64{delivery, ack}
}

func (c *ConsumerAsset) appendActivity(dst []byte) []byte {
	return fields.Append(dst, uint64(c.activity[0]), uint64(c.activity[1]))
}

// SetValue stores a small value on all replicas, for state that belongs to no message and to no
// consumer. nil deletes the value. value is borrowed. Only the leader may call SetValue.
func (g *Group) SetValue(name string, value []byte) {
	c := g.content
	if _, known := c.values[name]; known || value != nil {
		c.capture(0, recordValue, valueHead(name, value), value)
		c.setValue(name, value)
	}
}

// SetValueLate is SetValue for a value that a follower needs only when it becomes the leader. It does not flush the entry
// early, and causes no frame to announce the commit.
func (g *Group) SetValueLate(name string, value []byte) {
	notable, stored := g.notable, g.stored
	g.SetValue(name, value)
	g.notable, g.stored = notable, stored
}

func valueHead(name string, value []byte) []byte {
	head := append(fields.Append(nil, uint64(len(name))), name...)
	if value != nil {
		head = append(head, 1)
	}
	return head
}

func (c *groupContent) setValue(name string, value []byte) {
	if value == nil {
		delete(c.values, name)
		return
	}
	if c.values == nil {
		c.values = map[string][]byte{}
	}
	c.values[name] = bytes.Clone(value)
}

// Value returns a value of SetValue, which is immutable, or nil.
func (g *Group) Value(name string) []byte { return g.content.values[name] }

// Values calls visit for each value of SetValue, ordered by name.
func (g *Group) Values(visit func(name string, value []byte)) {
	for _, name := range slices.Sorted(maps.Keys(g.content.values)) {
		visit(name, g.content.values[name])
	}
}

// Tell attaches data to this step's changes. Only the applications of followers receive the data, in Change.Told. A replica
// that restarts, reloads or gets a snapshot may miss it. data is borrowed.
func (g *Group) Tell(data []byte) { g.content.capture(0, recordTold, nil, data) }

// TellLate is Tell for data that a follower needs only when it becomes the leader. It causes no frame to announce the commit.
func (g *Group) TellLate(data []byte) {
	notable := g.notable
	g.Tell(data)
	g.notable = notable
}

// apply replays a committed entry without notifying the application. After an error, see groupContent.err, it does nothing.
func (c *groupContent) apply(e raft.Entry) {
	c.applyPaced(e, nil)
	clear(c.applied.Told) // it would keep the whole entry in memory
}

func (c *groupContent) applyPaced(e raft.Entry, pace func(int)) {
	if c.err != nil {
		return
	}
	c.applied = appliedEntry{Told: c.applied.Told[:0], index: e.Index}
	packed, err := c.run.add(e)
	if err != nil && c.tolerate(err) == nil { // the beginning of its run is missing
		c.gap()
		err = nil
	}
	if c.live && c.group.hasPartial() {
		c.group.dropPartial()
	}
	c.reach.Term = e.Term
	c.reach.Index = e.Index
	if packed != nil {
		err = c.checkAuthor(e.Term, packed)
	}
	if packed != nil && err == nil {
		err = c.replayPacked(packed, pace)
	}
	if err != nil && c.live && contradicts(err) {
		err = c.group.diverge(err)
		c.misread = false
	}
	if err != nil {
		c.err = fmt.Errorf("engine: entry %d of group %d: %w", e.Index, c.group.spec.Group, err)
	}
}

func (c *groupContent) replayPacked(packed []byte, pace func(int)) error {
	if len(packed) < 8 {
		return errEntry
	}
	last, err := c.replay(store.Origin{Identity: little.Uint64(packed), Pace: pace}, packed[8:])
	if err == nil && last != recordFigures {
		return errEntry
	}
	return err
}

// replay applies records, which are borrowed, and returns the kind of the last one.
func (c *groupContent) replay(from store.Origin, records []byte) (last uint8, err error) {
	for f := (fields.Reader{Rest: records}); len(f.Rest) > 0 && err == nil; {
		owner, kind, data := readRecord(&f)
		switch last = kind; {
		case f.Failed():
			err = errEntry
		case owner != 0:
			err = c.replayConsumer(owner, kind, data)
		case kind >= recordMeta:
			err = c.replayOwn(kind, data)
		case c.additive && kind != store.LogMessage:
		default:
			a := &c.applied
			a.bytes += len(data)
			a.retimed = a.retimed || kind != store.LogMessage
			a.erases = a.erases || erases(kind)
			if erases(kind) {
				c.erasures++
			}
			err = c.messages.ReplayFrom(from, kind, data)
			c.misread = err != nil && !errors.Is(err, ErrVersion) && !errors.Is(err, invariant.ErrFailed)
		}
		if err != nil && !f.Failed() {
			err = c.tolerate(err)
		}
	}
	return last, err
}

// tolerate returns nil for damage during an opening, and err otherwise.
func (c *groupContent) tolerate(err error) error {
	if !c.tolerant || !errors.Is(failure(err), raft.ErrLostState) {
		return err
	}
	if c.damage == nil {
		c.damage = err
		c.messages.LogDamaged()
	}
	return nil
}

func (c *groupContent) replayConsumer(key uint64, kind uint8, data []byte) error {
	i, found := c.find(key)
	switch {
	case !found && kind != recordMeta && kind != recordDelete && kind != recordActivity: // the store knows whether its kind exists
		if err := store.NewMemoryConsumer(nil).Replay(kind, data); errors.Is(err, ErrVersion) {
			return err
		}
		return errEntry
	case !found && (kind != recordMeta || key < c.nextKey || key >= 1<<63):
		return errEntry
	case !found:
		c.addConsumer(key, bytes.Clone(data))
	case kind == recordMeta:
		x := c.consumers[i]
		x.meta = bytes.Clone(data)
		c.group.host.saveConsumer(x)
	case kind == recordDelete:
		c.removeConsumer(i)
	case kind == recordActivity:
		f := fields.Reader{Rest: data}
		c.consumers[i].setActivity(int64(f.Number()), int64(f.Number()))
		if !f.Done() {
			return errEntry
		}
		return nil
	default:
		return c.consumers[i].State.Replay(kind, data)
	}
	c.applied.Consumers = true
	return nil
}

// replayOwn replays a record that belongs to no store.
func (c *groupContent) replayOwn(kind uint8, data []byte) error {
	f := fields.Reader{Rest: data}
	switch kind {
	case recordMeta:
		c.meta = bytes.Clone(data)
		c.applied.Meta = true
		if c.live {
			c.group.stream.meta = c.meta
		}
	case recordFigures:
		theirs := figures{f.Number(), f.Number(), f.Number(), f.Number()}
		if f.Done() {
			return c.compare(theirs)
		}
	case recordValue:
		name := string(f.Bytes())
		if len(f.Rest) == 0 {
			c.setValue(name, nil)
		} else {
			c.setValue(name, f.Rest[1:])
		}
	case recordTold:
		c.applied.Told = append(c.applied.Told, data)
	case recordID, recordIDsFrom, recordIDChunk:
		c.ids.replay(kind, &f)
	case recordNextKey:
		c.nextKey, c.erasures = max(c.nextKey, f.Number()), f.Number()
	case recordRun:
		c.run = run{index: raft.Index(f.Number()), term: raft.Term(f.Number())}
		c.run.packed = bytes.Clone(f.Rest)
	default:
		return fmt.Errorf("%w: a record of kind %d", ErrVersion, kind)
	}
	if f.Failed() {
		return errEntry
	}
	return nil
}

// compare checks the leader's figures. A damaged content takes its bounds from them.
func (c *groupContent) compare(theirs figures) error {
	if ours := figuresOf(c.messages); c.damage == nil && ours != theirs {
		return fmt.Errorf("the leader has %v, this replica has %v: %w", theirs, ours, errFigures)
	}
	if c.damage == nil || c.additive {
		return nil
	}
	return c.messages.Bound(store.Seq(theirs[0]), store.Seq(theirs[1]))
}

// frozenContent is a content without its messages at one moment. It shares the parts that never
// change, so that a job can do most of the encoding.
type frozenContent struct {
	meta     []byte
	keys     []uint64
	metas    [][]byte // by consumer, like keys
	rest     []byte   // records
	chunks   []idChunk
	erasures uint64
}

func (c *groupContent) freeze() *frozenContent {
	f := &frozenContent{meta: c.meta, erasures: c.erasures, keys: make([]uint64, len(c.consumers)), metas: make([][]byte, len(c.consumers))}
	size := 0
	for _, x := range c.consumers {
		size += 48 + 20*x.State.NumPending() + x.State.AttributeBytes() // about the size of its records
	}
	for name, value := range c.values {
		size += 16 + len(name) + len(value)
	}
	f.rest = make([]byte, 0, size+128)
	var state []byte
	for i, x := range c.consumers {
		var kind uint8
		kind, state = x.State.AppendRecord(state[:0])
		f.keys[i] = x.key
		f.metas[i] = x.meta
		f.rest = appendRecord(f.rest, x.key, kind, nil, state)
		if x.activity != nil {
			state = x.appendActivity(state[:0])
			f.rest = appendRecord(f.rest, x.key, recordActivity, nil, state)
		}
	}
	f.rest = appendRecord(f.rest, 0, recordNextKey, fields.Append(nil, c.nextKey, c.erasures), nil)
	for _, name := range slices.Sorted(maps.Keys(c.values)) {
		f.rest = appendRecord(f.rest, 0, recordValue, valueHead(name, c.values[name]), c.values[name])
	}
	if r := c.run; r.index != 0 {
		f.rest = appendRecord(f.rest, 0, recordRun, fields.Append(nil, uint64(r.index), uint64(r.term)), r.packed)
	}
	var from store.Seq
	from, f.chunks = c.ids.newest(c.ids.worthSaving(c.messages))
	f.rest = appendRecord(f.rest, 0, recordIDsFrom, fields.Append(nil, uint64(from)), nil)
	f.rest = endEntry(f.rest, c.messages)
	return f
}

// size returns a little more than the length of the records.
func (f *frozenContent) size() int {
	const head = 32
	n := head + len(f.meta) + len(f.rest)
	for _, meta := range f.metas {
		n += head + len(meta)
	}
	for _, chunk := range f.chunks {
		n += head + len(chunk.ids)
	}
	return n
}

// records returns the records that make an empty content equal to the frozen one, given the same
// messages. Any goroutine may call it.
func (f *frozenContent) records() []byte {
	out := appendRecord(make([]byte, 0, f.size()), 0, recordMeta, nil, f.meta)
	for i, key := range f.keys {
		out = appendRecord(out, key, recordMeta, nil, f.metas[i])
	}
	out = append(out, f.rest...)
	for _, chunk := range f.chunks {
		out = chunk.appendRecord(out)
	}
	return out
}
