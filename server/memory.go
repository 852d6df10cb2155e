package server

import (
	"math"

	"peregrine/loop"
)

// defaultOutbound returns the default of OutboundLimit. With JetStream, it is what the default
// for streams in memory leaves.
func (o *Options) defaultOutbound() int64 {
	if o.JetStream != nil {
		return loop.UsableMemory() / 4
	}
	return loop.UsableMemory() / 2
}

// outboundRoom implements loop.Config.OutboundRoom. Unless the operator has set a limit, output
// gets half of the memory that streams in memory leave.
func (s *Server) outboundRoom() int64 {
	if j := s.jetStream.Load(); j != nil && s.options().outboundGuessed {
		return j.js.MemoryLeft() / 2
	}
	return math.MaxInt64
}
