package wire

import (
	"bytes"
	"reflect"
	"testing"

	"peregrine/internal/seams/peers"
)

// lane takes so many frames, and then is full.
type lane struct {
	frames [][]byte
	room   int
}

func (l *lane) Send(_ peers.ServerID, _ peers.Lane, frame []byte) bool {
	if len(l.frames) >= l.room {
		return false
	}
	l.frames = append(l.frames, bytes.Clone(frame))
	return true
}

const peer = 2

// loopback returns an exchange, which the tests give its own frames.
func loopback(l *lane, received *[]Record) *Exchange {
	keep := func(_ peers.ServerID, r Record) {
		r.Body = bytes.Clone(r.Body)
		*received = append(*received, r)
	}
	x := &Exchange{Self: 1, Network: l, Levels: new(peers.Levels), Limit: func() int64 { return 1 << 30 }, Leaders: keep, Producers: keep}
	x.Levels.SetPeer(peer, peers.LevelOldest)
	x.Connected(peers.Peer{Server: peer})
	return x
}

func deliver(t *testing.T, x *Exchange, l *lane) {
	for _, frame := range l.frames {
		if err := x.Receive(peer, peers.LaneEntries, frame); err != nil || len(frame) > peers.FrameBytesMax {
			t.Fatalf("a frame of %d bytes: %v", len(frame), err)
		}
	}
	l.frames = nil
}

func TestRecordsOfAnySizePassAFullLaneInOrder(t *testing.T) {
	var sent, received []Record
	l := &lane{room: 1}
	x := loopback(l, &received)
	for i, size := range []int{0, 1, frameBytes - 20, 3, peers.FrameBytesMax + 1, 7} {
		sent = append(sent, Record{Kind: Batch, Stream: 5, Token: 1 << 63, Number: uint64(i), Body: bytes.Repeat([]byte{byte(i)}, size)})
		x.Send(peer, sent[i])
	}
	for len(l.frames) > 0 {
		deliver(t, x, l)
		x.Room(peer, peers.LaneEntries)
	}
	if !reflect.DeepEqual(received, sent) {
		t.Errorf("%d records have arrived, and differ from the %d sent ones", len(received), len(sent))
	}
}

func TestHalfARecordDoesNotReachTheNextSession(t *testing.T) {
	var received []Record
	l := &lane{room: 1}
	x := loopback(l, &received)
	x.Send(peer, Record{Kind: Batch, Body: make([]byte, 2*frameBytes)})
	deliver(t, x, l)
	x.Closed(peer)
	x.Connected(peers.Peer{Server: peer})
	x.Send(peer, Record{Kind: Poll})
	x.Flush()
	deliver(t, x, l)
	if len(received) != 1 || received[0].Kind != Poll {
		t.Errorf("%d records have arrived", len(received))
	}
}

func TestOlderReleaseGetsNoFrame(t *testing.T) {
	l := &lane{room: 1}
	x := loopback(l, nil)
	x.Levels.SetPeer(peer, peers.LevelUnknown)
	x.Send(peer, Record{Kind: Hello})
	x.Flush()
	if len(l.frames) > 0 {
		t.Errorf("frames: %q", l.frames)
	}
}

// Checkpoints hold results, so their bytes must not change.
func TestStoredFormOfResults(t *testing.T) {
	results := []Result{
		{Done, PlainAck, 7, nil}, {Done, PlainAck, 8, nil}, {Done, PlainAck, 10, nil}, {Buffered, NoAnswer, 0, nil}, {Buffered, NoAnswer, 0, nil},
		{Refused, BodyAnswer, 0, &Details{Body: []byte("b"), Earlier: [][]byte{{'e'}}, Reason: "r", Subject: "s", TraceError: "t", Nobody: true}},
	}
	const stored = "\x01\x01\x02\x07\x01\x01\x01\x0a\x02\x00\x02\x00\x03\x02\x00\x00\x01b\x01r\x01s\x01t\x01\x01\x01e"
	var w ResultWriter
	r := ResultReader{Bytes: []byte(stored)}
	for _, want := range results {
		w.Add(want)
		if got := r.Next(); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	w.End()
	if beyond := r.Next(); string(w.Bytes) != stored || beyond != (Result{}) {
		t.Errorf("the bytes are %q, and the result after the end is %+v", w.Bytes, beyond)
	}
}

func FuzzReceive(f *testing.F) {
	m := Message{Subject: []byte("a"), Payload: []byte("b")}
	record := m.Append((&Record{Kind: Batch}).AppendHead(nil))
	f.Add(append([]byte{byte(peers.PartPublish), version, 0, byte(len(record)), 0, 0, 0}, record...))
	f.Add([]byte{byte(peers.PartPublish), version, 0, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, frame []byte) {
		var received []Record
		_ = loopback(new(lane), &received).Receive(peer, peers.LaneEntries, frame)
		for _, r := range received {
			results := ResultReader{Bytes: r.Body}
			results.Next()
			var m, again Message
			for messages := Messages(r.Body); messages.Next(&m); {
				if encoded := Messages(m.Append(nil)); !encoded.Next(&again) || !reflect.DeepEqual(m, again) {
					t.Fatalf("%+v comes back as %+v", m, again)
				}
			}
		}
	})
}

func TestEqualRefusalsShareTheirText(t *testing.T) {
	var want []Result
	var w ResultWriter
	for _, text := range []string{"full", "", "full", "too large"} {
		for range 1000 {
			r := Result{Outcome: Refused}
			if text != "" {
				r.Details = &Details{Body: []byte(text)}
			}
			want = append(want, r)
			w.Add(r)
		}
	}
	w.End()
	if len(w.Bytes) > 100 {
		t.Errorf("the results take %d bytes", len(w.Bytes))
	}
	reader := ResultReader{Bytes: w.Bytes}
	for i, r := range append(want, Result{}) {
		if got := reader.Next(); !reflect.DeepEqual(got, r) {
			t.Fatalf("result %d is %+v, want %+v", i, got, r)
		}
	}
}
