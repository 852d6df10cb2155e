package stream

import (
	"encoding/json"
	"errors"
	"math/big"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A counter is a subject whose newest message contains a running total, {"val":"12"}. Publishers send increments in a
// header. Totals have arbitrary precision.
//
// A stream may collect counters from other streams. It knows the last total of each
// and adds the difference. The header Nats-Counter-Sources stores these totals by
// stream and subject.
type total struct {
	value   big.Int
	sources map[string]map[string]string
}

// counterValue is the payload of a counter's message.
type counterValue struct {
	Value string `json:"val"`
}

// notWithIncrement are the headers that may not be combined with an increment.
var notWithIncrement = api.SetOf(api.HeaderRollup, api.HeaderExpectedStream, api.HeaderExpectedLastMsgID,
	api.HeaderExpectedLastSubjectSeqSubject, api.HeaderExpectedLastSeq, api.HeaderExpectedLastSubjectSeq)

// checkIncrement checks a message with an increment.
func (d *Decider) checkIncrement(m *Message) *api.Error {
	op := &d.op
	h := &d.header
	var n big.Int
	if _, ok := n.SetString(string(h.Value(op.Header, api.HeaderIncr)), 10); !ok {
		return api.ErrMessageIncrInvalid.Err()
	}
	switch {
	case m.Sourced:
	case !d.config.AllowMsgCounter:
		return api.ErrMessageIncrDisabled.Err()
	case len(op.Payload) > 0:
		return api.ErrMessageIncrPayload.Err()
	case h.Set.Any(notWithIncrement):
		return api.ErrMessageIncrInvalid.Err()
	}
	return nil
}

// count builds the message with the new total of the subject, and returns that total.
func (d *Decider) count(m *Message, batch *buffered) (string, *api.Error) {
	op := &d.op
	h := &d.header
	if !h.Has(api.HeaderIncr) {
		return "", api.ErrMessageIncrMissing.Err()
	}
	t, err := d.total(batch)
	if errors.Is(err, store.ErrUnavailable) {
		return "", api.ErrStreamStoreFailed.WithError(err)
	}
	if err != nil {
		return "", api.ErrMessageCounterBroken.Err()
	}
	var n big.Int
	n.SetString(string(h.Value(op.Header, api.HeaderIncr)), 10)
	if origin := h.Value(op.Header, api.HeaderStreamSource); origin != nil {
		if !t.follow(string(origin), op, &n) {
			return "", api.ErrMessageCounterBroken.Err()
		}
		d.setHeader(api.HeaderIncr, n.String())
	}
	t.value.Add(&t.value, &n)
	value := t.value.String()
	d.buffer.payload = append(append(append(d.buffer.payload[:0], `{"val":"`...), value...), `"}`...)
	op.Payload = d.buffer.payload
	if len(t.sources) > 0 {
		text, err := json.Marshal(t.sources)
		if err != nil {
			return "", api.ErrMessageCounterBroken.Err()
		}
		d.setHeader(api.HeaderCounterSources, string(text))
	}
	if most := d.options.MaxPayload; most > 0 && len(op.Header)+len(op.Payload) > most {
		return "", api.ErrStreamMessageExceedsMaximum.Err()
	}
	if batch != nil {
		batch.total = t
	}
	return value, d.checkSize(m, m.Sourced)
}

// follow is for a message from another stream. It changes n to the difference between
// that stream's new total and the last one that came from there.
func (t *total) follow(origin string, op *Op, n *big.Int) bool {
	var v counterValue
	if json.Unmarshal(op.Payload, &v) != nil {
		return false
	}
	fields := strings.Split(origin, " ")
	stream, subject := fields[0], string(op.Subject)
	if len(fields) >= 5 {
		subject = fields[4]
	}
	var now, before big.Int
	now.SetString(v.Value, 10)
	before.SetString(t.sources[stream][subject], 10)
	if t.sources == nil {
		t.sources = make(map[string]map[string]string)
	}
	if t.sources[stream] == nil {
		t.sources[stream] = make(map[string]string)
	}
	t.sources[stream][subject] = now.String()
	n.Sub(&now, &before)
	return true
}

// total returns the running total of the message's subject. A total in the batch
// overrides the stored one.
func (d *Decider) total(batch *buffered) (*total, error) {
	if batch != nil {
		if v := batch.subjects[string(d.op.Subject)]; v != nil && v.counter != nil {
			return v.counter, nil
		}
	}
	t := &total{}
	seq := d.messages.NewestOf(d.op.Subject)
	if seq == 0 {
		return t, nil
	}
	var m store.Message
	if err := d.messages.Load(seq, &m); err != nil {
		return nil, d.messages.OrLost(seq, err)
	}
	var v counterValue
	if err := json.Unmarshal(m.Payload, &v); err != nil {
		return nil, err
	}
	t.value.SetString(v.Value, 10)
	var h api.Headers
	h.Parse(m.Header)
	if sources := h.Value(m.Header, api.HeaderCounterSources); sources != nil {
		if err := json.Unmarshal(sources, &t.sources); err != nil {
			return nil, err
		}
	}
	return t, nil
}
