package intake

import (
	"maps"
	"testing"

	"peregrine/jetstream/internal/transport/wire"
)

type valueMap map[string]string

func (v valueMap) SetValueLate(name string, value []byte) {
	if value == nil {
		delete(v, name)
	} else {
		v[name] = string(value)
	}
}

func (v valueMap) Values(visit func(string, []byte)) {
	for name, value := range v {
		visit(name, []byte(value))
	}
}

// During a rolling upgrade, a leader answers from the results that another release has stored.
func TestStoredFormatOfResults(t *testing.T) {
	stored := valueMap{"r": "\x63", "r.\x07\xac\x02": "\x02\x05\x01\x01\x02\x29"}

	var w wire.ResultWriter
	w.Add(wire.Result{Outcome: wire.Done, Answer: wire.PlainAck, Seq: 41})
	w.Add(wire.Result{Outcome: wire.Done, Answer: wire.PlainAck, Seq: 42})
	w.End()
	inMemory := table{id: 99, rows: []*row{{server: 7, start: 2, joined: 5}}}
	inMemory.add(inMemory.rows[0], 300, w.Bytes)
	written := valueMap{}
	inMemory.replicate(written)
	if !maps.Equal(written, stored) {
		t.Errorf("the values are %q, want %q", written, stored)
	}

	loaded := loadTable(stored, 1)
	r := loaded.find(7)
	if loaded.id != 99 || r.start != 2 || r.joined != 5 || r.results[0].number != 300 || string(r.results[0].bytes) != string(w.Bytes) {
		t.Errorf("table %d has the row %+v", loaded.id, r)
	}
	loaded.confirm(r, 301)
	if len(stored) != 1 {
		t.Errorf("confirmed results remain: %q", stored)
	}
}
