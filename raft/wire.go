package raft

import (
	"encoding/binary"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/fields"
	"peregrine/internal/seams/peers"
)

// WireVersion is the version of the frames that this binary writes and reads.
const WireVersion = 1

// FrameBytesMax bounds a frame.
const FrameBytesMax = peers.FrameBytesMax

// A frame begins with type u8 | version u8 | run u64, little-endian. A heartbeat follows (liveness.go), or messages:
//
//	message   length u32 | group uvarint | body; length counts group and body
//	body      kind | from | to | flag | term | index | logTerm | commit | extra, all uvarints;
//	          then entries (appendEntries) in an append, or members (appendMembers) in an offer
//
// from and to are generations. The servers are the ends of the link, so a frame cannot name another sender.
const (
	frameHeartbeat = byte(peers.PartHeartbeat)
	frameMessages  = byte(peers.PartRaft)
	frameHead      = 10

	// frameBytes is the size at which a frame is sent before the end of the step.
	frameBytes = 256 << 10
	// appendEntriesMax bounds the entries of one append.
	appendEntriesMax = 4096
)

// kind is the type of a message. The numbers are part of the format.
type kind uint8

const (
	kindAppend       kind = 1 // flag: it only tells the commit index, and needs no answer; extra: the floor
	kindAppendAnswer kind = 2 // flag: rejected; extra: the hint; commit: the sender's
	kindPreVote      kind = 3 // extra: 0, or the digest of the living replicas in a rescue
	kindPreVoted     kind = 4 // flag: rejected; otherwise commit: the sender's, and logTerm: the term at commit
	kindVote         kind = 5 // flag: the leader has asked for this campaign; extra: as in kindPreVote
	kindVoted        kind = 6 // as kindPreVoted
	// index: the receiver lags if it lacks this entry; logTerm: the term at commit, or 0; extra: the library's count of reads;
	// flag: the leader withdraws kindTakeOver
	kindBeat kind = 7
	// flag: the sender has no room for entries; index: 1 if it must apply some first; commit: the sender's; extra: as in the beat
	kindBeatAnswer kind = 8
	kindTakeOver   kind = 9  // the last step of a transfer
	kindOffer      kind = 10 // describes a snapshot; only Replica.Restore accepts it
	kindLeading    kind = 11 // slow exchange: the sender leads in term; extra: the floor
	kindFollowing  kind = 12 // the sender follows the receiver in term, or waits for it as the successor
	kindResign     kind = 13 // the sender does not lead in term or before; flag: extra is its successor's server, index its generation
	kindWake       kind = 14 // the sender wants to hear from its leader
	kindAbsent     kind = 15 // the server does not run the replica that is named as the sender
	kindAskCommit  kind = 16 // extra: the number of the question
	kindCommit     kind = 17 // commit: the answer; extra: the number of the question
	kindMax             = kindCommit
)

// libraryTypes has the library's type for each kind that the library handles.
var libraryTypes = [...]pb.MessageType{
	kindAppend: pb.MsgApp, kindAppendAnswer: pb.MsgAppResp, kindPreVote: pb.MsgPreVote, kindPreVoted: pb.MsgPreVoteResp,
	kindVote: pb.MsgVote, kindVoted: pb.MsgVoteResp, kindBeat: pb.MsgHeartbeat, kindBeatAnswer: pb.MsgHeartbeatResp,
	kindTakeOver: pb.MsgTimeoutNow, kindOffer: pb.MsgSnap,
}

// transferContext is the library's mark on a vote request that overrides a known leader.
const transferContext = "CampaignTransfer"

// A Message is the part of a frame that belongs to one group.
type Message struct {
	From  ServerID
	Run   uint64
	Group GroupID
	Body  []byte // borrowed from the frame; copy it to pass the message to another goroutine
}

// body is the content of a Message.
type body struct {
	kind     kind
	flag     bool
	from, to ReplicaID
	term     Term
	index    Index
	logTerm  Term
	commit   Index
	extra    uint64
	entries  []*pb.Entry
	members  Members
}

// IsHeartbeat reports whether a frame belongs to Liveness.Receive. All other frames belong to Unpack.
func IsHeartbeat(frame []byte) bool { return len(frame) > 0 && frame[0] == frameHeartbeat }

// Unpack calls visit for each message of a frame. from is the server that the link has authenticated. Any
// goroutine may call Unpack; visit passes each message to the shard of its group. Errors: ErrVersion, and ErrMalformed,
// perhaps after some messages. The caller should then close the link.
func Unpack(from ServerID, frame []byte, visit func(Message)) error {
	run, r, err := openFrame(frame, frameMessages)
	if err != nil {
		return err
	}
	for len(r.Rest) > 0 {
		at := len(frame) - len(r.Rest)
		var message reader
		length := r.Take(4)
		if !r.Failed() {
			message.Rest = r.Take(uint64(binary.LittleEndian.Uint32(length)))
		}
		group := GroupID(message.Number())
		if message.Failed() {
			return fmt.Errorf("%w: message at byte %d of a frame", ErrMalformed, at)
		}
		visit(Message{From: from, Run: run, Group: group, Body: message.Rest})
	}
	return nil
}

func appendFrameHead(dst []byte, frameType byte, run uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, frameType, WireVersion), run)
}

func openFrame(frame []byte, frameType byte) (run uint64, r reader, err error) {
	switch {
	case len(frame) > 1 && frame[1] != WireVersion:
		return 0, r, fmt.Errorf("%w: frame of version %d", ErrVersion, frame[1])
	case len(frame) < frameHead || len(frame) > FrameBytesMax:
		return 0, r, fmt.Errorf("%w: frame of %d bytes", ErrMalformed, len(frame))
	case frame[0] != frameType:
		return 0, r, fmt.Errorf("%w: frame of type %d", ErrMalformed, frame[0])
	}
	return binary.LittleEndian.Uint64(frame[2:]), reader{Rest: frame[frameHead:]}, nil
}

func appendMessage(dst []byte, group GroupID, b *body) []byte {
	start := len(dst)
	dst = fields.Append(append(dst, 0, 0, 0, 0), uint64(group), uint64(b.kind), uint64(b.from.Generation()), uint64(b.to.Generation()),
		fields.Bit(b.flag), uint64(b.term), uint64(b.index), uint64(b.logTerm), uint64(b.commit), b.extra)
	switch b.kind {
	case kindAppend:
		dst = appendEntries(dst, b.entries)
	case kindOffer:
		dst = appendMembers(dst, b.members)
	}
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// decode reads and checks a message that the server local has received. The data of entries is borrowed.
func (b *body) decode(m Message, local ServerID) error {
	r := reader{Rest: m.Body}
	b.decodeHead(&r, m.From, local)
	switch b.kind {
	case kindAppend:
		b.entries = r.entries(position{b.index, b.logTerm}, b.term, appendEntriesMax)
	case kindOffer:
		if b.members = r.members(); b.index == 0 || b.logTerm == 0 || len(b.members.Voters) == 0 {
			r.Fail()
		}
	}
	// The library treats a message without a term as local, and trusts it.
	if !r.Done() || b.kind == 0 || b.from == 0 || (b.kind <= kindOffer && b.term == 0) {
		return fmt.Errorf("%w: message of kind %d for group %d", ErrMalformed, b.kind, m.Group)
	}
	return nil
}

// decodeHead reads the fields that all kinds have.
func (b *body) decodeHead(r *reader, from, local ServerID) {
	b.kind = kind(r.UpTo(uint64(kindMax)))
	b.from = NewReplicaID(from, uint32(r.UpTo(GenerationMax)))
	b.to = NewReplicaID(local, uint32(r.UpTo(GenerationMax)))
	b.flag = r.Flag()
	b.term = Term(r.counter())
	b.index = Index(r.counter())
	b.logTerm = Term(r.UpTo(uint64(b.term)))
	b.commit = Index(r.counter())
	b.extra = r.counter()
}

// toLibrary converts a body of one of the libraryTypes.
func (b *body) toLibrary() *pb.Message {
	// The library keeps pointers to the numbers, so each message needs its own.
	w := &struct {
		message                                      pb.Message
		kind                                         pb.MessageType
		flag                                         bool
		from, to, term, index, logTerm, commit, hint uint64
	}{kind: libraryTypes[b.kind], flag: b.flag, from: uint64(b.from), to: uint64(b.to), term: uint64(b.term),
		index: uint64(b.index), logTerm: uint64(b.logTerm), commit: uint64(b.commit), hint: b.extra}
	m := &w.message
	m.Type = &w.kind
	m.From = &w.from
	m.To = &w.to
	m.Term = &w.term
	m.Index = &w.index
	m.LogTerm = &w.logTerm
	m.Commit = &w.commit
	m.Entries = b.entries
	switch b.kind {
	case kindAppendAnswer, kindPreVoted, kindVoted:
		m.Reject = &w.flag
		m.RejectHint = &w.hint
	case kindVote:
		if b.flag {
			m.Context = []byte(transferContext)
		}
	case kindBeat, kindBeatAnswer:
		if b.extra != 0 {
			m.Context = binary.LittleEndian.AppendUint64(nil, b.extra)
		}
	case kindOffer:
		m.Snapshot = snapshotOf(position{b.index, b.logTerm}, b.members)
	}
	return m
}

// fromLibrary converts a message of the library. The kind is 0 if the message has no place on the wire.
func fromLibrary(m *pb.Message) body {
	b := body{from: ReplicaID(m.GetFrom()), to: ReplicaID(m.GetTo()), flag: m.GetReject(), term: Term(m.GetTerm()), index: Index(m.GetIndex()),
		logTerm: Term(m.GetLogTerm()), commit: Index(m.GetCommit()), extra: m.GetRejectHint(), entries: m.Entries}
	for k := kindAppend; k < kindOffer; k++ {
		if libraryTypes[k] == m.GetType() {
			b.kind = k
			break
		}
	}
	switch b.kind {
	case kindVote:
		b.flag = string(m.Context) == transferContext
	case kindBeat, kindBeatAnswer:
		if len(m.Context) == 8 {
			b.extra = binary.LittleEndian.Uint64(m.Context)
		}
	}
	return b
}

func (k kind) lane() Lane {
	if k == kindAppend || k == kindAppendAnswer {
		return LaneEntries
	}
	return LaneControl
}
