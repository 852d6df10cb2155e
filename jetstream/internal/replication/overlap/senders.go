package overlap

// senders detects a routed server that may have begun to send to the leader after a call. That server may have sent earlier messages
// to the successor alone, which would store them after the later ones (I6).
type senders struct {
	stream     Stream
	syncs      uint64 // Stream.InterestSyncs before the flush
	flushed    bool   // the flush before the call has ended; it leaves out silent routes
	resumed    bool   // the routes that it has left out have answered or ended since
	subscribed bool   // the leader has got another subject
	published  bool   // the leader has taken a publish since the call
}

// watchSenders precedes the flush before a call.
func watchSenders(stream Stream) *senders {
	s := &senders{stream: stream, syncs: stream.InterestSyncs()}
	stream.Fence(func() { s.resumed = s.flushed })
	return s
}

// tookPublish records that the leader has taken a publish.
func (s *senders) tookPublish() { s.published = s.flushed }

// mayHaveOvertaken reports whether the leader may have taken a publish that is later than a held one.
func (s *senders) mayHaveOvertaken() bool {
	return s.published && (s.resumed || s.subscribed || s.stream.InterestSyncs() != s.syncs)
}

// Subscribed reports that the replica has subscribed to another subject of the stream.
func (h *Handover) Subscribed() {
	if h.attempt != nil {
		h.attempt.senders.subscribed = true
	}
}
