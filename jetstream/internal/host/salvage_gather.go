package host

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
	"peregrine/raft"
)

// The founder of a salvaged group asks the former replicas of the other servers, the donors, for each range of sequences
// that its own one lacks. It waits for all donors, unless an operator removes them. A message is lost only if no donor can
// read it.

// gathering is one such question.
type gathering struct {
	*member
	role        *output.Queue
	first, last store.Seq
	answers     map[peers.ServerID]*repairMessage
	retry       timers.Timer
	waited      time.Duration
}

const (
	// gatherQuiet is the time after which the log names a donor that does not answer.
	gatherQuiet = 20 * repairRetry
	// lostListedMax bounds the sequences in one advisory.
	lostListedMax = 1024
)

// gather asks for a range of sequences. Some of them are stored before promote runs again.
func (m *member) gather(first, last store.Seq) {
	g := &gathering{member: m, role: m.stream.out, first: first, last: last, answers: map[peers.ServerID]*repairMessage{}}
	m.gathering, g.retry = g, timers.New(g)
	m.stream.Do(g.ask)
}

func (g *gathering) ended() bool { return g.gathering != g || g.closed || g.stream.out != g.role }

// silent returns the donors whose answer is missing.
func (g *gathering) silent() []peers.ServerID {
	return slices.DeleteFunc(g.others(), func(id peers.ServerID) bool { return g.answers[id] != nil || !slices.Contains(g.wanted.Donors, id) })
}

// ask runs as a task.
func (g *gathering) ask() {
	if g.ended() || g.complete() {
		return
	}
	frame := appendSeqs(g.repairFrame(remainsQuestion), []store.Seq{g.first, g.last})
	if source, own := g.data.bestFormer(); g.first <= own {
		frame = binary.LittleEndian.AppendUint64(frame, uint64(source.Group().Reach().Term))
	}
	for _, server := range g.silent() {
		if g.cluster.config.Network.Send(server, peers.LaneRequests, frame); g.waited == gatherQuiet {
			g.shard.config.Env.Log.Warnf("JetStream %s waits for the messages of server %s. Start that server, or remove it", g.title(), g.cluster.serverName(server))
		}
	}
	g.shard.armIn(&g.retry, repairRetry)
}

// Fire implements timers.Owner.
func (g *gathering) Fire() (more bool) {
	g.waited += repairRetry
	g.stream.Do(g.ask)
	return false
}

// Title implements timers.Owner.
func (g *gathering) Title() string { return g.title() }

// take handles an answer. It runs as a task.
func (g *gathering) take(from peers.ServerID, a *repairMessage) {
	if !g.ended() && slices.Contains(g.silent(), from) && len(a.seqs)%2 == 1 && a.seqs[0] == g.first && a.last >= g.first {
		g.answers[from] = a
		g.complete()
	}
}

// complete stores the messages and goes on with the salvage, if all donors have answered.
func (g *gathering) complete() bool {
	if len(g.silent()) > 0 {
		return false
	}
	g.gathering = nil
	g.shard.timers.Disarm(&g.retry)
	msgs, upTo, lost := g.merge()
	if err := g.stream.journal.RestoreMessages(g.wanted.Config, msgs, g.shard.leaders.Wall()); err != nil {
		g.abdicate(err)
		return true
	}
	g.salvagedTo = upTo
	g.reportLost(&lost)
	g.promote()
	return true
}

// merge returns the messages up to the sequence that all answers have reached, and the sequences of which no donor knows
// anything. Donors can differ in messages that were never committed, so the one with the newer log counts.
func (g *gathering) merge() (msgs []store.Message, upTo store.Seq, lost seqset.Set) {
	upTo = g.last
	for _, a := range g.answers {
		upTo = min(upTo, a.last)
	}
	lost.Add(uint64(g.first), uint64(upTo))
	found := map[store.Seq]store.Message{}
	for _, server := range slices.Backward(g.wanted.Donors) {
		a := g.answers[server]
		if a == nil {
			continue
		}
		for removed := range slices.Chunk(a.seqs[1:], 2) {
			lost.Remove(uint64(removed[0]), uint64(min(removed[1], upTo)))
		}
		for rest := a.records; len(rest) > 0; {
			var m store.Message
			n, err := store.ReadPatch(rest, &m)
			if rest = rest[n:]; err != nil || m.Seq < g.first || m.Seq > upTo {
				break
			}
			found[m.Seq] = m
			lost.Remove(uint64(m.Seq), uint64(m.Seq))
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(found)) {
		msgs = append(msgs, found[seq])
	}
	return msgs, upTo, lost
}

func (m *member) reportLost(lost *seqset.Set) {
	var listed []store.Seq
	var last uint64
	lost.Each(0, math.MaxInt64, func(r seqset.Range) bool {
		for seq := r.First; seq <= r.Last && len(listed) < lostListedMax; seq++ {
			listed = append(listed, store.Seq(seq))
		}
		last = r.Last
		return true
	})
	if len(listed) == 0 {
		return
	}
	env, out := m.shard.config.Env, m.shard.output.Queue(nil)
	env.Log.Errorf("JetStream %s has lost %d messages between the sequences %d and %d: they are damaged on all replicas", m.title(), lost.Len(), listed[0], last)
	for _, advisory := range leader.LossAdvisories(env, m.stream.handle, int(lost.Len()), listed) {
		out.Add(0, advisory)
	}
}

// donate answers a founder from the former replica. It runs as a task, and reads the disk on the shard. A replica whose
// log ends before the founder's term supplies only committed messages, because that term may have replaced the others.
func (m *member) donate(to peers.ServerID, first, last store.Seq, term raft.Term) {
	source, has := m.data.bestFormer()
	if source != nil {
		if reach := source.Group().Reach(); reach.Term < term && reach.Doubtful != 0 {
			has = min(has, reach.Doubtful-1)
		}
	}
	upTo, seqs := first-1, []store.Seq{first}
	var records []byte
	var read store.Message
	for n := 0; upTo < min(last, has) && n < salvageMessages && len(records) < answerBytes; n++ {
		switch seq, end, lost := source.Messages.Run(upTo + 1); {
		case seq != upTo+1:
			if end = has; seq != 0 {
				end = min(seq-1, has)
			}
			seqs, upTo = append(seqs, upTo+1, end), end
		case lost:
			upTo = end
		default:
			if upTo = seq; source.Messages.Load(seq, &read) == nil && len(read.Subject)+len(read.Header)+len(read.Payload) <= suppliedMax {
				records = store.AppendPatch(records, &read)
			}
		}
	}
	if upTo >= has {
		upTo = last
	}
	frame := appendSeqs(appendSeq(m.repairFrame(remainsAnswer), upTo), seqs)
	m.cluster.config.Network.Send(to, peers.LaneRequests, append(frame, records...)) // the founder asks again
}
