package metagroup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/joining"
)

// A server with an imported replica asks all imported members for their inventories on the stream. Package joining has the
// rules. An inventory may exceed a frame, so it is sent in chunks, and the receiver asks for each chunk.

// imported is the state of a server whose directory comes from a member of a nats-server cluster.
type imported struct {
	peer    string // the id of this server in that cluster
	placed  map[streamName]*storedir.Placed
	holders []string // the servers that had streams, ordered

	without    []string // of all members that were heard in this run, ordered
	present    string   // the imported members that are connected, and without
	complete   bool     // all members of an imported cluster have brought their streams, or were left out
	logged     string   // the last reason of a wait in the log
	queue      []*preexistingStream
	gatherings map[uint64]*preexistingStream // by number
	number     uint64
	sending    map[inventoryKey]*sentInventory
}

// status describes the part of a server in bringing streams into the cluster.
type joiningStatus struct {
	Reason   string `json:"reason,omitempty"` // what the cluster still waits for
	Offering bool   `json:"offering,omitempty"`
	// The rest is for an imported member.
	Imported bool   `json:"imported,omitempty"`
	Complete bool   `json:"complete,omitempty"`
	Without  string `json:"without,omitempty"` // peer ids, separated by spaces
	Term     uint64 `json:"term,omitempty"`
	Index    uint64 `json:"index,omitempty"`
}

// gathering collects the inventories on one stream.
type gathering struct {
	number      uint64 // 0 while it is in the queue
	deadline    time.Duration
	chunks      map[peers.ServerID][]byte // of the servers that have not finished
	inventories []*joining.Inventory
}

// inventoryChunk asks for the chunk of an inventory from an offset on, or answers with it.
type inventoryChunk struct {
	Number  uint64 `json:"number"`
	Account string `json:"account,omitempty"`
	Name    string `json:"name,omitempty"`
	Offset  int    `json:"offset,omitempty"`
	Data    []byte `json:"data,omitempty"`
	Last    bool   `json:"last,omitempty"`
}

type inventoryKey struct {
	to     peers.ServerID
	number uint64
}

type sentInventory struct {
	text     []byte
	deadline time.Duration
}

const (
	gatheringsMax     = 8 // under way at once
	chunkBytes        = 128 << 10
	inventoryBytesMax = 1 << 30
	// gatherRetry is the time after which a server asks again, unless the members change earlier.
	gatherRetry = 30 * time.Second
)

func (pre *preexistingState) startImported() {
	n := pre.node
	m := n.config.Imported
	if m == nil {
		return
	}
	pre.peer = api.Hash(n.env.ServerName)
	pre.complete = n.identity.Gathered
	pre.placed = map[streamName]*storedir.Placed{}
	pre.gatherings = map[uint64]*preexistingStream{}
	pre.sending = map[inventoryKey]*sentInventory{}
	for _, s := range m.Streams {
		pre.placed[streamName{s.Account, s.Name}] = s
		pre.holders = append(pre.holders, s.Servers...)
	}
	pre.holders = sortedSet(pre.holders)
	pre.without = sortedSet(m.Without)
	if !pre.complete && len(m.Servers) > 0 && !slices.Contains(m.Servers, pre.peer) {
		n.env.Log.Warnf("JetStream has the replicas of a nats-server that was not named %q. "+
			"The cluster uses them only under the former server_name", n.env.ServerName)
	}
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func (pre *preexistingState) status() joiningStatus {
	f := joiningStatus{Reason: pre.node.Joining(), Offering: pre.offering()}
	if m := pre.node.config.Imported; m != nil {
		f.Imported = true
		f.Complete = pre.complete
		f.Without = strings.Join(pre.without, " ")
		f.Term = m.Term
		f.Index = m.Index
	}
	return f
}

// importedMembers returns the connected members that have imported a folder, with this server.
func (pre *preexistingState) importedMembers() []peers.ServerID {
	n := pre.node
	return slices.DeleteFunc(sortedKeys(n.peers), func(id peers.ServerID) bool {
		return !n.peers[id].member() || !n.peers[id].status.Joining.Imported
	})
}

// awaitedServers returns the old servers whose streams the cluster may lack, and which are not there.
func (pre *preexistingState) awaitedServers() []string {
	if pre.node.config.Imported == nil || pre.complete {
		return nil
	}
	missing := slices.Clone(pre.holders)
	for _, b := range pre.all {
		if !b.gone && !b.kept {
			missing = append(missing, b.missing...)
		}
	}
	there := slices.Clone(pre.without)
	for _, id := range pre.importedMembers() {
		there = append(there, api.Hash(pre.node.peers[id].statement.Name))
	}
	return slices.DeleteFunc(sortedSet(missing), func(peer string) bool { return slices.Contains(there, peer) })
}

func (pre *preexistingState) reconcileImported(now time.Duration) {
	if pre.node.config.Imported == nil {
		return
	}
	members := pre.importedMembers()
	offering := pre.offering()
	complete := false
	for _, id := range members {
		f := pre.node.peers[id].status.Joining
		pre.without = sortedSet(append(pre.without, strings.Fields(f.Without)...))
		offering, complete = offering || f.Offering, complete || f.Complete
	}
	if present := fmt.Sprint(members, pre.without); present != pre.present {
		pre.present = present
		for _, b := range pre.all {
			pre.endGathering(b)
			b.due = now
		}
	}
	for _, number := range sortedKeys(pre.gatherings) {
		if b := pre.gatherings[number]; b.gathering.deadline <= now {
			pre.endGathering(b)
			b.due = now
		}
	}
	maps.DeleteFunc(pre.sending, func(_ inventoryKey, r *sentInventory) bool { return r.deadline <= now })
	if !pre.complete && (complete || (!offering && len(pre.awaitedServers()) == 0)) {
		pre.completeImport(members, complete)
	}
}

// completeImport runs when all servers have brought their streams. late means that the cluster has done so without this server.
func (pre *preexistingState) completeImport(members []peers.ServerID, late bool) {
	n := pre.node
	m := n.config.Imported
	pre.complete = true
	n.store(func(id *bootstrap.Identity) { id.Gathered = true }, func(bootstrap.Identity, error) {}) // another server tells it again
	if (late && slices.Contains(pre.without, pre.peer)) || slices.ContainsFunc(members, func(id peers.ServerID) bool {
		f := n.peers[id].status.Joining
		return cmp.Or(cmp.Compare(f.Term, m.Term), cmp.Compare(f.Index, m.Index)) > 0
	}) {
		return // another server knows better which streams there were
	}
	n.syncs.await(func(ok bool) {
		for _, s := range m.Streams {
			if ok && !s.Converted && n.view.Stream(s.Account, []byte(s.Name)) == nil {
				n.env.Log.Warnf("JetStream cluster lacks the stream '%s > %s', which nats-server had on the peers %q", s.Account, s.Name, s.Servers)
			}
		}
	})
}

// gather queues the questions about an imported replica.
func (pre *preexistingState) gather(b *preexistingStream, now time.Duration) {
	b.due = now + gatherRetry
	if b.gathering == nil {
		b.gathering = new(gathering)
		pre.queue = append(pre.queue, b)
	}
}

func (pre *preexistingState) endGathering(b *preexistingStream) {
	if g := b.gathering; g != nil {
		delete(pre.gatherings, g.number)
		b.gathering = nil
	}
}

func (pre *preexistingState) pumpGatherings() {
	n := pre.node
	for len(pre.queue) > 0 && len(pre.gatherings) < gatheringsMax {
		b := pre.queue[0]
		pre.queue = pre.queue[1:]
		g := b.gathering
		if g == nil || g.number != 0 {
			continue
		}
		pre.number++
		g.number = n.identity.Start<<32 + pre.number
		g.deadline = n.config.Clock() + answerTime
		g.chunks = map[peers.ServerID][]byte{}
		pre.gatherings[g.number] = b
		for _, id := range pre.importedMembers() {
			g.chunks[id] = nil
			n.send(id, &message{AskInventory: &inventoryChunk{Number: g.number, Account: b.account, Name: b.name}})
		}
	}
}

// hearAskInventory sends a chunk of this server's inventory.
func (pre *preexistingState) hearAskInventory(from peers.ServerID, q *inventoryChunk) {
	m := pre.node.config.Imported
	key := inventoryKey{from, q.Number}
	if m == nil {
		return
	}
	if q.Offset != 0 {
		if r := pre.sending[key]; r != nil && q.Offset > 0 && q.Offset < len(r.text) {
			pre.sendChunk(key, r.text, q.Offset)
		}
		return
	}
	name := streamName{q.Account, q.Name}
	r := &joining.Inventory{Server: pre.peer, Term: m.Term, Index: m.Index, Joined: m.Joined, Servers: m.Servers, AcceptLoss: m.AcceptLoss,
		Stream: pre.placed[name]}
	send := func(consumers []joining.Consumer) {
		r.Consumers = consumers
		if text, err := json.Marshal(r); err == nil { // everything in it comes from JSON
			pre.sendChunk(key, text, 0)
		}
	}
	i := slices.IndexFunc(pre.byName[name], func(b *preexistingStream) bool { return !b.gone && b.placed != nil })
	switch {
	case r.Stream == nil || r.Stream.Copy == nil:
	case i < 0:
		r.Taken = true
	case pre.byName[name][i].stored.Offline != "":
		r.Broken = true
	default:
		stored := pre.byName[name][i].stored
		r.Config = &stored.Entry.Config
		pre.node.config.PreexistingStreams.ReadConsumers(stored, send)
		return
	}
	send(nil)
}

func (pre *preexistingState) sendChunk(key inventoryKey, text []byte, offset int) {
	end := min(offset+chunkBytes, len(text))
	delete(pre.sending, key)
	if end < len(text) {
		pre.sending[key] = &sentInventory{text, pre.node.config.Clock() + answerTime}
	}
	pre.node.send(key.to,
		&message{Inventory: &inventoryChunk{Number: key.number, Offset: offset, Data: text[offset:end], Last: end == len(text)}})
}

// hearInventory takes a chunk of an inventory. A gathering that fails ends at its deadline.
func (pre *preexistingState) hearInventory(from peers.ServerID, chunk *inventoryChunk) {
	n := pre.node
	b := pre.gatherings[chunk.Number]
	if b == nil {
		return
	}
	g := b.gathering
	text, awaited := g.chunks[from]
	if !awaited || chunk.Offset != len(text) || len(text) > inventoryBytesMax {
		return
	}
	g.chunks[from] = append(text, chunk.Data...)
	g.deadline = n.config.Clock() + answerTime
	if !chunk.Last {
		n.send(from, &message{AskInventory: &inventoryChunk{Number: chunk.Number, Offset: len(g.chunks[from])}})
		return
	}
	r := new(joining.Inventory)
	if err := json.Unmarshal(g.chunks[from], r); err != nil {
		n.config.Network.Disconnect(from, fmt.Errorf("report on an imported stream: %w", err))
		return
	}
	delete(g.chunks, from)
	g.inventories = append(g.inventories, r)
	if len(g.chunks) == 0 {
		pre.endGathering(b)
		pre.decide(b, g.inventories)
		pre.pumpGatherings()
	}
}

func (pre *preexistingState) decide(b *preexistingStream, inventories []*joining.Inventory) {
	i := slices.IndexFunc(inventories, func(r *joining.Inventory) bool { return r.Server == pre.peer && r.Stream != nil })
	if i < 0 || b.gone {
		return
	}
	v := joining.Decide(inventories[i], inventories, pre.without)
	b.missing = v.Missing
	b.yields = v.Outcome == joining.Yield
	switch v.Outcome {
	case joining.Wait:
		pre.wait(b, v.Missing)
	case joining.Ask:
		pre.ask(b, v.Reason)
	case joining.Yield:
		b.reason = fmt.Sprintf("the nats-server peer %q has a better replica", v.Best)
		b.missing = []string{v.Best}
	case joining.Stray:
		pre.keep(b, "nats-server had moved it to other servers, which have no replica of it")
	case joining.Deleted:
		b.busy = true
		pre.node.syncs.await(func(ok bool) { // another server may have offered it a moment ago
			s := pre.node.view.Stream(b.account, []byte(b.name))
			b.busy = false
			if !ok {
				b.due = 0
			} else if s == nil || !b.is(s) {
				pre.keep(b, "it was deleted while this server was away")
			}
		})
	case joining.Offer:
		pre.offerBest(b, &v)
	}
}

// wait reports that a stream needs further servers. The log has a line for each set of them, not for each stream.
func (pre *preexistingState) wait(b *preexistingStream, missing []string) {
	b.reason = fmt.Sprintf("it waits for the replicas of the nats-server peers %q", missing)
	if b.reason != pre.logged {
		pre.logged = b.reason
		pre.node.env.Log.Noticef("JetStream waits for the imported streams of the nats-server peers %q. If such a server will never start, "+
			"run `peregrine store import -c FILE --without NAME` here, and restart this server (docs/migrating.md)", missing)
	}
}

// ask reports that the operator has to choose between the replicas of a stream.
func (pre *preexistingState) ask(b *preexistingStream, reason string) {
	if b.reason == reason {
		return
	}
	b.reason = reason
	pre.node.env.Log.Errorf("JetStream stream '%s > %s' is not served, because %s. On one member, stop the server, run "+
		"`peregrine store import -c FILE --without PEER` to ignore the outdated replica, or --accept-loss to follow the majority, "+
		"and start it again (docs/migrating.md#replicas-that-disagree)", b.account, b.name, reason)
}

// offerBest stores the merged consumers, and then offers the stream.
func (pre *preexistingState) offerBest(b *preexistingStream, v *joining.Verdict) {
	n := pre.node
	b.busy = true
	b.reason = ""
	n.config.PreexistingStreams.SetConsumers(b.stored, v.Consumers, func(err error) {
		b.busy = false
		if err != nil {
			n.env.Log.Errorf("JetStream cannot store the consumers of stream '%s > %s': %v", b.account, b.name, err)
			return
		}
		if len(v.Skipped) > 0 {
			n.env.Log.Warnf(
				"JetStream stream '%s > %s' goes on at sequence %d without the replicas of the nats-server peers %q, which may have had later messages",
				b.account, b.name, b.placed.Copy.Progress, v.Skipped)
		}
		if len(v.Ignored) > 0 {
			n.env.Log.Warnf("JetStream stream '%s > %s' goes on without the disagreeing replicas of the nats-server peers %q", b.account,
				b.name, v.Ignored)
		}
		if len(v.Unplaced) > 0 {
			n.env.Log.Warnf("JetStream has no position of the consumers %.100q of stream '%s > %s', so they begin again", v.Unplaced,
				b.account, b.name)
		}
		b.offered = v.Config
		b.skipped = v.Skipped
		pre.sendOffer(b, n.config.Clock())
	})
}
