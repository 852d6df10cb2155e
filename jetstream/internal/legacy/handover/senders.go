package handover

// senders detects a routed server that may have begun to send to the leader after a call. That server may have sent earlier messages
// to the successor alone, which would store them after the later ones (I6).
type senders struct {
	stream  Stream
	syncs   uint64 // Stream.InterestSyncs before the flush
	flushed bool   // the flush before the call has ended; it leaves out silent routes
	resumed bool   // the routes that it has left out have answered or ended since
}

// watchSenders precedes the flush before a call.
func watchSenders(stream Stream) *senders {
	s := &senders{stream: stream, syncs: stream.InterestSyncs()}
	stream.Fence(func() { s.resumed = s.flushed })
	return s
}

// changed reports whether a route has connected, or has ended its silence.
func (s *senders) changed() bool { return s.resumed || s.stream.InterestSyncs() != s.syncs }
