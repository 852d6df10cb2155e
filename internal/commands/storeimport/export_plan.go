package storeimport

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/idlist"
	"peregrine/internal/formats/natsstore"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// metaGroup is the id of the meta group in the entry of its stream.
const metaGroup = 1

// assigned has the members of a record of the meta state that an export needs, see jetstream/internal/state/assignment.
type assigned struct {
	ID      uint64
	Account string
	Config  struct {
		Name    string
		Storage string
	}
}

// metaState is the member's last knowledge of the streams of its cluster.
type metaState struct {
	streams map[string]assigned // by title
	deleted map[uint64]bool
}

// readMetaState reads what it can. The result only orders copies, and names the streams that the export lacks.
func readMetaState(messages *store.Messages, into *metaState) {
	var m store.Message
	for from := store.Seq(1); messages.LoadNext(store.Filter{}, from, &m) == nil; from = m.Seq + 1 {
		var a assigned
		switch {
		case len(m.Payload) == 0 || json.Unmarshal(m.Payload[1:], &a) != nil:
		case bytes.HasPrefix(m.Subject, []byte("stream.")):
			into.streams[a.Account+" > "+a.Config.Name] = a
		case bytes.HasPrefix(m.Subject, []byte("deleted.")):
			into.deleted[a.ID] = true
		}
	}
}

// localCopy is a stream in the directory of a member. A member may have several copies of one stream.
type localCopy struct {
	asset   *engine.StreamAsset
	entry   streamEntry
	config  *api.StreamConfig
	offline string
	stopped error // of its group
	last    store.Seq
}

func (l *localCopy) title() string { return l.entry.Account + " > " + l.config.Name }

// readCopy describes a stream of the engine.
func readCopy(asset *engine.StreamAsset) (l *localCopy, err error) {
	l = &localCopy{asset: asset}
	if err = decodeEntry(asset.Meta(), &l.entry); err != nil {
		return nil, err
	}
	if l.entry.Config, err = withoutReplicas(l.entry.Config, "1"); err != nil {
		return nil, err
	}
	if g := asset.Group(); g != nil {
		l.stopped = g.Err()
	}
	_, l.last = asset.Messages.Bounds()
	l.config, l.offline, err = api.ReadStored[api.StreamConfig](l.entry.Config)
	return l, err
}

func decodeEntry(b []byte, entry any) error {
	if len(b) == 0 || b[0] != catalog.Version {
		return errors.New("a later version has written it")
	}
	return json.Unmarshal(b[1:], entry)
}

// withoutReplicas returns a configuration for a single server. Members that this version does not know are kept.
func withoutReplicas(config json.RawMessage, replicas string) (json.RawMessage, error) {
	members := map[string]json.RawMessage{}
	if err := json.Unmarshal(config, &members); err != nil || members == nil {
		return config, err
	}
	delete(members, "placement")
	members["num_replicas"] = json.RawMessage(replicas)
	return json.Marshal(members)
}

// planReplicas chooses one copy of each stream, and reports the streams that the export lacks.
func (c *conversion) planReplicas(e *engine.Engine, report *engine.Report, quarantine bool) {
	meta := &metaState{map[string]assigned{}, map[uint64]bool{}}
	copies := map[string][]*localCopy{}
	e.Shards()[0].Streams(func(asset *engine.StreamAsset) {
		revived := slices.Contains(report.Revived, asset.ID())
		switch l, err := readCopy(asset); {
		case err == nil && l.entry.ID == metaGroup:
			if revived {
				return
			}
			if g := asset.Group(); g != nil && g.Err() != nil {
				c.note(folderOf(asset.ID()), "the meta state is damaged, so the export may lack streams that are not named here: %v", g.Err())
			}
			readMetaState(asset.Messages, meta)
		case revived != quarantine:
		case err != nil:
			c.loss(folderOf(asset.ID()), "the configuration of the stream cannot be used: %v", err)
		case l.config.Storage == api.StorageMemory || l.entry.ID&catalog.Companion != 0 || l.entry.Restoring:
		case l.entry.ID != 0 && l.entry.Revision == 0 && l.stopped == nil: // a new replica that has no data yet
		case l.entry.ID != 0 && l.entry.Revision == 0:
			c.loss(l.title(), "the replica in %s cannot be read: %v", folderOf(asset.ID()), l.stopped)
		default:
			copies[l.title()] = append(copies[l.title()], l)
		}
	})
	for _, id := range slices.Sorted(maps.Keys(report.Broken)) {
		entry, stream := e.Meta(id)
		if inQuarantine := entry == nil || slices.Contains(report.Revived, cmp.Or(stream, id)); inQuarantine == quarantine {
			c.loss(folderOf(cmp.Or(stream, id)), "%v", report.Broken[id])
		}
	}
	for _, title := range slices.Sorted(maps.Keys(copies)) {
		if l := c.chooseCopy(copies[title], meta, quarantine); l != nil {
			c.planCopy(l, report, quarantine)
		}
	}
	for _, title := range slices.Sorted(maps.Keys(meta.streams)) {
		switch {
		case quarantine || copies[title] != nil:
		case meta.streams[title].Config.Storage == "memory":
			c.note(title, "not included, because the stream is in memory")
		default:
			c.note(title, "not included, because this server has no copy of the stream")
		}
	}
}

func folderOf(id engine.ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// chooseCopy prefers the stream that the cluster has under a name, then a replica that works, and then the newest message.
func (c *conversion) chooseCopy(copies []*localCopy, meta *metaState, quarantine bool) *localCopy {
	title := copies[0].title()
	id := meta.streams[title].ID
	rank := func(l *localCopy) int {
		return slices.Index([]bool{l.entry.ID == id && l.stopped == nil, l.entry.ID == id, l.stopped == nil, true}, true)
	}
	slices.SortFunc(copies, func(a, b *localCopy) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.last, a.last), cmp.Compare(b.asset.ID(), a.asset.ID()))
	})
	for _, other := range copies[1:] {
		c.note(title, "another copy up to sequence %d is not included; its folder is %s", other.last, folderOf(other.asset.ID()))
	}
	switch best := copies[0]; {
	case quarantine:
	case meta.deleted[best.entry.ID]:
		c.note(title, "not included, because the stream is deleted")
		return nil
	case len(meta.streams) > 0 && (id == 0 || best.entry.ID != id):
		c.note(title, "included, although the cluster did not serve this copy")
	}
	return copies[0]
}

func (c *conversion) planCopy(l *localCopy, report *engine.Report, quarantine bool) {
	messages := l.asset.Messages
	title := l.title()
	p := &plan{Stream: new(natsstore.Stream), opened: true, config: l.config, offline: l.offline != ""}
	p.Account = l.entry.Account
	p.Name = l.config.Name
	p.Dir = title
	p.Last = uint64(l.last)
	p.Indexed = uint64(l.last)
	held, size := messages.Held()
	p.Msgs = held
	p.Bytes = size
	p.DiskBytes = int64(size)
	if state, err := messages.State(); err == nil {
		p.LastTime = state.LastTime
	}
	p.entry, _ = catalog.Encode(streamEntry{Account: l.entry.Account, Created: l.entry.Created, Config: l.entry.Config}) // it was JSON
	p.produce = func(ctx context.Context, visit func(*store.Message) error) error {
		return c.readMessages(p, messages, visit, c.progress(ctx, "reading", p))
	}
	if r := report.Stores[l.asset.ID()]; r != nil {
		for _, lost := range r.Lost {
			c.loss(title, "the messages %d to %d are damaged", lost.First, lost.Last)
		}
	}
	if slices.Contains(report.Lacking, l.asset.ID()) {
		c.loss(title, "the commit log is damaged, so the stream may lack its newest changes")
	} else if l.stopped != nil && !quarantine {
		c.loss(title, "this replica has stopped, so it may lack later changes: %v", l.stopped)
	}
	l.asset.Consumers(func(x *engine.ConsumerAsset) {
		plan := &consumerPlan{state: x.State.Whole()}
		err := decodeEntry(x.Meta(), &plan.entry)
		if err == nil {
			plan.entry.Config, err = withoutReplicas(plan.entry.Config, "0")
		}
		if err != nil {
			c.loss(title, "the configuration of a consumer cannot be used: %v", err)
			return
		}
		p.consumers = append(p.consumers, plan)
	})
	if lists := removedIDs(l.asset); len(lists) > 0 {
		entry := idlist.Entry[json.RawMessage]()
		entry.Config = json.RawMessage("{}")
		p.consumers = append(p.consumers, &consumerPlan{entry: entry, state: idlist.State(lists)})
	}
	c.plans = append(c.plans, p)
}

// removedIDs returns the ids that a replicated stream has kept for its removed messages, and the losses of any stream.
func removedIDs(asset *engine.StreamAsset) [][]byte {
	var removed idlist.Newest
	if g := asset.Group(); g != nil && g.Err() == nil {
		g.KeptIDs(func(id []byte, seq store.Seq, at int64) {
			if idlist.IsUnmarkedCopy(id) || asset.Messages.Missing(seq) {
				removed.Add(idlist.ID{Seq: seq, Time: at, ID: id})
			}
		})
	}
	removed.AddLosses(asset.Messages.Losses())
	return removed.Lists
}

// readMessages calls visit for the messages that can be read, and reports the others in ranges.
func (c *conversion) readMessages(p *plan, messages *store.Messages, visit func(*store.Message) error, progress func(int64) error) error {
	var m store.Message
	var lostFrom store.Seq
	endLoss := func(next store.Seq) {
		if lostFrom != 0 {
			c.loss(p.Dir, "the messages %d to %d cannot be read", lostFrom, next-1)
		}
		lostFrom = 0
	}
	defer messages.Trim(0)
	seq, last := messages.Bounds()
	for read := 0; seq <= last; seq++ {
		next, err := messages.Next(store.Filter{}, seq)
		if errors.Is(err, store.ErrNotFound) || (err == nil && next == 0) {
			break
		}
		if err == nil {
			seq = next
			err = messages.Load(seq, &m)
		}
		if err != nil {
			lostFrom = cmp.Or(lostFrom, seq)
			continue
		}
		endLoss(seq)
		err = visit(&m)
		if read += size(&m) + recordOverhead; read >= writeBytes && err == nil {
			messages.Trim(0)
			read, err = 0, progress(int64(read))
		}
		if err != nil {
			return err
		}
	}
	endLoss(seq)
	return nil
}
