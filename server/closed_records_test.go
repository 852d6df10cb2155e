package server

import (
	"strings"
	"testing"

	"peregrine/internal/base/memory"
)

func TestClosedRecordsFitTheBudget(t *testing.T) {
	pool := memory.New(8<<20, true).Pool(memory.ClosedClients)
	r := closedRecords{max: 1000}
	r.bytes.Attach(pool)
	check := func(name string, least, most int) {
		t.Helper()
		for id := range uint64(2000) {
			r.add(ConnInfo{ID: id, Name: name})
		}
		got := r.list()
		if len(got) < least || len(got) > most || got[0].ID != uint64(2000-len(got)) || pool.Used() > pool.Limit() {
			t.Errorf("%d records use %d of %d bytes", len(got), pool.Used(), pool.Limit())
		}
	}
	check(strings.Repeat("n", 4000), 150, 250)
	check("", 1000, 1000)
}

func TestListOfClosedRecordsCopiesNone(t *testing.T) {
	r := closedRecords{max: 10}
	r.add(ConnInfo{ID: 1})
	if first, second := r.list(), r.list(); first[0] != second[0] {
		t.Error("each list has its own copy of the record")
	}
}
