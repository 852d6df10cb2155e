package stream

import (
	"reflect"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

func TestOpEncoding(t *testing.T) {
	ops := []Op{
		{Kind: OpStore, Time: 5, Subject: []byte("a"), Header: []byte("h"), Payload: []byte("p"), ID: []byte("id"), TTL: store.TTLNever,
			Rollup: api.RollupAll, Scheduler: []byte("s")},
		{Kind: OpSkip, Time: -1, Subject: []byte("a"), ID: []byte("id")},
		{Kind: OpRemove, Seq: 1 << 60, Erase: true},
		{Kind: OpRemoveSet, Payload: []byte{1}},
		{Kind: OpPurge, Subject: []byte("a.>"), Keep: 7, Seq: 9},
		{Kind: OpConfigure, Payload: []byte("{}")},
	}
	var all []byte
	for i := range ops {
		all = AppendOp(all, &ops[i])
	}
	rest := all
	for i := range ops {
		op, more, err := DecodeOp(rest)
		if err != nil || !reflect.DeepEqual(op, ops[i]) {
			t.Fatalf("%+v, %v, want %+v", op, err, ops[i])
		}
		one := rest[:len(rest)-len(more)]
		for n := range one {
			if _, _, err := DecodeOp(one[:n:n]); err == nil {
				t.Fatalf("operation %d is accepted after %d of %d bytes", i, n, len(one))
			}
		}
		rest = more
	}
}

func FuzzDecodeOp(f *testing.F) {
	f.Add(AppendOp(nil, &Op{Kind: OpStore, Time: 5, Subject: []byte("a"), Payload: []byte("p")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		op, rest, err := DecodeOp(b)
		if err != nil {
			return
		}
		again, _, err := DecodeOp(AppendOp(nil, &op))
		if err != nil || !reflect.DeepEqual(op, again) || len(rest) >= len(b) {
			t.Fatalf("%+v, %+v, %v", op, again, err)
		}
	})
}
