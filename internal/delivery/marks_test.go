package delivery

import (
	"slices"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

func FuzzMarks(f *testing.F) {
	f.Add([]byte("workers "+markPrefix+"s"), uint64(1), uint64(2), uint64(3))
	f.Add([]byte(markPrefix+" "+markPrefix+"p00 "+markPrefix+"x"), ^uint64(0), uint64(1), uint64(0))
	f.Fuzz(func(t *testing.T, groups []byte, server, number, start uint64) {
		findMark(groups)
		var m marking
		want := peers.Position{Server: peers.ServerID(server), Number: number, Start: start}
		m.set(want)
		if mark, key := findMark(codec.Names("workers " + m.name)); mark != markPosition || positionOf(key) != want || !isMark(m.name) {
			t.Fatalf("%q is read as %q with %+v", m.name, mark, positionOf(key))
		}
	})
}

type noPositions struct{}

func (noPositions) Position(int, string, []byte) peers.Position { return peers.Position{} }

// namedReceiver adds its name to a list for each message.
type namedReceiver struct {
	name string
	list *[]string
}

func (r namedReceiver) Receive(*Dispatcher, *Message, *Subscription) bool {
	*r.list = append(*r.list, r.name)
	return true
}

type namedStream struct{ namedReceiver }

func (namedStream) IsStream() {}

// Version 0.3.0 sends a publish that has waited for a leader twice: at once for the subscribers, and later for the stream.
func TestMarksOfThePreviousRelease(t *testing.T) {
	h := newHouse(t)
	h.hub.SetSequencer(noPositions{})
	acc := h.accounts["A"]
	d := h.hub.Dispatchers()[0]
	var got []string
	for _, r := range []Receiver{namedReceiver{"client", &got}, namedStream{namedReceiver{"stream", &got}}} {
		if err := acc.Interest.Insert("s", "", 0, 1, &Subscription{Via: r}); err != nil {
			t.Fatal(err)
		}
	}
	h.connect("A")
	route := &Origin{Dispatcher: d, Conn: h.newest.Load().Conn, Kind: account.Routes, Relays: true}
	key := strings.Repeat("01", keyBytes-1)
	for mark, want := range map[string]string{
		"s":              "client",
		"t" + key + "00": "client stream",
		"r" + key + "00": "stream",
		"r" + key + "01": "",
	} {
		done := make(chan []string)
		d.Loop.PostTask(func() {
			got = nil
			d.Relay(route, acc, &codec.Frame{Subject: []byte("s"), HeaderLen: -1}, codec.Names(markPrefix+mark), nil, nil)
			done <- slices.Sorted(slices.Values(got))
		})
		if receivers := strings.Join(recv(t, done), " "); receivers != want {
			t.Errorf("mark %s reaches %q, want %q", mark, receivers, want)
		}
	}
}
