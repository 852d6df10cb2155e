package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

var testConsumer = &Consumer{
	Config: &api.ConsumerConfig{Name: "c", Durable: "c", AckPolicy: api.AckExplicit},
	State: &ConsumerState{
		Delivered: Position{5, 4}, AckFloor: Position{1, 1},
		Pending: map[uint64]Pending{3: {4, 17}}, Redelivered: map[uint64]uint64{3: 2},
	},
}

func messages(n int) (all []store.Message) {
	for i := range n {
		m := store.Message{Seq: store.Seq(3 * (i + 1)), Time: 1e18 + int64(i), Subject: fmt.Appendf(nil, "a.%d", i%3),
			Payload: bytes.Repeat([]byte{'x'}, i*7%100)}
		if i%2 == 0 {
			m.Header = []byte("NATS/1.0\r\nA: b\r\n\r\n")
		}
		all = append(all, m)
	}
	return all
}

func write(t testing.TB, msgs []store.Message, consumers ...*Consumer) []byte {
	t.Helper()
	var out bytes.Buffer
	st := api.StreamState{Msgs: uint64(len(msgs)), FirstSeq: 3, LastSeq: uint64(3*len(msgs) + 5), FirstTime: time.Unix(5, 0).UTC()}
	w, err := NewWriter(&out, st, consumers, 1e18)
	if err != nil {
		t.Fatal(err)
	}
	for i := range msgs {
		if err := w.Add(&msgs[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestArchive(t *testing.T) {
	want := messages(50)
	r, err := NewReader(bytes.NewReader(write(t, want, testConsumer)))
	if err != nil {
		t.Fatal(err)
	}
	if r.State.LastSeq != 155 || len(r.Consumers) != 1 ||
		fmt.Sprint(r.Consumers[0].State, r.Consumers[0].Config) != fmt.Sprint(testConsumer.State, testConsumer.Config) {
		t.Errorf("%+v, %+v", r.State, r.Consumers)
	}
	for i := range want {
		var m store.Message
		if err := r.Next(&m); err != nil || fmt.Sprint(m) != fmt.Sprint(want[i]) {
			t.Fatalf("%v, %+v, want %+v", err, m, want[i])
		}
	}
	for range 2 {
		if err := r.Next(&store.Message{}); err != io.EOF {
			t.Error(err)
		}
	}
}

// readAll reads an archive to its end or to what is wrong with it.
func readAll(b []byte) error {
	r, err := NewReader(bytes.NewReader(b))
	for err == nil {
		err = r.Next(&store.Message{})
	}
	return err
}

// An archive that ends early is refused wherever it was cut.
func TestCutArchive(t *testing.T) {
	b := write(t, messages(5), testConsumer)
	if err := readAll(b); err != io.EOF {
		t.Fatal(err)
	}
	for n := range b {
		if err := readAll(b[:n]); !errors.Is(err, ErrArchive) {
			t.Fatalf("%d of %d bytes: %v", n, len(b), err)
		}
	}
}

func TestBadArchives(t *testing.T) {
	refused := func(name string, change func(w *Writer, msgs []store.Message)) {
		t.Helper()
		var out bytes.Buffer
		w := &Writer{s2: s2.NewWriter(&out)}
		w.s2.Write([]byte(magic))
		change(w, messages(3))
		w.Close()
		if err := readAll(out.Bytes()); !errors.Is(err, ErrArchive) {
			t.Errorf("%s: %v", name, err)
		}
	}
	good := api.StreamState{Msgs: 3, FirstSeq: 3, LastSeq: 9}
	refused("no state", func(w *Writer, msgs []store.Message) { w.Add(&msgs[0]) })
	refused("wrong order", func(w *Writer, msgs []store.Message) {
		w.addJSON(stateName, good, 0)
		w.Add(&msgs[1])
		w.Add(&msgs[0])
	})
	refused("a message behind the last", func(w *Writer, msgs []store.Message) {
		w.addJSON(stateName, api.StreamState{Msgs: 1, FirstSeq: 3, LastSeq: 3}, 0)
		w.Add(&msgs[1])
	})
	refused("a missing consumer", func(w *Writer, msgs []store.Message) {
		w.addJSON(stateName, api.StreamState{Consumers: 1}, 0)
	})
	refused("a consumer without state", func(w *Writer, msgs []store.Message) {
		w.addJSON(stateName, api.StreamState{Consumers: 1}, 0)
		w.addJSON(consumerPrefix+"c", Consumer{Config: testConsumer.Config}, 0)
	})
	for _, st := range []api.StreamState{
		{Consumers: -1}, {LastSeq: 5}, {FirstSeq: 9, LastSeq: 5}, {Msgs: 6, FirstSeq: 1, LastSeq: 5},
		{FirstSeq: 1, LastSeq: 1<<64 - 1}, {Msgs: 1},
	} {
		refused(fmt.Sprintf("%+v", st), func(w *Writer, _ []store.Message) { w.addJSON(stateName, st, 0) })
	}
	refused("a huge entry", func(w *Writer, _ []store.Message) {
		w.addJSON(stateName, good, 0)
		w.s2.Write([]byte{1, 0, 3, 0, 0xff, 0xff, 0xff, 0xff, 0x0f, 'a'})
	})
}

func FuzzReader(f *testing.F) {
	f.Add(write(f, messages(3), testConsumer))
	for _, b := range oldArchives(f) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := readAll(b); err != io.EOF && !errors.Is(err, ErrArchive) {
			t.Error(err)
		}
	})
}
