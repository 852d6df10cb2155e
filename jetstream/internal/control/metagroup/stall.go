package metagroup

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// A server without a meta leader finds out what it waits for, and tells the log, the health check and the other members. If all
// servers are up and still no leader can come, the servers act:
//
//	no server has any state                     they leave the cluster, and bootstrap a new one
//	a minority has it, with no stream in files  they rescue the meta group, because the lost directories held no known message
//	a minority has it, with streams in files    they wait for an operator, because the lost directories may have newer
//	                                            messages, and may only be the wrong volumes

// stall is the part of the status that a server has only without a meta leader.
type stall struct {
	// Text says what the cluster waits for. Only a server with meta state sets it.
	Text string `json:"text,omitempty"`
	// Consent has the living replicas, if the sender agrees to a rescue with them and without an operator.
	Consent string `json:"consent,omitempty"`
}

// stallState finds out why there is no meta leader.
type stallState struct {
	node *Node

	stall
	ticks  int // without a meta leader; a pause of the process does not count
	futile int // ticks in a row in which all servers were up, and no leader could come
	line   repeatedLine
}

const (
	// quietTicks keeps a usual election out of the log.
	quietTicks = int(3 * time.Second / tickInterval)
	// stallBytesMax bounds stall.Text.
	stallBytesMax = 1024

	rescueCommand = "run `nats server cluster rescue` as a user of the system account, or send {\"quorum_needed\":1} to $JS.API.META.RESCUE"
)

// tick runs in each tick.
func (st *stallState) tick(now time.Duration) {
	n := st.node
	if n.identity.Cluster == 0 { // the bootstrapper writes to the log
		text := n.bootstrapper.Waiting()
		if text != "" {
			text = "this server " + text
		}
		publish(&n.waiting, text)
		return
	}
	if n.view.Meta().Leader != 0 || n.replica == replicaUnknown || n.leaving() {
		*st = stallState{node: n}
		publish(&n.waiting, "")
		return
	}
	if reason := n.view.Stuck(); reason != "" { // it is in the log already
		*st = stallState{node: n}
		publish(&n.waiting, reason)
		return
	}
	attendance, changed := n.bootstrapper.Attendance()
	if changed {
		n.shareStatement()
	}
	var text string
	var futile bool
	blank := len(n.members.Voters) == 0 && len(n.local.streams) == 0
	st.stall = (stall{})
	if len(n.members.Voters) > 0 {
		text, futile = st.countVoters(attendance.Complete).diagnose(st.hasFiles)
		st.Text = text[:min(len(text), stallBytesMax)]
	} else {
		text = st.missingState(attendance.Text)
		futile = blank && attendance.Complete && attendance.Blank
	}
	st.futile++
	if !futile {
		st.futile = 0
	}
	waits := st.futile <= int(attendance.Timeout/tickInterval)
	if blank && !waits {
		n.leave("begins again, because all servers are up and none of them has any state")
		return
	}
	if blank || !waits {
		st.Consent = fmt.Sprint(n.livingReplicas())
		st.resume()
	}
	if st.ticks++; st.ticks >= quietTicks && st.line.due(text, now) {
		n.env.Log.Warnf("JetStream has no meta leader: %s (see docs/operations.md#no-meta-leader)", text)
	}
	publish(&n.waiting, text)
}

// hasFiles reports whether the cluster may have a stream in files. After a start, the view may lack the newest streams.
func (st *stallState) hasFiles() bool {
	n := st.node
	for id := range n.local.streams {
		if n.view.ByID(id) == nil {
			return true
		}
	}
	return slices.ContainsFunc(n.view.All(), func(s *assignment.Stream) bool { return s.Config.Storage != api.StorageMemory })
}

// missingState says what a server without meta state waits for.
func (st *stallState) missingState(attendance string) string {
	n := st.node
	for _, id := range sortedKeys(n.peers) {
		if p := n.peers[id]; id != n.self && p.member() && p.status.Stall.Text != "" {
			return p.status.Stall.Text[:min(len(p.status.Stall.Text), stallBytesMax)]
		}
	}
	text := "this server lacks the meta state, and waits for a server that has it; " + attendance + ". Start all servers. "
	if len(n.local.streams) > 0 {
		return text + "If none of them has the meta state, save the streams with `peregrine store export`"
	}
	return text +
		"If none of them has any state, they begin again. If some are gone for good, stop the others, and then start them with empty directories"
}

// voterNames has the names of the voters of the meta group.
type voterNames struct {
	up   []string // they have their state
	down []string
	lost []string // their servers are back without their state
	// absent has all servers that are down, also those without a vote.
	absent []string
}

// countVoters sorts the voters. During a joint change, it takes the outgoing ones if they lack a majority. complete says that
// all servers of the configuration are connected.
func (st *stallState) countVoters(complete bool) voterNames {
	n := st.node
	e := st.sortVoters(n.members.Voters, complete)
	if len(n.members.Outgoing) > 0 && len(e.up) >= e.quorum() {
		e = st.sortVoters(n.members.Outgoing, complete)
	}
	e.absent = slices.Clone(e.down)
	for _, s := range n.view.Servers() {
		if !s.Leaf && !n.view.Up(s.ID()) && !st.returned(s) {
			e.absent = append(e.absent, s.Name)
		}
	}
	return e
}

func (st *stallState) sortVoters(voters []raft.ReplicaID, complete bool) (e voterNames) {
	n := st.node
	records := append(n.view.Servers(), n.view.Removed()...)
	for _, id := range voters {
		p := n.peers[id.Server()]
		name := "an unknown server"
		i := slices.IndexFunc(records, func(s *assignment.Server) bool {
			return s.ID() == id.Server() || slices.Contains(s.Former, id.Server())
		})
		if i >= 0 {
			name = records[i].Name
		} else if p != nil {
			name = p.statement.Name
		}
		switch up := p != nil && p.member() && n.view.Up(id.Server()); {
		case up && p.status.Replica.Generation() <= id.Generation():
			e.up = append(e.up, name)
		case up, i >= 0 && st.returned(records[i]), i >= 0 && records[i].ID() != id.Server(), i < 0 && complete && (p == nil || !p.connected()):
			e.lost = append(e.lost, name)
		default:
			e.down = append(e.down, name)
		}
	}
	return e
}

// returned reports whether a recorded server is up with another directory.
func (st *stallState) returned(s *assignment.Server) bool {
	for id, p := range st.node.peers {
		if id != s.ID() && p.member() && !p.duplicate && st.node.view.Up(id) && p.statement.Name == s.Name && p.status.Cluster == s.Cluster {
			return true
		}
	}
	return false
}

func (e voterNames) quorum() int { return (len(e.up)+len(e.down)+len(e.lost))/2 + 1 }

// diagnose says what the cluster waits for. futile means that it may go on without an operator.
func (e voterNames) diagnose(hasFiles func() bool) (text string, futile bool) {
	switch {
	case len(e.up) >= e.quorum():
		return fmt.Sprintf("the cluster waits for an election among %s, which must reach each other", listNames(e.up)), false
	case len(e.up)+len(e.down) >= e.quorum():
		text = fmt.Sprintf("the cluster needs %d voters and has %d, so it waits for %s. ", e.quorum(), len(e.up), listNames(e.down))
		if len(e.lost) > 0 {
			text += fmt.Sprintf("The data of %s is lost. ", listNames(e.lost))
		}
		// A server that is cut off looks the same as one that is gone, and a rescue beside it would split the cluster.
		return text + "Check these servers, their disks, and the network to them", false
	}
	text = fmt.Sprintf("a majority has lost its data: %s. ", listNames(e.lost))
	if len(e.up) > 0 {
		text += fmt.Sprintf("The state is still on %s. ", listNames(e.up))
	}
	if len(e.absent) > 0 {
		text += fmt.Sprintf("Start %s, too. ", listNames(e.absent))
	} else if !hasFiles() {
		return text + "No stream is in files, so the cluster goes on with that state. If it does not, " + rescueCommand, true
	}
	return text + "If the lost directories still exist, start their servers on them. To go on without them and their newest changes, " +
		rescueCommand, false
}

// resume rescues the meta group if all living servers agree, and one of them has the state.
func (st *stallState) resume() {
	n := st.node
	living := n.livingReplicas()
	stranded := st.Text != ""
	for _, id := range living {
		theirs := n.peers[id.Server()].status.Stall
		if id.Server() != n.self {
			if theirs.Consent != st.Consent {
				return
			}
			stranded = stranded || theirs.Text != ""
		}
	}
	if r := n.rescue.pending(); stranded && slices.Contains(living, n.identity.Replica()) && (r == nil || !slices.Equal(r.Living, living)) {
		n.Rescue(1, func(int, error) {}) // after a failure, the next tick tries again
	}
}

// Waiting says what this server waits for while it has no meta leader. It may return "". Any goroutine may call it.
func (n *Node) Waiting() string { return published(&n.waiting) }

// namesMax bounds the names in one sentence.
const namesMax = 8

// listNames returns each name once, in order.
func listNames(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > namesMax {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namesMax], ", "), len(names)-namesMax)
	}
	return strings.Join(names, ", ")
}

func publish(to *atomic.Pointer[string], text string) {
	if published(to) != text {
		to.Store(new(text))
	}
}

func published(from *atomic.Pointer[string]) string {
	if text := from.Load(); text != nil {
		return *text
	}
	return ""
}

// repeatedLine limits a line of the log that describes a lasting state.
type repeatedLine struct {
	text string
	at   time.Duration
}

const (
	lineRepeat = time.Minute
	lineChange = 2 * time.Second
)

// due reports whether a text must be logged now. An empty text ends the state.
func (l *repeatedLine) due(text string, now time.Duration) bool {
	if text != "" && l.text != "" && (now-l.at < lineChange || (text == l.text && now-l.at < lineRepeat)) {
		return false
	}
	l.text = text
	l.at = now
	return text != ""
}
