package wire

import (
	"bytes"
	"encoding/binary"

	"peregrine/internal/base/fields"
)

// Outcome is what happened to a message. Its numeric values are persisted.
type Outcome uint8

const (
	// Unknown means that the stream may or may not have the message.
	Unknown Outcome = iota
	// Done means that the stream has the message, or that the consumer has handled it.
	Done
	// Buffered means that the message waits in the leader's memory for the commit of its atomic batch.
	Buffered
	// Refused means that the stream's rules or limits have refused the message.
	Refused
	// Unserved means that the message has not reached the stream's rules.
	Unserved

	// repeated marks a range of copies of the previous result. It exists only in the encoding.
	repeated Outcome = 255
)

// Answer says what a publisher with a reply subject gets. Its numeric values are persisted.
type Answer uint8

const (
	// NoAnswer means that no answer is sent.
	NoAnswer Answer = iota
	// PlainAck is a PubAck with only the sequence.
	PlainAck
	// BodyAnswer is Details.Body, which may be empty.
	BodyAnswer
	// NoResponders is the "no responders" status.
	NoResponders
)

// A Result is the leader's decision about one message. Its bytes are borrowed.
type Result struct {
	Outcome Outcome
	Answer  Answer
	Seq     uint64   // 0: none
	Details *Details // nil for most results
}

// Details are the rare parts of a result.
type Details struct {
	Body    []byte
	Earlier [][]byte // the answers of a fast batch that precede the last one
	Reason  string   // of a refusal

	// The rest is for a traced message, see port.Traced.
	Subject, TraceError string
	Nobody              bool
}

// A ResultWriter encodes results. Adjacent results without details are encoded as one range if their sequences are consecutive or 0.
// So are equal refusals, which can be much larger than their messages.
type ResultWriter struct {
	Bytes   []byte
	first   Result // of the open range
	count   uint64
	refusal []byte // encoding of the previous result, if it has details and no sequence
}

// Add adds the result of the next message.
func (w *ResultWriter) Add(r Result) {
	expected := w.first
	if expected.Seq != 0 {
		expected.Seq += w.count
	}
	if w.count > 0 && r == expected {
		w.count++
		return
	}
	if r.Details == nil {
		w.End()
		w.first = r
		w.count = 1
		w.refusal = nil
		return
	}
	if w.refusal != nil && bytes.Equal(appendDetailed(w.Bytes[len(w.Bytes):], r), w.refusal) {
		w.first = Result{Outcome: repeated}
		w.count++
		return
	}
	w.End()
	at := len(w.Bytes)
	w.Bytes = appendDetailed(w.Bytes, r)
	w.refusal = nil
	if r.Seq == 0 {
		w.refusal = w.Bytes[at:]
	}
}

func appendDetailed(b []byte, r Result) []byte {
	d := r.Details
	b = appendRange(b, r, 0)
	b = appendBytes(appendBytes(appendBytes(appendBytes(b, d.Body), d.Reason), d.Subject), d.TraceError)
	nobody := byte(0)
	if d.Nobody {
		nobody = 1
	}
	b = binary.AppendUvarint(append(b, nobody), uint64(len(d.Earlier)))
	for _, answer := range d.Earlier {
		b = appendBytes(b, answer)
	}
	return b
}

// End completes Bytes.
func (w *ResultWriter) End() {
	if w.count > 0 {
		w.Bytes = appendRange(w.Bytes, w.first, w.count)
		w.count = 0
	}
}

func appendRange(dst []byte, first Result, count uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(append(dst, byte(first.Outcome), byte(first.Answer)), count), first.Seq)
}

// A ResultReader decodes the bytes of a ResultWriter.
type ResultReader struct {
	Bytes []byte
	last  Result
	left  uint64 // of its range
}

// earlierMax bounds Details.Earlier. A message causes at most a gap, a flow acknowledgement and an error.
const earlierMax = 8

// Next returns the result of the next message. A missing or malformed result is Unknown.
func (r *ResultReader) Next() Result {
	if r.left > 0 {
		r.left--
		if r.last.Seq != 0 {
			r.last.Seq++
		}
		return r.last
	}
	f := fields.Reader{Rest: r.Bytes}
	previous := r.last
	r.last = Result{Outcome: Outcome(f.Byte()), Answer: Answer(f.Byte())}
	count := f.Number()
	r.last.Seq = f.Number()
	if r.last.Outcome == repeated {
		r.last = previous
	}
	if count > 0 {
		r.left = count - 1
	} else if !f.Failed() {
		d := &Details{Body: f.Bytes(), Reason: string(f.Bytes()), Subject: string(f.Bytes()), TraceError: string(f.Bytes())}
		d.Nobody = f.Byte() != 0
		for range min(f.Number(), earlierMax) {
			d.Earlier = append(d.Earlier, f.Bytes())
		}
		r.last.Details = d
	}
	r.Bytes = f.Rest
	if f.Failed() {
		*r = ResultReader{}
	}
	return r.last
}
