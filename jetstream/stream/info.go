package stream

import (
	"math"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// State returns the stream's state for the API.
func (s *Stream) State() (api.StreamState, error) {
	st, err := s.messages.State()
	return api.StreamState{
		Msgs: st.Msgs, Bytes: st.Bytes,
		FirstSeq: uint64(st.First), FirstTime: timeOf(st.FirstTime),
		LastSeq: uint64(st.Last), LastTime: timeOf(st.LastTime),
		NumSubjects: st.Subjects, NumDeleted: int(min(st.NumDeleted, math.MaxInt)),
		Consumers: s.visible(),
	}, err
}

// visible returns the number of consumers that clients can see.
func (s *Stream) visible() (n int) {
	for _, m := range s.members.all {
		if !m.hidden {
			n++
		}
	}
	return n
}

func timeOf(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos).UTC()
}

// AddDetails adds the details that a request for STREAM.INFO asks for: the deleted
// sequences, and the subjects that match a filter with their numbers of messages. It
// returns the description of the page of subjects.
func (s *Stream) AddDetails(st *api.StreamState, r *api.StreamInfoRequest) (p api.Paged) {
	return s.AddDetailsWhile(st, r, func(string) bool { return true })
}

// AddDetailsWhile is AddDetails with a page that ends after the first subject for which more returns false.
func (s *Stream) AddDetailsWhile(st *api.StreamState, r *api.StreamInfoRequest, more func(subject string) bool) (p api.Paged) {
	if r.DeletedDetails {
		st.Deleted = s.messages.AppendDeleted(st.Deleted)
	}
	if r.SubjectsFilter == "" {
		return p
	}
	filter := store.NewFilter(r.SubjectsFilter)
	total, known := s.messages.NumSubjects(filter)
	from, at := max(r.Offset, 0), 0
	limit := api.SubjectDetailsLimit
	subjects := make(map[string]uint64) // it grows in small steps
	if !known || from < total {
		s.messages.Subjects(filter, func(subject string, msgs uint64) bool {
			if at++; at > from && len(subjects) < limit {
				s.messages.Spend(3)
				subjects[subject] = msgs
				if !more(subject) {
					limit = len(subjects)
				}
			}
			return !known || len(subjects) < limit
		})
	}
	if !known {
		total = at
	}
	if total == 0 {
		return p
	}
	_, _, p = api.Page(r.Offset, total, limit)
	p.Offset = from
	st.Subjects = subjects
	return p
}
