package server

import (
	"cmp"
	"math"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
)

// chooseOutbound sets the default of OutboundLimit. With JetStream, it is what the default for streams
// in memory leaves. usable and physical are the memory with and without the limit of the garbage collector.
// That limit is soft, so it leaves room for one client with max_pending bytes.
func (o *Options) chooseOutbound(usable, physical int64) {
	part := int64(2)
	if o.JetStream != nil {
		part = 4
	}
	o.OutboundLimit = max(usable/part, min(physical/part, o.MaxPending+o.MaxPending/2))
	o.outboundGuessed = true
	if usable < physical/10*8 { // the limit that follows from a container is nine tenths of it
		o.outboundLeast = min(o.OutboundLimit, o.MaxPending+o.MaxPending/2)
	}
}

// runtimeBytes is about the live heap of a server without loops, shards and clients.
const runtimeBytes = 2 << 20

// Memory returns the memory budget, for the parts of this module.
func (s *Server) Memory() *memory.Budget { return s.memory }

// ResizeMemory applies the present memory limits of the process and its container. Reload does so too, and must not run at
// the same time.
func (s *Server) ResizeMemory() {
	o := *s.options()
	var configured int64
	if o.JetStream != nil {
		configured = o.JetStream.MemoryLimit
	}
	s.exemptState(&o, machine.UsableMemory(configured), machine.AvailableMemory())
	s.memory.Resize(machine.HeapFor(configured), machine.HardLimit())
	s.hub.SetOptions(hubOptions(&o))
	if o.outboundGuessed {
		o.chooseOutbound(machine.UsableMemory(0), machine.PhysicalMemory())
	}
	s.outboundLimit.Store(max(o.OutboundLimit, 0))
}

// exemptState lets the operator's limits go before the budget. A limit for the garbage collector far below the container's is soft.
func (s *Server) exemptState(o *Options, usable, available int64) {
	soft := usable < available/4*3
	s.memory.Pool(memory.Connections).Exempt(soft || o.MaxConn != DefaultMaxConn)
	s.memory.Pool(memory.MemoryStreams).Exempt(soft || (o.JetStream != nil && o.JetStream.MaxMemory >= 0))
	s.memory.Pool(memory.Streams).Exempt(soft)
	s.memory.Pool(memory.Subscriptions).Exempt(soft)
}

// Memory gives JetStream the budget of the server.
func (j *jetStream) Memory() *memory.Budget { return j.srv.memory }

// warnOfInbound implements loop.Config.InboundFull.
func warnOfInbound(log Logger) {
	log.Warnf("Publishers wait, because messages that have arrived in part use all of their memory (see docs/operations.md#memory-is-full)")
}

// subscriptionBytes returns the memory for the subscriptions of clients. usable is 0 if it is unknown, and so is the result.
func (o *Options) subscriptionBytes(usable int64) int64 {
	if o.JetStream != nil {
		return usable / 6
	}
	return usable / 3
}

// sessionBudget returns mqtt.Config.KeepSessions. Sessions are a part of JetStream's state. A server that uses the streams of other
// servers knows all sessions, too.
func sessionBudget(s *Server) func(bytes int64) (full bool) {
	return func(bytes int64) bool {
		if j := s.jetStream.Load(); j != nil {
			return j.js.KeepSessions(bytes)
		}
		s.memory.Pool(memory.StreamState).Set(bytes)
		used, limit := s.memory.State()
		return used >= limit
	}
}

// outboundMax returns loop.Config.OutboundMax. The default changes at run time, so outboundRoom applies it.
func (o *Options) outboundMax() int64 {
	if o.outboundGuessed && o.OutboundLimit > 0 {
		return math.MaxInt64 / 2
	}
	return max(0, o.OutboundLimit)
}

// outboundRoom implements loop.Config.OutboundRoom. Unless the operator has set a limit, the budget decides.
func (s *Server) outboundRoom() int64 {
	o := s.options()
	limit := cmp.Or(s.outboundLimit.Load(), math.MaxInt64)
	if !o.outboundGuessed {
		return limit
	}
	room := s.memory.Pool(memory.Outbound).Limit()
	if !s.memory.Hard() {
		room = max(room, o.outboundLeast)
	}
	return min(room, limit)
}
