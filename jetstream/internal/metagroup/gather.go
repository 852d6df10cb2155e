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
	"peregrine/jetstream/internal/bootstrap"
	"peregrine/jetstream/internal/joining"
)

// A server with an imported replica asks all imported members for their reports on the stream. Package joining has the
// rules. A report may exceed a frame, so it is sent in parts, and the receiver asks for each part.

// imported is the state of a server whose directory comes from a member of a nats-server cluster.
type imported struct {
	peer    string // the id of this server in that cluster
	placed  map[streamName]*storedir.Placed
	holders []string // the servers that had streams, ordered

	without    []string // of all members that were heard in this run, ordered
	present    string   // the imported members that are connected, and without
	complete   bool     // see bootstrap.Identity.Gathered
	logged     string   // the last reason of a wait in the log
	queue      []*preexistingStream
	gatherings map[uint64]*preexistingStream // by number
	number     uint64
	sending    map[reportKey]*sentReport
}

// joiningStatus describes the part of a server in bringing streams into the cluster.
type joiningStatus struct {
	Reason   string `json:"reason,omitempty"` // see Node.Joining
	Offering bool   `json:"offering,omitempty"`
	// The rest is for an imported member.
	Imported bool   `json:"imported,omitempty"`
	Complete bool   `json:"complete,omitempty"`
	Without  string `json:"without,omitempty"` // peer ids, separated by spaces
	Term     uint64 `json:"term,omitempty"`
	Index    uint64 `json:"index,omitempty"`
}

// gathering collects the reports on one stream.
type gathering struct {
	number   uint64 // 0 while it is in the queue
	deadline time.Duration
	parts    map[peers.ServerID][]byte // of the servers that have not finished
	reports  []*joining.Report
}

// reportPart asks for the part of a report from an offset on, or answers with it.
type reportPart struct {
	Number  uint64 `json:"number"`
	Account string `json:"account,omitempty"`
	Name    string `json:"name,omitempty"`
	Offset  int    `json:"offset,omitempty"`
	Data    []byte `json:"data,omitempty"`
	Last    bool   `json:"last,omitempty"`
}

type reportKey struct {
	to     peers.ServerID
	number uint64
}

type sentReport struct {
	text     []byte
	deadline time.Duration
}

const (
	gatheringsMax = 8 // under way at once
	partBytes     = 128 << 10
	reportBytes   = 1 << 30
	// gatherRetry is the time after which a server asks again, unless the members change earlier.
	gatherRetry = 30 * time.Second
)

func (n *Node) startImported() {
	m, own := n.config.Imported, &n.preexisting
	if m == nil {
		return
	}
	own.peer, own.complete = api.Hash(n.env.ServerName), n.identity.Gathered
	own.placed, own.gatherings, own.sending = map[streamName]*storedir.Placed{}, map[uint64]*preexistingStream{}, map[reportKey]*sentReport{}
	for _, s := range m.Streams {
		own.placed[streamName{s.Account, s.Name}] = s
		own.holders = append(own.holders, s.Servers...)
	}
	own.holders, own.without = sortedSet(own.holders), sortedSet(m.Without)
	if !own.complete && len(m.Servers) > 0 && !slices.Contains(m.Servers, own.peer) {
		n.env.Log.Warnf("JetStream has the replicas of a nats-server that was not named %q. The cluster uses them only under the former server_name", n.env.ServerName)
	}
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func (n *Node) joiningStatus() joiningStatus {
	f := joiningStatus{Reason: n.Joining(), Offering: n.offering()}
	if m := n.config.Imported; m != nil {
		f.Imported, f.Complete, f.Without, f.Term, f.Index = true, n.preexisting.complete, strings.Join(n.preexisting.without, " "), m.Term, m.Index
	}
	return f
}

// importedMembers returns the connected members that have imported a folder, with this server.
func (n *Node) importedMembers() []peers.ServerID {
	return slices.DeleteFunc(sortedKeys(n.peers), func(id peers.ServerID) bool { return !n.peers[id].member() || !n.peers[id].status.Joining.Imported })
}

// awaitedServers returns the old servers whose streams the cluster may lack, and which are not there.
func (n *Node) awaitedServers() []string {
	own := &n.preexisting
	if n.config.Imported == nil || own.complete {
		return nil
	}
	missing := slices.Clone(own.holders)
	for _, b := range own.all {
		if !b.gone && !b.kept {
			missing = append(missing, b.missing...)
		}
	}
	there := slices.Clone(own.without)
	for _, id := range n.importedMembers() {
		there = append(there, api.Hash(n.peers[id].statement.Name))
	}
	return slices.DeleteFunc(sortedSet(missing), func(peer string) bool { return slices.Contains(there, peer) })
}

func (n *Node) reconcileImported(now time.Duration) {
	own := &n.preexisting
	if n.config.Imported == nil {
		return
	}
	members, offering, complete := n.importedMembers(), n.offering(), false
	for _, id := range members {
		f := n.peers[id].status.Joining
		own.without = sortedSet(append(own.without, strings.Fields(f.Without)...))
		offering, complete = offering || f.Offering, complete || f.Complete
	}
	if present := fmt.Sprint(members, own.without); present != own.present {
		own.present = present
		for _, b := range own.all {
			n.endGathering(b)
			b.due = now
		}
	}
	for _, number := range sortedKeys(own.gatherings) {
		if b := own.gatherings[number]; b.gathering.deadline <= now {
			n.endGathering(b)
			b.due = now
		}
	}
	maps.DeleteFunc(own.sending, func(_ reportKey, r *sentReport) bool { return r.deadline <= now })
	if !own.complete && (complete || !offering && len(n.awaitedServers()) == 0) {
		n.completeImport(members, complete)
	}
}

// completeImport runs when all servers have brought their streams. late means that the cluster has done so without this server.
func (n *Node) completeImport(members []peers.ServerID, late bool) {
	m := n.config.Imported
	n.preexisting.complete = true
	n.store(func(id *bootstrap.Identity) { id.Gathered = true }, func(bootstrap.Identity, error) {}) // another server tells it again
	if late && slices.Contains(n.preexisting.without, n.preexisting.peer) || slices.ContainsFunc(members, func(id peers.ServerID) bool {
		f := n.peers[id].status.Joining
		return cmp.Or(cmp.Compare(f.Term, m.Term), cmp.Compare(f.Index, m.Index)) > 0
	}) {
		return // another server knows better which streams there were
	}
	n.sync(func(ok bool) {
		for _, s := range m.Streams {
			if ok && !s.Converted && n.view.Stream(s.Account, []byte(s.Name)) == nil {
				n.env.Log.Warnf("JetStream cluster lacks the stream '%s > %s', which nats-server had on the peers %q", s.Account, s.Name, s.Servers)
			}
		}
	})
}

// gather queues the questions about an imported replica.
func (n *Node) gather(b *preexistingStream, now time.Duration) {
	b.due = now + gatherRetry
	if b.gathering == nil {
		b.gathering = new(gathering)
		n.preexisting.queue = append(n.preexisting.queue, b)
	}
}

func (n *Node) endGathering(b *preexistingStream) {
	if g := b.gathering; g != nil {
		delete(n.preexisting.gatherings, g.number)
		b.gathering = nil
	}
}

func (n *Node) pumpGatherings() {
	own := &n.preexisting
	for len(own.queue) > 0 && len(own.gatherings) < gatheringsMax {
		b := own.queue[0]
		own.queue = own.queue[1:]
		g := b.gathering
		if g == nil || g.number != 0 {
			continue
		}
		own.number++
		g.number, g.deadline, g.parts = n.identity.Start<<32+own.number, n.config.Clock()+answerTime, map[peers.ServerID][]byte{}
		own.gatherings[g.number] = b
		for _, id := range n.importedMembers() {
			g.parts[id] = nil
			n.send(id, &message{AskReport: &reportPart{Number: g.number, Account: b.account, Name: b.name}})
		}
	}
}

// hearAskReport sends a part of this server's report.
func (n *Node) hearAskReport(from peers.ServerID, q *reportPart) {
	m, own, key := n.config.Imported, &n.preexisting, reportKey{from, q.Number}
	if m == nil {
		return
	}
	if q.Offset != 0 {
		if r := own.sending[key]; r != nil && q.Offset > 0 && q.Offset < len(r.text) {
			n.sendReportPart(key, r.text, q.Offset)
		}
		return
	}
	name := streamName{q.Account, q.Name}
	r := &joining.Report{Server: own.peer, Term: m.Term, Index: m.Index, Servers: m.Servers, Stream: own.placed[name]}
	send := func(consumers []joining.Consumer) {
		r.Consumers = consumers
		if text, err := json.Marshal(r); err == nil { // everything in it comes from JSON
			n.sendReportPart(key, text, 0)
		}
	}
	i := slices.IndexFunc(own.byName[name], func(b *preexistingStream) bool { return !b.gone && b.placed != nil })
	switch {
	case r.Stream == nil || r.Stream.Copy == nil:
	case i < 0:
		r.Taken = true
	case own.byName[name][i].stored.Offline != "":
		r.Broken = true
	default:
		stored := own.byName[name][i].stored
		r.Config = &stored.Entry.Config
		n.config.PreexistingStreams.ReadConsumers(stored, send)
		return
	}
	send(nil)
}

func (n *Node) sendReportPart(key reportKey, text []byte, offset int) {
	end := min(offset+partBytes, len(text))
	delete(n.preexisting.sending, key)
	if end < len(text) {
		n.preexisting.sending[key] = &sentReport{text, n.config.Clock() + answerTime}
	}
	n.send(key.to, &message{Report: &reportPart{Number: key.number, Offset: offset, Data: text[offset:end], Last: end == len(text)}})
}

// hearReport takes a part of a report. A gathering that fails ends at its deadline.
func (n *Node) hearReport(from peers.ServerID, part *reportPart) {
	b := n.preexisting.gatherings[part.Number]
	if b == nil {
		return
	}
	g := b.gathering
	text, awaited := g.parts[from]
	if !awaited || part.Offset != len(text) || len(text) > reportBytes {
		return
	}
	g.parts[from], g.deadline = append(text, part.Data...), n.config.Clock()+answerTime
	if !part.Last {
		n.send(from, &message{AskReport: &reportPart{Number: part.Number, Offset: len(g.parts[from])}})
		return
	}
	r := new(joining.Report)
	if err := json.Unmarshal(g.parts[from], r); err != nil {
		n.config.Network.Disconnect(from, fmt.Errorf("report on an imported stream: %w", err))
		return
	}
	delete(g.parts, from)
	g.reports = append(g.reports, r)
	if len(g.parts) == 0 {
		n.endGathering(b)
		n.decide(b, g.reports)
		n.pumpGatherings()
	}
}

func (n *Node) decide(b *preexistingStream, reports []*joining.Report) {
	i := slices.IndexFunc(reports, func(r *joining.Report) bool { return r.Server == n.preexisting.peer && r.Stream != nil })
	if i < 0 || b.gone {
		return
	}
	v := joining.Decide(reports[i], reports, n.preexisting.without)
	b.missing, b.yields = v.Missing, v.Outcome == joining.Yield
	switch v.Outcome {
	case joining.Wait:
		n.wait(b, v.Missing)
	case joining.Yield:
		b.reason, b.missing = fmt.Sprintf("the nats-server peer %q has a better replica", v.Best), []string{v.Best}
	case joining.Stray:
		n.keep(b, "nats-server had moved it to other servers, which have no replica of it")
	case joining.Deleted:
		b.busy = true
		n.sync(func(ok bool) { // another server may have offered it a moment ago
			s := n.view.Stream(b.account, []byte(b.name))
			b.busy = false
			if !ok {
				b.due = 0
			} else if s == nil || !b.is(s) {
				n.keep(b, "it was deleted while this server was away")
			}
		})
	case joining.Offer:
		n.offerBest(b, &v)
	}
}

// wait reports that a stream needs further servers. The log has a line for each set of them, not for each stream.
func (n *Node) wait(b *preexistingStream, missing []string) {
	b.reason = fmt.Sprintf("it waits for the replicas of the nats-server peers %q", missing)
	if b.reason != n.preexisting.logged {
		n.preexisting.logged = b.reason
		n.env.Log.Noticef("JetStream waits for the imported streams of the nats-server peers %q. If such a server will never start, "+
			"run `peregrine store import -c FILE --without NAME` here, and restart this server (docs/migrating.md)", missing)
	}
}

// offerBest stores the merged consumers, and then offers the stream.
func (n *Node) offerBest(b *preexistingStream, v *joining.Verdict) {
	b.busy, b.reason = true, ""
	n.config.PreexistingStreams.SetConsumers(b.stored, v.Consumers, func(err error) {
		b.busy = false
		if err != nil {
			n.env.Log.Errorf("JetStream cannot store the consumers of stream '%s > %s': %v", b.account, b.name, err)
			return
		}
		if len(v.Skipped) > 0 {
			n.env.Log.Warnf("JetStream stream '%s > %s' goes on at sequence %d without the replicas of the nats-server peers %q, which may have had later messages",
				b.account, b.name, b.placed.Copy.Progress, v.Skipped)
		}
		if len(v.Unplaced) > 0 {
			n.env.Log.Warnf("JetStream has no position of the consumers %.100q of stream '%s > %s', so they begin again", v.Unplaced, b.account, b.name)
		}
		b.offered, b.skipped = v.Config, v.Skipped
		n.sendOffer(b, n.config.Clock())
	})
}
