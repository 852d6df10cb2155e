package host

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// The frames of repairs travel on peers.LaneRequests. Numbers are little-endian, and frames of another kind are ignored.
//
//	frame       peers.PartRepair | version 1 | kind u8 | stream u64 | group u64 | question or answer
//	question    sequences
//	answer      last sequence u64 | sequences that are damaged there, too | results of store.AppendPatch
//	sequences   their number u64 | each one u64, in rising order
//
// A salvage has two more kinds, see gathering:
//
//	question    sequences: the first and the last one | the term of the founder's log u64, if they are a gap in its copy
//	answer      the last sequence that it covers u64 | sequences: the first one of the question, and the ends of each
//	            removed range | results of store.AppendPatch
const (
	repairVersion                  = 1
	repairQuestion, repairAnswer   = 1, 2
	remainsQuestion, remainsAnswer = 3, 4
	// repairBacklogMax bounds the bytes of the frames that wait for their streams. Further ones are dropped, and asked for again.
	repairBacklogMax = 32 << 20
)

type repairMessage struct {
	kind    byte
	stream  assignment.ID
	group   raft.GroupID
	last    store.Seq
	seqs    []store.Seq
	records []byte
}

// founderTerm returns the term in the question of a salvage, or 0.
func (m *repairMessage) founderTerm() raft.Term {
	if len(m.records) < 8 {
		return 0
	}
	return raft.Term(binary.LittleEndian.Uint64(m.records))
}

func (m *member) repairFrame(kind byte) []byte {
	le := binary.LittleEndian
	return le.AppendUint64(le.AppendUint64([]byte{byte(peers.PartRepair), repairVersion, kind}, uint64(m.wanted.ID)), uint64(m.wanted.Group))
}

func appendSeq(dst []byte, seq store.Seq) []byte {
	return binary.LittleEndian.AppendUint64(dst, uint64(seq))
}

func appendSeqs(dst []byte, seqs []store.Seq) []byte {
	dst = appendSeq(dst, store.Seq(len(seqs)))
	for _, seq := range seqs {
		dst = appendSeq(dst, seq)
	}
	return dst
}

var errRepairFrame = errors.New("a frame of a repair is invalid")

// readRepairFrame returns nil for a frame of an unknown kind.
func readRepairFrame(frame []byte) (*repairMessage, error) {
	if len(frame) < 3 || frame[1] != repairVersion {
		return nil, errRepairFrame
	}
	m, rest, short := &repairMessage{kind: frame[2]}, frame[3:], false
	if m.kind < repairQuestion || m.kind > remainsAnswer {
		return nil, nil
	}
	number := func() (n uint64) {
		if short = short || len(rest) < 8; !short {
			n, rest = binary.LittleEndian.Uint64(rest), rest[8:]
		}
		return n
	}
	if m.stream, m.group = assignment.ID(number()), raft.GroupID(number()); m.kind == repairAnswer || m.kind == remainsAnswer {
		m.last = store.Seq(number())
	}
	n := number()
	for range min(n, askedMax) {
		m.seqs = append(m.seqs, store.Seq(number()))
	}
	if short || n > askedMax || !slices.IsSorted(m.seqs) || m.kind == remainsQuestion && (n != 2 || m.seqs[0] == 0) {
		return nil, errRepairFrame
	}
	m.records = bytes.Clone(rest)
	return m, nil
}

// Repairer returns the handler for peers.PartRepair.
func (c *Cluster) Repairer() peers.Handler { return repairer{c} }

type repairer struct{ *Cluster }

func (repairer) Connected(peers.Peer)            {}
func (repairer) Room(peers.ServerID, peers.Lane) {}
func (repairer) Closed(peers.ServerID)           {}

func (c repairer) Receive(from peers.ServerID, _ peers.Lane, frame []byte) error {
	message, err := readRepairFrame(frame)
	if message == nil {
		return err
	}
	size := int64(len(frame) + itemBytes)
	if c.repairBacklog.Add(size) > repairBacklogMax {
		c.repairBacklog.Add(-size)
		return nil
	}
	c.config.Shards[0].config.Controller(func() {
		r := c.replicas[message.stream]
		if r == nil || r.member == nil {
			c.repairBacklog.Add(-size)
			return
		}
		m := r.member
		m.stream.Do(func() {
			switch c.repairBacklog.Add(-size); {
			case m.wanted.Group != message.group || !slices.Contains(m.others(), from):
			case message.kind == repairQuestion:
				m.supply(from, message.seqs)
			case message.kind == remainsQuestion:
				m.donate(from, message.seqs[0], message.seqs[1], message.founderTerm())
			case message.kind == remainsAnswer && m.gathering != nil:
				m.gathering.take(from, message)
			case message.kind == repairAnswer && m.repairing != nil:
				m.repairing.take(from, message)
			}
		})
	})
	return nil
}
