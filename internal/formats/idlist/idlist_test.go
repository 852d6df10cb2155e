package idlist

import (
	"reflect"
	"slices"
	"testing"

	"peregrine/jetstream/store"
)

func FuzzIDs(f *testing.F) {
	f.Add(Append(nil, ID{1, 2, []byte("id")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		id, rest, ok := Cut(b)
		if again, _, _ := Cut(Append(nil, id)); ok && (len(rest) >= len(b) || !reflect.DeepEqual(again, id)) {
			t.Errorf("%+v has become %+v", id, again)
		}
	})
}

func TestNewestDropsTheOldestLists(t *testing.T) {
	const added = CopyBytes/ListBytes + 10
	var n Newest
	id := make([]byte, ListBytes)
	for seq := range store.Seq(added) {
		n.Add(ID{Seq: seq + 1, ID: id})
	}
	last := slices.Collect(All(n.Lists[len(n.Lists)-1]))
	if len(n.Lists) != CopyBytes/ListBytes-1 || last[0].Seq != added {
		t.Errorf("%d lists end with sequence %d", len(n.Lists), last[0].Seq)
	}
}
