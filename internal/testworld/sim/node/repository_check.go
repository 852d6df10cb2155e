package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/idlist"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// history has the states that streams had when servers took points of them. They are read from the store, and not through a pin.
type history struct {
	had     map[string][]*streamCopy // by the name of the stream
	checked map[uint64]*streamCopy   // by the id of a point
}

// streamCopy is a stream with its consumers.
type streamCopy struct {
	last     uint64
	messages []backuprepo.Witness // those that could not be read have only their sequence
	rest     string               // the entries and the states of the consumers
}

func (c *streamCopy) equal(restored *streamCopy) bool {
	return c.last == restored.last && c.rest == restored.rest &&
		slices.EqualFunc(c.messages, restored.messages, func(a, b backuprepo.Witness) bool {
			return a == b || a == backuprepo.Witness{Seq: b.Seq}
		})
}

// copyOf reads the messages only with load, which needs the stream's shard.
func copyOf(st *engine.StreamAsset, load bool) *streamCopy {
	first, last := st.Messages.Bounds()
	c := &streamCopy{last: uint64(last)}
	next := max(first, 1)
	upTo := func(end store.Seq) {
		for ; next < end; next++ {
			c.messages = append(c.messages, backuprepo.Witness{Seq: uint64(next)})
		}
	}
	st.Messages.Deleted(func(first, last store.Seq) bool {
		upTo(first)
		next = max(next, last+1)
		return true
	})
	upTo(last + 1)
	d := backuprepo.Definitions{Stream: st.Meta()[1:]}
	states := backuprepo.Positions(nil)
	st.Consumers(func(x *engine.ConsumerAsset) {
		d.Consumers = append(d.Consumers, x.Meta()[1:])
		states = append(states, x.State.Whole())
	})
	c.rest = textOf(d, states)
	for i := 0; load && i < len(c.messages); i++ {
		var m store.Message
		if st.Messages.Load(store.Seq(c.messages[i].Seq), &m) == nil {
			c.messages[i] = backuprepo.WitnessOf(&m)
		}
	}
	return c
}

// textOf leaves out the consumers without a state, because a point also has those that damage has taken from the store. It also
// leaves out the lists of message ids, because a point has only the ids of removed messages.
func textOf(d backuprepo.Definitions, states backuprepo.Positions) string {
	parts := []any{d.Stream}
	for i := range states {
		if !states[i].Equal(&store.ConsumerChange{}) && !holdsIDs(d.Consumers[i]) {
			state := states[i]
			state.Pending = append([]store.PendingMessage(nil), state.Pending...)
			parts = append(parts, d.Consumers[i], state)
		}
	}
	text, _ := json.Marshal(parts) // the entries are JSON
	return string(text)
}

func holdsIDs(definition []byte) bool {
	var entry catalog.Consumer[json.RawMessage]
	return json.Unmarshal(definition, &entry) == nil && idlist.Is(entry.Source)
}

// nameOf returns "" for the meta group.
func nameOf(st *engine.StreamAsset) string {
	var entry struct {
		Config struct{ Name string }
	}
	if meta := st.Meta(); len(meta) == 0 || json.Unmarshal(meta[1:], &entry) != nil || entry.Config.Name == "_meta_" {
		return ""
	}
	return entry.Config.Name
}

// ledStreams calls visit for the streams that the process leads. visit may pause.
func (p *process) ledStreams(visit func(name string, st *engine.StreamAsset)) {
	var list []*engine.StreamAsset
	for _, shard := range p.engine.Shards() {
		shard.Streams(func(st *engine.StreamAsset) { list = append(list, st) })
	}
	for _, st := range list {
		if name := nameOf(st); name != "" && (st.Group() == nil || st.Group().Leads()) {
			visit(name, st)
		}
	}
}

func (h *history) note(p *process, name string) {
	p.ledStreams(func(found string, st *engine.StreamAsset) {
		if found == name {
			c := copyOf(st, true) // it may pause
			h.had[name] = append(h.had[name], c)
		}
	})
}

// catalog returns nil for an empty place.
func (pl *Repository) catalog() *backuprepo.Catalog {
	repository, err := backuprepo.NewRepository(pl.Bucket, pl.settings.Key, nil)
	pl.require(err)
	c, err := repository.ReadCatalog(context.Background(), backuprepo.ReadOptions{})
	if errors.Is(err, backuprepo.ErrEmpty) {
		return nil
	}
	pl.require(err)
	pl.require(errors.Join(c.Damage...))
	return c
}

func (pl *Repository) require(err error) {
	if err != nil {
		pl.s.Abort(virtual.BadPoint, "%v", err)
	}
}

func (pl *Repository) resolve(c *backuprepo.Catalog, list ...*backuprepo.Point) []*backuprepo.State {
	states, err := c.Resolve(context.Background(), list...)
	pl.require(err)
	return states
}

func (pl *Repository) restore(state *backuprepo.State) *streamCopy {
	d, states, err := state.Consumers(context.Background())
	pl.require(err)
	restored := &streamCopy{last: state.Last, rest: textOf(d, states)}
	pl.require(state.Messages(context.Background(), func(m *store.Message) error {
		restored.messages = append(restored.messages, backuprepo.WitnessOf(m))
		return nil
	}))
	return restored
}

// Check restores the points that are new, and the oldest and the newest of each stream, whose data pruning may have moved. With all, it
// restores every point. Only a task may call it.
func (pl *Repository) Check(all bool) {
	c := pl.catalog()
	h := &pl.history
	if c == nil {
		return
	}
	var due []*backuprepo.Point
	for _, key := range c.Keys() {
		list := c.Streams[key]
		for i, p := range list {
			if !p.Deleted && (h.checked[p.ID] == nil || all || i == 0 || i == len(list)-1) {
				due = append(due, p)
			}
			if !p.Deleted && h.checked[p.ID] == nil && i > 0 && list[i-1].Number == p.Number {
				pl.s.Count("point of a second leader")
			}
		}
	}
	for _, p := range pl.resolve(c, due...) {
		key, restored := p.Key, pl.restore(p)
		found := slices.IndexFunc(h.had[key.Name], func(had *streamCopy) bool { return had.equal(restored) })
		if found < 0 {
			pl.s.Abort(virtual.BadPoint, "%s never was like its point %d of %v, with %d messages up to %d and %s", key.Name, p.Number,
				virtual.Elapsed(p.Time), len(restored.messages), p.Last, restored.rest)
		}
		if h.checked[p.ID] == nil {
			pl.s.Count("restored point")
			pl.s.Counts["compared message of a point"] += len(slices.DeleteFunc(slices.Clone(h.had[key.Name][found].messages),
				func(w backuprepo.Witness) bool { return w.Time == 0 }))
		}
		h.checked[p.ID] = restored
	}
}

// CheckOrder demands that each point has only committed changes: no later point takes one of them back. It is for runs in which
// servers keep all their promises about streams in files. It follows Check.
func (pl *Repository) CheckOrder() {
	c := pl.catalog()
	if c == nil {
		return
	}
	for _, key := range c.Keys() {
		list := c.Streams[key]
		for i := 1; i < len(list); i++ {
			parent, p := list[i-1], list[i]
			before := pl.history.checked[parent.ID]
			after := pl.history.checked[p.ID]
			if before == nil || after == nil || parent.Created != p.Created || !inFiles(after) {
				continue
			}
			pl.s.Count("ordered point")
			for _, m := range after.messages {
				at, found := slices.BinarySearchFunc(before.messages, m, func(a, b backuprepo.Witness) int { return int(a.Seq) - int(b.Seq) })
				if m.Seq <= before.last && (!found || before.messages[at] != m) {
					pl.s.Abort(virtual.BadPoint, "point %d of %s has a message %d that the point before lacks", p.Number, key.Name, m.Seq)
				}
			}
			if after.last < before.last {
				pl.s.Abort(virtual.BadPoint, "point %d of %s goes back from %d to %d", p.Number, key.Name, before.last, after.last)
			}
		}
	}
}

func inFiles(c *streamCopy) bool { return strings.Contains(c.rest, `"storage":"file"`) }

// A Restore is the result of a restore of everything.
type Restore struct {
	At      int64
	Content []byte                       // all payloads, and the attributes of all consumers
	Points  map[string]*backuprepo.Point // by the name of the stream
	Risks   []string
}

// Restores restores everything as of each point since a time.
func (pl *Repository) Restores(since int64) (list []Restore) {
	repository, err := backuprepo.NewRepository(pl.Bucket, pl.settings.Key, nil)
	pl.require(err)
	c := pl.catalog()
	for _, key := range c.Keys() {
		for _, p := range c.Streams[key] {
			if p.Time >= since {
				list = append(list, pl.restoreAll(repository, p.Time))
			}
		}
	}
	return list
}

func (pl *Repository) restoreAll(repository *backuprepo.Repository, at int64) Restore {
	ctx := context.Background()
	r := Restore{At: at, Points: map[string]*backuprepo.Point{}}
	c, choices, err := repository.Choose(ctx, backuprepo.ReadOptions{}, at)
	pl.require(err)
	for _, ch := range choices {
		r.Points[ch.Name] = ch.Point
		if ch.Risk != "" {
			r.Risks = append(r.Risks, ch.Risk)
		}
		state := pl.resolve(c, ch.Point)[0]
		d, consumers, err := state.Consumers(ctx)
		pl.require(errors.Join(err, state.Messages(ctx, func(m *store.Message) error {
			r.Content = append(r.Content, m.Payload...)
			return nil
		})))
		for i, consumer := range consumers {
			if holdsIDs(d.Consumers[i]) {
				continue
			}
			for _, a := range consumer.Attributes {
				r.Content = append(r.Content, a.Value...)
			}
		}
	}
	return r
}

// Behind returns "" if the newest points are exactly the streams that the nodes lead, and else a difference.
func (pl *Repository) Behind(nodes []*Node) (difference string) {
	c := pl.catalog()
	led := map[string]bool{}
	if c == nil {
		c = new(backuprepo.Catalog)
	}
	for _, n := range nodes {
		if !n.Serving() {
			return n.name + " is not serving"
		}
		n.process.ledStreams(func(name string, st *engine.StreamAsset) {
			led[name] = true
			list := c.Streams[backuprepo.Key{Account: n.process.account.Name(), Name: name}]
			if len(list) == 0 || list[len(list)-1].Deleted || !copyOf(st, false).equal(pl.restore(pl.resolve(c, list[len(list)-1])[0])) {
				difference = fmt.Sprintf("the newest point of %s is not its state on %s", name, n.name)
			}
		})
	}
	for _, key := range c.Keys() {
		if list := c.Streams[key]; !led[key.Name] && len(list) > 0 && !list[len(list)-1].Deleted {
			difference = key.Name + " is gone, but not marked as deleted"
		}
	}
	return difference
}
