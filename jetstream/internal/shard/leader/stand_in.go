package leader

import (
	"bytes"
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/mirrorcheck"
)

// This file has both ends of the check that a mirror is a complete copy of its origin, see package mirrorcheck.

// servesMirror reports whether a mirror has created a consumer.
func servesMirror(c *api.ConsumerConfig) bool {
	return c.Sourcing && c.Metadata["_nats.mirror.stream"] != ""
}

// describeOrigin appends a header block with the description of s to dst. header is the rest of the block.
func describeOrigin(dst, header []byte, s *Stream) []byte {
	o := mirrorcheck.Describe(s.rules.Config())
	st, _ := s.rules.State()
	o.Msgs, o.LastSeq = st.Msgs, st.LastSeq
	return codec.AppendHeaderAdd(dst, header, mirrorcheck.Header, o.String())
}

// tellMirrors sends the description of s to its mirrors after an update. A busy consumer sends no heartbeat.
func tellMirrors(s *Stream) {
	for _, c := range s.byName() {
		if servesMirror(c.config) {
			header := describeOrigin(nil, codec.AppendHeaderEnd(codec.AppendHeaderStatus(nil, 100, "Idle Heartbeat")), s)
			tellSubscriber(c, header)
		}
	}
}

// standIn is what a mirror knows about its origin.
type standIn struct {
	origin  *mirrorcheck.Origin // nil: the origin has not described itself
	lacks   bool                // the mirror had fewer messages at the last comparison
	doubted bool                // a stream of the origin's name has begun, and the consumer has sent nothing since

	rival   bool // another mirror stands for a different stream with the origin's name
	rivalAt int64
}

// rivalInterval is the time between two searches for a rival, which visit all streams of the account.
const rivalInterval = int64(10 * time.Second)

// heard handles the header of an answer or a message from the origin's consumer. Only a status or an answer describes the
// origin, because a stored message may have any header.
func (in *standIn) heard(s *Stream, header []byte, describes bool) {
	in.doubted = false
	if !describes || !s.rules.Config().MirrorDirect {
		return
	}
	o, ok := mirrorcheck.Parse(string(codec.HeaderGet(header, mirrorcheck.Header)))
	if !ok {
		return
	}
	in.origin = &o
	st, _ := s.rules.State()
	if lacks, known := o.Lacks(st.Msgs, st.LastSeq); known {
		in.lacks = lacks
	}
}

// isStatus reports whether a consumer has sent a heartbeat rather than a stored message. Stored messages have a reply subject.
func isStatus(header, reply []byte) bool {
	return len(reply) == 0 && bytes.HasPrefix(header, []byte("NATS/1.0 100 "))
}

// allowed reports whether the mirror s may answer direct gets under the name of its origin.
func (in *standIn) allowed(s *Stream) bool {
	cfg := s.rules.Config()
	if cfg.Mirror == nil || in.doubted || in.lacks || !mirrorcheck.SelectsAll(cfg) {
		return false
	}
	streams := s.set.shared.Streams
	local := streams.Stream(s.handle.Account, cfg.Mirror.Name)
	switch {
	case apiOfOrigin(s, cfg) == "":
		if local == nil || !streams.InOtherCluster(s.handle.Account, local.Name) { // the origin's clients must read their own writes
			return false
		}
		o := mirrorcheck.Describe(local)
		return o.Allows(cfg)
	case local != nil && local.Name != cfg.Name, in.hasRival(s, cfg): // the gets are for another stream of that name
		return false
	}
	return in.origin == nil || in.origin.Allows(cfg)
}

// hasRival reports whether another mirror stands for a different stream with the origin's name. Of such mirrors, the one with the
// lowest name answers.
func (in *standIn) hasRival(s *Stream, cfg *api.StreamConfig) bool {
	if now := s.set.now; in.rivalAt == 0 || now >= in.rivalAt+rivalInterval {
		in.rivalAt = now
		in.rival = slices.ContainsFunc(s.set.shared.Streams.All(s.handle.Account), func(c *api.StreamConfig) bool {
			return c.Name < cfg.Name && c.MirrorDirect && c.Mirror != nil && c.Mirror.Name == cfg.Mirror.Name &&
				apiOfOrigin(s, c) != apiOfOrigin(s, cfg)
		})
	}
	return in.rival
}

// apiOfOrigin returns the prefix under which a mirror beside s reaches its origin, or "" if that is in the same account and domain.
func apiOfOrigin(s *Stream, mirror *api.StreamConfig) string {
	e := mirror.Mirror.External
	if e == nil || e.APIPrefix == api.Prefix || (s.env.Domain != "" && e.APIPrefix == "$JS."+s.env.Domain+".API") {
		return ""
	}
	return e.APIPrefix
}
