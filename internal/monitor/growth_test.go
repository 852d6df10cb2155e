package monitor

import (
	"encoding/json"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"
)

// crowd returns connections out of order, with three subscriptions each.
func crowd(n int) (all []Conn) {
	for i := range n {
		all = append(all, Conn{ID: uint64(i*7919%n + 1), Opened: epoch, OutMsgs: int64(i % 13),
			Subs: []Sub{{Subject: "c", SID: "3"}, {Subject: "a", SID: "1"}, {Subject: "a", SID: "2"}}})
	}
	return all
}

// sharedConns hands out its records without copying them, so that only the page allocates.
type sharedConns struct{ fakeServer }

func (s *sharedConns) Conns(Query) []*Conn {
	all := make([]*Conn, len(s.conns))
	for i := range all {
		all[i] = &s.conns[i]
	}
	return all
}

func TestPageAllocatesNothingForOtherConnections(t *testing.T) {
	for _, request := range []request{
		&connzRequest{Sort: "msgs_to", List: true, Limit: 2},
		&subszRequest{List: true, Limit: 2},
	} {
		allocations := func(n int) float64 {
			m := New(&sharedConns{fakeServer{conns: crowd(n)}}, &testLog{})
			return testing.AllocsPerRun(5, func() {
				if _, err := request.answer(m); err != nil {
					t.Fatal(err)
				}
			})
		}
		if few, many := allocations(10), allocations(1000); many > few+2 {
			t.Errorf("%T: %v allocations beside 10 connections, %v beside 1,000", request, few, many)
		}
	}
}

func TestSubszPagesCutThroughConnections(t *testing.T) {
	m := New(&fakeServer{conns: crowd(4)}, &testLog{})
	for test, want := range map[string][]string{
		"":  {"1/1", "1/2", "1/3", "2/1", "2/2", "2/3", "3/1", "3/2", "3/3", "4/1", "4/2", "4/3"},
		"a": {"1/1", "1/2", "2/1", "2/2", "3/1", "3/2", "4/1", "4/2"},
	} {
		for offset := range len(want) + 1 {
			body, err := (&subszRequest{List: true, Test: test, Offset: offset, Limit: 5}).answer(m)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, s := range body.(*subsz).List {
				got = append(got, strconv.FormatUint(s.CID, 10)+"/"+s.SID)
			}
			if !slices.Equal(got, want[offset:min(offset+5, len(want))]) || body.(*subsz).Total != len(want) {
				t.Errorf("test %q, offset %d: %v of %d", test, offset, got, body.(*subsz).Total)
			}
		}
	}
}

// fixedAnswer is a request whose answer is its body.
type fixedAnswer struct{ body any }

func (fixedAnswer) read(*params)                   {}
func (f fixedAnswer) answer(*Monitor) (any, error) { return f.body, nil }

func TestPagesHaveTheFormatOfMarshalIndent(t *testing.T) {
	body := map[string]any{"z": crowd(500), "a": []int{}, "b": struct{}{}, "c": "<\xff>", "d": json.RawMessage(`{"x":[1, 2]}`),
		"e": []int(nil)}
	want, err := json.MarshalIndent(body, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	e, got := endpoint{request: func() request { return fixedAnswer{body} }}, httptest.NewRecorder()
	if err := e.serveJSON(nil, got, httptest.NewRequest("GET", "/", nil)); err != nil || got.Body.String() != string(want) {
		t.Errorf("error %v, page:\n%.500s\nwant:\n%.500s", err, got.Body, want)
	}
}

// unvisited fails if a page asks for figures of each stream.
type unvisited struct {
	fakeStreams
	t *testing.T
}

func (u *unvisited) Totals() JetStreamTotals {
	u.t.Error("the page visits all streams")
	return JetStreamTotals{}
}

func TestVarzVisitsNoStream(t *testing.T) {
	if v := New(&fakeServer{streams: &unvisited{t: t}}, &testLog{}).varz(epoch); v.JetStream.Stats.Storage != 70 {
		t.Errorf("%+v", v.JetStream.Stats)
	}
}
