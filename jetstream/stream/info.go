package stream

import (
	"bytes"
	"encoding/json/jsontext"
	"math"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// State returns the stream's state for the API.
func (s *Stream) State() (api.StreamState, error) {
	st, err := s.messages.State()
	return api.StreamState{
		Msgs: st.Msgs, Bytes: st.Bytes,
		FirstSeq: uint64(st.First), FirstTime: nanos.Time(st.FirstTime),
		LastSeq: uint64(st.Last), LastTime: nanos.Time(st.LastTime),
		NumSubjects: st.Subjects, NumDeleted: int(min(st.NumDeleted, math.MaxInt)),
		Consumers: s.members.visible,
	}, err
}

// A SubjectPage is a page of the subjects for STREAM.INFO, with their numbers of messages. It is valid until the stream changes.
//
//	NewSubjectPage ─▶ Reserve ─▶ the caller encodes the response ─▶ Fill
type SubjectPage struct {
	Paged api.Paged
	Bytes int64 // of its JSON; 0 if it is empty

	messages *store.Queries
	filter   store.Filter
	count    int
	members  []byte // the JSON of the first subjects; of all, if it has Bytes bytes
}

// keptPageBytes is the size up to which a page is kept while it is measured. Fill then needs no second search.
const keptPageBytes = 64 << 10

// NewSubjectPage measures the page that a request asks for. The page ends early only if its JSON would exceed most bytes.
func NewSubjectPage(messages *store.Queries, r *api.StreamInfoRequest, most int64) SubjectPage {
	if r.SubjectsFilter == "" {
		return SubjectPage{}
	}
	p := SubjectPage{messages: messages, filter: store.NewFilter(r.SubjectsFilter)}
	total, known := messages.NumSubjects(p.filter)
	from, at := max(r.Offset, 0), 0
	limit := api.SubjectDetailsLimit
	var member []byte
	if !known || from < total {
		messages.Subjects(p.filter, func(subject string, msgs uint64) bool {
			if at++; at > from && p.count < limit {
				messages.Spend(1)
				member = appendSubject(member[:0], subject, msgs)
				if p.count > 0 && p.Bytes+int64(len(member)) > most {
					limit = p.count
				} else {
					p.count++
					p.Bytes += int64(len(member))
					if p.Bytes <= keptPageBytes {
						p.members = append(p.members, member...)
					}
				}
			}
			return !known || p.count < limit
		})
	}
	if !known {
		total = at
	}
	if total > 0 {
		_, _, p.Paged = api.Page(r.Offset, total, limit)
		p.Paged.Offset = from
	}
	return p
}

// appendSubject appends a member of the JSON object, and a comma.
func appendSubject(dst []byte, subject string, msgs uint64) []byte {
	dst, _ = jsontext.AppendQuote(dst, subject) // it replaces invalid UTF-8
	return append(strconv.AppendUint(append(dst, ':'), msgs, 10), ',')
}

// Reserve gives a state the placeholder that Fill replaces.
func (p *SubjectPage) Reserve(st *api.StreamState) {
	if p.count > 0 {
		st.Subjects = map[string]uint64{"": 0}
	}
}

// Fill returns an encoded response with the page in place of the placeholder.
func (p *SubjectPage) Fill(response []byte) []byte {
	const begin, placeholder = `"subjects":{`, `"":0` // in a string, the quotes would be escaped
	before, after, found := bytes.Cut(response, []byte(begin+placeholder))
	if !found {
		return response
	}
	body := make([]byte, 0, int64(len(response))+p.Bytes)
	body = append(append(body, before...), begin...)
	if p.Bytes <= keptPageBytes {
		return append(append(body, p.members[:p.Bytes-1]...), after...)
	}
	at := 0
	p.messages.Subjects(p.filter, func(subject string, msgs uint64) bool {
		if at++; at > p.Paged.Offset {
			p.messages.Spend(1)
			body = appendSubject(body, subject, msgs)
		}
		return at < p.Paged.Offset+p.count
	})
	return append(body[:len(body)-1], after...)
}

// ReserveDeleted gives a state the placeholder that FillDeleted replaces.
func ReserveDeleted(st *api.StreamState) {
	if st.NumDeleted > 0 {
		st.Deleted = []uint64{0}
	}
}

// FillDeleted returns an encoded response with the missing sequences in place of the placeholder. st is the present state.
func FillDeleted(messages *store.Queries, response []byte, st *api.StreamState) []byte {
	const begin, placeholder = `"deleted":[`, "0"
	before, after, found := bytes.Cut(response, []byte(begin+placeholder))
	if !found {
		return response
	}
	digits := len(strconv.FormatUint(st.LastSeq, 10))
	body := make([]byte, 0, len(response)+st.NumDeleted*(digits+1))
	body = append(append(body, before...), begin...)
	messages.Deleted(func(first, last store.Seq) bool {
		for seq := first; seq <= last; seq++ {
			messages.Spend(1)
			body = append(strconv.AppendUint(body, uint64(seq), 10), ',')
		}
		return true
	})
	return append(bytes.TrimSuffix(body, []byte(",")), after...)
}
