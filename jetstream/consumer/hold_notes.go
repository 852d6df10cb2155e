package consumer

import (
	"strings"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// A holdNote is the stored state of a held message that has a key, see holds.go.
type holdNote struct {
	verdict verdict
	subject string // of a removed message, or the name of its key
	reason  string // of a term
}

// verdict is the late ack for an earlier delivery.
type verdict uint64

const (
	noVerdict verdict = iota
	lateAck
	lateTerm
)

func readNote(value []byte) holdNote {
	var late, size uint64
	rest := readNumbers(value, &late, &size)
	size = min(size, uint64(len(rest)))
	return holdNote{verdict(late), string(rest[:size]), string(rest[size:])}
}

func (n holdNote) encode() []byte {
	value := fields.Append(nil, uint64(n.verdict), uint64(len(n.subject)))
	value = append(value, n.subject...)
	return append(value, n.reason...)
}

// note returns the note of a message, or an empty one. o may be nil.
func (o *keyOrder) note(seq store.Seq) holdNote {
	if o == nil || o.notes == 0 {
		return holdNote{}
	}
	return readNote(o.state.Attribute(numberedKey(attrHold, seq)))
}

func (o *keyOrder) saveNote(seq store.Seq, n holdNote) {
	key := numberedKey(attrHold, seq)
	if o.state.Attribute(key) == nil {
		o.notes++
	}
	o.state.SetAttribute(key, n.encode())
}

func (o *keyOrder) forgetNote(seq store.Seq) {
	if o.notes > 0 && o.state.Attribute(numberedKey(attrHold, seq)) != nil {
		o.state.SetAttribute(numberedKey(attrHold, seq), nil)
		o.notes--
	}
}

// clearKeyNames removes the names of keys from the notes, before the keys change. A new key cannot be derived from the name of
// an old one.
func clearKeyNames(state *store.ConsumerState) {
	for _, a := range state.Attributes() {
		if _, ok := numberOf(attrHold, a.Key); !ok {
			continue
		}
		if n := readNote(a.Value); strings.ContainsAny(n.subject, "*>") {
			n.subject = ""
			state.SetAttribute(a.Key, n.encode())
		}
	}
}
