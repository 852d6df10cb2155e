package salvage

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
	"peregrine/raft"
)

// gathering is the request to the donors for one range of sequences.
type gathering struct {
	*Salvage
	first, last store.Seq
	answers     map[peers.ServerID]*repair.Frame
	chunks      map[peers.ServerID][]byte // the received part of the message first, see chunks.go
	retry       timers.Timer
	waited      time.Duration
}

const (
	// gatherQuiet is the time after which the log names a donor that does not answer.
	gatherQuiet = 20 * repair.Retry
	// lostListedMax bounds the sequences in one advisory.
	lostListedMax = 1024
)

// gather asks for a range of sequences. Some of them are stored before the next Step.
func (s *Salvage) gather(first, last store.Seq) {
	g := &gathering{Salvage: s, first: first, last: last, answers: map[peers.ServerID]*repair.Frame{}}
	g.chunks = map[peers.ServerID][]byte{}
	s.gathering = g
	g.retry = timers.New(g)
	s.stream.Do(g.ask)
}

func (g *gathering) ended() bool { return g.gathering != g || g.stream.Epoch() != g.epoch }

// silent returns the donors whose answer is missing.
func (g *gathering) silent() []peers.ServerID {
	return slices.DeleteFunc(g.replica.Others(), func(id peers.ServerID) bool {
		return g.answers[id] != nil || !slices.Contains(g.replica.Assignment().Donors, id)
	})
}

// ask runs as a task.
func (g *gathering) ask() {
	if g.ended() || g.complete() {
		return
	}
	for _, server := range g.silent() {
		g.askDonor(server)
		if g.waited == gatherQuiet {
			g.shard.Env().Log.Warnf("JetStream %s waits for the messages of server %s. Start that server, "+
				"or remove it (see docs/operations.md#a-stream-is-offline)", g.stream.Title(), g.replica.Name(server))
		}
	}
	g.shard.ArmIn(&g.retry, repair.Retry)
}

func (g *gathering) askDonor(server peers.ServerID) {
	term := raft.Term(0)
	if source, own := g.replica.BestRetired(); g.first <= own {
		term = source.Reach().Term
	}
	frame := g.replica.Encode(repair.Frame{Kind: repair.SalvageQuestion, Seqs: []store.Seq{g.first, g.last}})
	frame = binary.LittleEndian.AppendUint64(frame, uint64(term))
	frame = binary.LittleEndian.AppendUint64(frame, uint64(len(g.chunks[server])))
	g.replica.Send(server, frame)
}

// Fire implements timers.Owner.
func (g *gathering) Fire() (more bool) {
	g.waited += repair.Retry
	g.stream.Do(g.ask)
	return false
}

// Title implements timers.Owner.
func (g *gathering) Title() string { return g.stream.Title() }

// Take handles a frame of the kind repair.SalvageAnswer or repair.SalvageChunk. It runs as a task.
func (s *Salvage) Take(from peers.ServerID, a *repair.Frame) {
	g := s.gathering
	if g == nil || g.ended() || !slices.Contains(g.silent(), from) || len(a.Seqs)%2 != 1 || a.Seqs[0] != g.first {
		return
	}
	if a.Kind == repair.SalvageChunk {
		g.takeChunk(from, a.Records)
	} else if a.Last >= g.first {
		g.answers[from] = a
		g.complete()
	}
}

// complete stores the messages and continues with the salvage, if all donors have answered.
func (g *gathering) complete() bool {
	if len(g.silent()) > 0 {
		return false
	}
	g.gathering = nil
	g.shard.Disarm(&g.retry)
	msgs, upTo, lost := g.merge()
	if err := g.stream.Journal().RestoreMessages(g.replica.Assignment().Config, msgs, g.shard.Wall()); err != nil {
		g.proceed(err)
		return true
	}
	g.salvagedTo = upTo
	g.reportLost(&lost)
	g.proceed(nil)
	return true
}

// merge returns the messages up to the sequence that all answers have reached, and the sequences of which no donor knows
// anything. Donors can differ in messages that were never committed, so the one with the newer log wins.
func (g *gathering) merge() (msgs []store.Message, upTo store.Seq, lost seqset.Set) {
	upTo = g.last
	for _, a := range g.answers {
		upTo = min(upTo, a.Last)
	}
	lost.Add(uint64(g.first), uint64(upTo))
	found := map[store.Seq]store.Message{}
	for _, server := range slices.Backward(g.replica.Assignment().Donors) {
		a := g.answers[server]
		if a == nil {
			continue
		}
		for removed := range slices.Chunk(a.Seqs[1:], 2) {
			lost.Remove(uint64(removed[0]), uint64(min(removed[1], upTo)))
		}
		for rest := a.Records; len(rest) > 0; {
			var m store.Message
			n, err := store.ReadPatch(rest, &m)
			rest = rest[n:]
			if err != nil || m.Seq < g.first || m.Seq > upTo {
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

func (s *Salvage) reportLost(lost *seqset.Set) {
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
	env := s.shard.Env()
	out := s.shard.Output().Queue(nil)
	env.Log.Errorf("JetStream %s has lost %d messages between the sequences %d and %d: "+
		"they are damaged on all replicas (see docs/operations.md#messages-are-lost)", s.stream.Title(), lost.Len(), listed[0], last)
	for _, advisory := range leader.LossAdvisories(env, s.stream.Handle(), int(min(lost.Len(), math.MaxInt)), listed) {
		out.Add(0, advisory)
	}
}

// Donate answers a frame of the kind repair.SalvageQuestion. It runs as a task, and reads the disk on the shard. A replica whose
// log ends before the term in the question supplies only committed messages, because that term may have replaced the others.
func Donate(r Replica, to peers.ServerID, question *repair.Frame) {
	first := question.Seqs[0]
	last := question.Seqs[1]
	term := raft.Term(0)
	if len(question.Records) >= 8 {
		term = raft.Term(binary.LittleEndian.Uint64(question.Records))
	}
	source, has := r.BestRetired()
	if source != nil {
		if reach := source.Reach(); reach.Term < term && reach.Doubtful != 0 {
			has = min(has, reach.Doubtful-1)
		}
	}
	upTo := first - 1
	seqs := []store.Seq{first}
	var records []byte
	var read store.Message
	takesChunks := len(question.Records) >= 16
scan:
	for n := 0; upTo < min(last, has) && n < salvageMessages && len(records) < repair.AnswerBytes; n++ {
		switch seq, end, lost := source.Run(upTo + 1); {
		case seq != upTo+1:
			end = has
			if seq != 0 {
				end = min(seq-1, has)
			}
			seqs = append(seqs, upTo+1, end)
			upTo = end
		case lost:
			upTo = end
		default:
			switch err := source.Load(seq, &read); {
			case mayPass(err):
				return // an answer would report the message as lost here; the leader will retry
			case err != nil:
			case len(read.Subject)+len(read.Header)+len(read.Payload) <= repair.SuppliedMax:
				records = store.AppendPatch(records, &read)
			case takesChunks && seq == first:
				sendChunk(r, to, &read, binary.LittleEndian.Uint64(question.Records[8:]))
				return
			case takesChunks:
				break scan // the next question begins with this message
			}
			upTo = seq
		}
	}
	if upTo >= has {
		upTo = last
	}
	r.Send(to, r.Encode(repair.Frame{Kind: repair.SalvageAnswer, Last: upTo, Seqs: seqs, Records: records})) // the leader asks again
}
