package stream

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/fastpath"
)

// lightHeaders are the headers whose checks use only memory, and that remove no messages.
var lightHeaders = api.SetOf(api.HeaderMsgID, api.HeaderExpectedStream, api.HeaderExpectedLastSeq,
	api.HeaderExpectedLastSubjectSeq, api.HeaderExpectedLastMsgID)

// lightMembers is the number of active matching members up to which a publish counts as light.
const lightMembers = 256

// Light reports whether Publish of m reads no file and takes little time. It changes nothing
// that a client can see.
func (s *Stream) Light(m *Message) bool {
	if s.decider.forbidden.Has(fastpath.OnLoop) || s.Removals() || isFast(m.Reply) || m.delivered() {
		return false
	}
	if len(s.members.all) > lightMembers && len(s.members.active.match(m.Subject)) > lightMembers {
		return false
	}
	s.decider.read(m.Header)
	if s.decider.header.Set.Any(^lightHeaders) {
		return false
	}
	if s.decider.header.Has(api.HeaderExpectedLastSubjectSeq) && bytes.ContainsAny(m.Subject, "*>") {
		return false
	}
	hasID := s.decider.header.Has(api.HeaderMsgID)
	if s.ids.savesFor(m, hasID) || (hasID && m.forwarded()) { // the id of a copy is saved at once
		return false
	}
	if len(s.config.Sources) > 0 && hasID {
		if _, known := s.ids.find(s.decider.header.Value(m.Header, api.HeaderMsgID), 0); known { // repeats reads that message
			return false
		}
	}
	return s.messages.Light(m.Subject, len(m.Subject)+len(m.Header)+len(m.Payload))
}
