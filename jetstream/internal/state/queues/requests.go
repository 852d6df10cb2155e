package queues

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// RedriveRequest is the body of CONSUMER.REDRIVE.
type RedriveRequest struct {
	Filter string `json:"filter,omitempty"` // on the original subject
	Seq    uint64 `json:"seq,omitempty"`    // of one dead letter in the target
	Limit  int    `json:"limit,omitempty"`
}

// RedriveDefault is the limit of a request without one.
const RedriveDefault = 1000

// Check refuses a request with a bad value.
func (r *RedriveRequest) Check() *api.Error {
	if r.Limit < 0 || (r.Filter != "" && !sublist.IsValidSubject(r.Filter)) {
		refusal := *api.ErrBadRequest.Err()
		refusal.Description += `: filter must be a subject, and limit must not be negative, for example {"filter": "orders.*", "limit": 100}`
		return &refusal
	}
	return nil
}

// RedriveResponse is the answer to CONSUMER.REDRIVE.
type RedriveResponse struct {
	api.Response
	Redriven  int    `json:"redriven"`
	Remaining uint64 `json:"remaining"` // matching dead letters that are still in the target
}

// Header marks the requests of a consumer to its target. They are batches of STREAM.MSG.GET and STREAM.MSG.DELETE, and use those
// subjects, so a client that writes them needs the same permissions.
const Header = "Peregrine-Letters"

// ListRequest asks a target for its first dead letters on a filter.
type ListRequest struct {
	Filter   string `json:"filter"`
	First    uint64 `json:"first,omitempty"`
	Last     uint64 `json:"last,omitempty"`  // 0: the last message
	Limit    int    `json:"limit,omitempty"` // 0 asks only for Count
	MaxBytes int    `json:"max_bytes,omitempty"`
}

// Valid reports whether the request is about dead letters.
func (r *ListRequest) Valid() bool {
	return strings.HasPrefix(r.Filter, Space) && sublist.IsValidSubject(r.Filter) && r.Limit >= 0
}

// These bound one list. Its first dead letter may be larger.
const ListMax, ListBytesMax = 4096, 768 << 10

// ListResponse is the answer to a ListRequest, and to a RemoveRequest.
type ListResponse struct {
	api.Response
	Identity    string `json:"identity,omitempty"` // of the target
	Last        uint64 `json:"last,omitempty"`     // sequence of the target
	Count       uint64 `json:"count,omitempty"`
	More        bool   `json:"more,omitempty"`
	DeadLetters []byte `json:"-"` // set by DecodeList; see CutDeadLetter
}

// EncodeList returns a response with those dead letters that have a sequence.
//
// Shape: the response as one line of JSON | '\n' | the dead letters, see AppendDeadLetter.
func EncodeList(r *ListResponse, deadLetters []store.Message) []byte {
	text, _ := json.Marshal(r) // it has only strings and numbers
	const usualNumbers = 24    // bytes
	size := 1
	for i := range deadLetters {
		size += usualNumbers + len(deadLetters[i].Subject) + len(deadLetters[i].Header) + len(deadLetters[i].Payload)
	}
	text = append(slices.Grow(text, size), '\n')
	for i := range deadLetters {
		if deadLetters[i].Seq != 0 {
			text = AppendDeadLetter(text, &deadLetters[i])
		}
	}
	return text
}

// DecodeList decodes the result of EncodeList, or a response that is only JSON. The result is never nil, and shares the memory of text.
func DecodeList(text []byte) (*ListResponse, error) {
	head, deadLetters, _ := bytes.Cut(text, []byte("\n"))
	r := &ListResponse{DeadLetters: deadLetters}
	return r, json.Unmarshal(head, r)
}

// RemoveRequest asks a target to remove dead letters that their consumer has again. A stream that was made anew ignores it.
type RemoveRequest struct {
	Target   string   `json:"target"`
	Identity string   `json:"identity"`
	Newest   int64    `json:"newest"` // time of the newest dead letter, in Unix nanoseconds
	Seqs     []uint64 `json:"seqs"`
	Taken    int64    `json:"taken,omitempty"` // time at which the consumer has taken the dead letters, for a backup
	// Leadership is the generation of the group and the term in which it has taken them, or zeros without a group.
	Leadership [2]uint64 `json:"leadership,omitzero"`
}

// Valid reports whether the request is within its limit.
func (r *RemoveRequest) Valid() bool { return len(r.Seqs) <= ListMax }

// AppendDeadLetter appends one element of ListResponse.DeadLetters.
//
// Shape, uvarints: sequence | time | the lengths of subject, header and payload; then those three.
func AppendDeadLetter(dst []byte, m *store.Message) []byte {
	dst = fields.Append(dst, uint64(m.Seq), uint64(m.Time), uint64(len(m.Subject)), uint64(len(m.Header)), uint64(len(m.Payload)))
	return append(append(append(dst, m.Subject...), m.Header...), m.Payload...)
}

// CutDeadLetter decodes the first dead letter of b, whose memory it shares. ok is false if there is no complete one.
func CutDeadLetter(b []byte) (m store.Message, rest []byte, ok bool) {
	r := fields.Reader{Rest: b}
	m.Seq = store.Seq(r.Number())
	m.Time = int64(r.Number())
	subject, header, payload := r.Number(), r.Number(), r.Number()
	m.Subject = r.Take(subject)
	m.Header = r.Take(header)
	m.Payload = r.Take(payload)
	if r.Failed() {
		return store.Message{}, nil, false
	}
	return m, r.Rest, true
}
