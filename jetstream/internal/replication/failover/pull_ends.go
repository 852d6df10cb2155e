package failover

import (
	"bytes"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/transport/notes"
)

// Many clients subscribe to a wildcard, and give each pull request its own reply subject. Their copies keep a subscriber after the end
// of the request. So a leader notes that end in the entry of the last delivery, or of its own status. For a follower the request
// expires at that moment. It still gets a status if the leader fails within expirySlack, because the last message may be lost then.
//
// A note has only the reply subject. It must not end another request on that subject, whose client would wait for its timeout:
//
//	the leader notes nothing    if the subject has a literal subscription, or another waiting request
//	a follower ignores a note   if it has seen the subject twice, or may have missed an earlier request

// endSearchMax is the number of a consumer's newest copies among which a follower looks for an ended request.
const endSearchMax = 1024

// NoteEnd tells the followers that a request has got its last message. It runs in a task of the leader.
func (s *Successor) NoteEnd(consumer, reply string) {
	if namespace, ok := s.stream.Handle().Account.Namespace.(port.CaptureNamespace); ok && namespace.HasLiteral(reply) {
		return
	}
	note := append(notes.PullEnded.Append(s.shard.Scratch().Take()), consumer...)
	note = append(append(note, ' '), reply...)
	s.group.TellLate(note)
	s.shard.Scratch().Return(note)
}

// hearEnd handles a note of the kind notes.PullEnded.
func (s *Successor) hearEnd(body []byte) {
	consumer, reply, _ := bytes.Cut(body, []byte{' '})
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	l := s.pulls.byConsumer[string(consumer)]
	if l == nil {
		return
	}
	for i := len(l.copies) - 1; i >= max(len(l.copies)-endSearchMax, 0); i-- {
		if c := &l.copies[i]; c.reply == string(reply) {
			c.ended = s.shard.Env().Now()
			return
		}
	}
}

// distrustEnds follows a change of the leader. The replica may be about to apply notes for requests that it has not seen.
func (s *Successor) distrustEnds(now int64) {
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	s.pulls.completeFrom = now + int64(copyMargin)
}

func (c *pullCopy) endedBefore(at int64) bool { return c.ended != 0 && c.ended < at && !c.ambiguous }
