package intake

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
)

// Values is the part of engine.Group that holds a table.
type Values interface {
	SetValueLate(name string, value []byte)
	Values(visit func(name string, value []byte))
}

const (
	idName       = "r"
	resultPrefix = "r."
)

// table has the unconfirmed results of a stream.
type table struct {
	id     uint64
	values Values // nil for a stream without a group
	rows   []*row
}

// row is the state of one producer.
type row struct {
	server  peers.ServerID
	start   uint64
	joined  uint64   // assignment.Server.Joined
	results []result // by number

	// The rest belongs to one leadership.
	welcomed   bool
	rebuffered uint64 // the number of the next wire.Restage
	next       uint64 // the number to serve
	committed  uint64 // the results below this number may leave
	reported   uint64 // the results below this number have left
	flushing   bool   // results wait for a round trip on a route
	heardAt    int64  // steady time of the last record
}

// result has the results of one batch.
type result struct {
	number uint64
	name   string // of its value; empty without a group
	bytes  []byte
}

// loadTable reads the table of a group. id is used unless the group has taken over a table.
func loadTable(values Values, id uint64) table {
	t := table{id: id, values: values}
	values.Values(func(name string, value []byte) {
		if name == idName {
			t.id = cutNumber(&value)
		}
		if !strings.HasPrefix(name, resultPrefix) {
			return
		}
		key := []byte(name[len(resultPrefix):])
		server := peers.ServerID(cutNumber(&key))
		r := t.find(server)
		if r == nil {
			r = &row{server: server}
			t.rows = append(t.rows, r)
		}
		r.start = cutNumber(&value)
		r.joined = cutNumber(&value)
		r.results = append(r.results, result{cutNumber(&key), name, value})
	})
	for _, r := range t.rows {
		slices.SortFunc(r.results, func(a, b result) int { return cmp.Compare(a.number, b.number) })
	}
	return t
}

func cutNumber(b *[]byte) uint64 {
	n, size := binary.Uvarint(*b)
	*b = (*b)[max(size, 0):]
	return n
}

// replicate moves a table from memory into a new group.
func (t *table) replicate(values Values) {
	t.values = values
	values.SetValueLate(idName, binary.AppendUvarint(nil, t.id))
	for _, r := range t.rows {
		inMemory := r.results
		r.results = nil
		for _, e := range inMemory {
			t.add(r, e.number, e.bytes)
		}
	}
}

func (t *table) find(server peers.ServerID) *row {
	for _, r := range t.rows {
		if r.server == server {
			return r
		}
	}
	return nil
}

// add keeps a copy of the results of a batch.
func (t *table) add(r *row, number uint64, results []byte) {
	var room [len(resultPrefix) + 2*binary.MaxVarintLen64]byte
	head := binary.AppendUvarint(binary.AppendUvarint(room[:0], r.start), r.joined)
	value := slices.Concat(head, results)
	e := result{number: number, bytes: value[len(head):]}
	if t.values != nil {
		e.name = string(binary.AppendUvarint(binary.AppendUvarint(append(room[:0], resultPrefix...), uint64(r.server)), number))
		t.values.SetValueLate(e.name, value)
	}
	r.results = append(r.results, e)
}

// confirm deletes the results below a number.
func (t *table) confirm(r *row, low uint64) {
	n := len(r.results) - len(r.from(low))
	for i := 0; i < n && t.values != nil; i++ {
		t.values.SetValueLate(r.results[i].name, nil)
	}
	r.results = slices.Delete(r.results, 0, n)
	r.next = max(r.next, low)
}

// remove deletes a producer that will send nothing more.
func (t *table) remove(r *row) {
	t.confirm(r, ^uint64(0))
	t.rows = slices.DeleteFunc(t.rows, func(other *row) bool { return other == r })
}

// from returns the results from a number on.
func (r *row) from(number uint64) []result {
	i, _ := slices.BinarySearchFunc(r.results, number, func(e result, n uint64) int { return cmp.Compare(e.number, n) })
	return r.results[i:]
}
