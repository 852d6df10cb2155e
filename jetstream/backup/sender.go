package backup

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"peregrine/jetstream/api"
)

// These are the sizes of chunks and windows, in bytes.
const (
	chunkDefault  = 128 << 10
	chunkMost     = 1 << 20
	windowDefault = 8 << 20
	windowMost    = 32 << 20
	sizeLeast     = 1 << 10
)

// These are the times of a Sender, in nanoseconds.
const (
	listenRest = int64(2 * time.Second) // time to wait for a subscriber
	answerRest = int64(5 * time.Second) // time to wait for an answer when the window is full
)

// A Sender controls the sending of an archive in chunks. It limits the chunks without an
// answer to the window, and stops if there is no subscriber.
//
//	Ready ─▶ Chunk … ─▶ Last ─▶ Ended          Tick: nobody listens, nobody answers ─▶ Ended
//	  ▲── Answered ──┘
type Sender struct {
	size, window int // size of a chunk in bytes; window in chunks
	prefix       string
	index        int // number of the next chunk, from 1
	waiting      int // chunks without an answer
	listening    bool
	since        int64 // start of the wait for a subscriber or an answer
	end          string
}

// NewSender returns a Sender for a snapshot request. prefix is the beginning of the reply
// subjects, with a dot at its end; the rest of a reply subject identifies the chunk.
func NewSender(r *api.StreamSnapshotRequest, prefix string, listening bool, now int64) *Sender {
	clamp := func(n, own, most int) int {
		n = cmp.Or(n, own)
		return min(max(n, sizeLeast), most)
	}
	s := &Sender{size: clamp(r.ChunkSize, chunkDefault, chunkMost), prefix: prefix, listening: listening, since: now, index: 1}
	s.window = max(clamp(r.WindowSize, windowDefault, windowMost)/s.size, 1)
	return s
}

// ChunkSize returns the size of all chunks except the last one, in bytes.
func (s *Sender) ChunkSize() int { return s.size }

// Ready reports whether another chunk may be sent.
func (s *Sender) Ready() bool { return s.end == "" && s.listening && s.waiting < s.window }

// Chunk counts a chunk of full size and returns its reply subject. The last, smaller
// part of the archive needs neither a reply subject nor a call of Chunk.
func (s *Sender) Chunk(now int64) string {
	reply := s.prefix + strconv.Itoa(s.size) + "." + strconv.Itoa(s.index)
	s.index++
	s.waiting++
	s.since = now
	return reply
}

// Answered handles the answer to a chunk.
func (s *Sender) Answered(now int64) {
	s.waiting = max(s.waiting-1, 0)
	s.since = now
}

// Listening reports whether there is a subscriber to the deliver subject. After
// the last subscriber has gone, later ones do not count.
func (s *Sender) Listening(yes bool, now int64) {
	if s.listening && !yes && s.end == "" {
		s.end = api.StatusSnapshotDeaf
	}
	s.listening = s.listening || yes
	s.since = now
}

// Tick ends the transfer if it has waited too long for an answer. If it has
// waited too long for a subscriber, it starts sending anyway.
func (s *Sender) Tick(now int64) {
	switch {
	case now < s.NextTick():
	case !s.listening:
		s.listening, s.since = true, now // nats-server also sends without a subscriber in this case
	default:
		s.end = api.StatusSnapshotUnclaimed
	}
}

// NextTick returns the time of the next call of Tick, or math.MaxInt64 for
// never.
func (s *Sender) NextTick() int64 {
	switch {
	case s.end != "":
		return math.MaxInt64
	case !s.listening:
		return s.since + listenRest
	case s.waiting >= s.window:
		return s.since + answerRest
	}
	return math.MaxInt64
}

// Failed returns the header of the message that ends the archive early, or "" if there is
// no error.
func (s *Sender) Failed() string { return s.end }

// End returns the header of the message that ends a complete archive. It is "" if the
// archive consists of one small part.
func (s *Sender) End() string {
	if s.index == 1 {
		return ""
	}
	return api.StatusSnapshotEnd
}
