package raft

import (
	"bytes"
	"slices"
	"time"
)

// bufferPool holds the memory of large entries that have left their tails, for the entries of the next frames. Without
// it, a busy follower would collect garbage many times a second. See Spec.Borrows.
type bufferPool struct {
	list  [][]byte // oldest first
	bytes int
	used  bool // since the last call of age
}

const (
	spareLeast  = 4 << 10 // smaller entries cost the garbage collector little
	sparesBytes = 2 << 20
	sparesMax   = 32
)

// clone returns a copy of data. The copy has at most twice the memory that it needs.
func (s *bufferPool) clone(data []byte) []byte {
	if len(data) < spareLeast {
		return bytes.Clone(data)
	}
	s.used = true
	for i, b := range slices.Backward(s.list) {
		if len(data) <= cap(b) && cap(b) <= 2*len(data) {
			s.remove(i)
			return append(b[:0], data...)
		}
	}
	return bytes.Clone(data)
}

// put takes memory that nobody reads any more. s may be nil.
func (s *bufferPool) put(b []byte) {
	if s == nil || !s.used || cap(b) < spareLeast || cap(b) > sparesBytes {
		return
	}
	s.list = append(s.list, b)
	s.bytes += cap(b)
	for s.bytes > sparesBytes || len(s.list) > sparesMax {
		s.remove(0)
	}
}

func (s *bufferPool) remove(i int) {
	s.bytes -= cap(s.list[i])
	s.list = slices.Delete(s.list, i, i+1)
}

// framesAge is the time after which a peer frees the memory of frames that is far too large for the latest ones.
const framesAge = 10 * time.Second

func (p *peer) age() {
	for lane, frame := range p.frames {
		if len(frame) == 0 && cap(frame) > max(4*p.largest[lane], 4*spareLeast) {
			p.frames[lane] = nil
		}
	}
	clear(p.largest[:])
}

// age frees all memory if none was asked for since the last call.
func (s *bufferPool) age() {
	if !s.used {
		*s = bufferPool{}
	}
	s.used = false
}

// DropLargeFrames frees the unused buffers that large entries have left, one for each peer and lane. It also limits the spare
// memory of entries to the size of the window.
func DropLargeFrames(s *Shard) {
	for s.buffers.bytes > s.options.WindowBytes {
		s.buffers.remove(0)
	}
	large := min(s.options.WindowBytes/2, 512<<10)
	for _, p := range s.peers {
		for lane, frame := range p.frames {
			if len(frame) == 0 && cap(frame) > large {
				p.frames[lane] = nil
			}
		}
	}
}

// BufferBytes returns the memory that the shard keeps for later entries and frames.
func (s *Shard) BufferBytes() int {
	bytes := s.buffers.bytes
	for _, p := range s.peers {
		for _, frame := range p.frames {
			bytes += cap(frame)
		}
	}
	return bytes
}
