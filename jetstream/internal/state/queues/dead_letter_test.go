package queues

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
)

// A message comes out of its dead letter as it went in, and none of its headers acts on the target.
func FuzzDeadLetter(f *testing.F) {
	for _, name := range []string{"Colour", "Nats-Msg-Id", "Nats-TTL", "Nats-Expected-Stream", "Nats-Sequence", "Peregrine-Reason",
		"Peregrine-Original-Nats-TTL"} {
		f.Add(name, "7", []byte("payload"))
	}
	f.Fuzz(func(t *testing.T, name, value string, payload []byte) {
		if strings.ContainsAny(name+value, "\r\n") {
			return
		}
		prefix := Prefix("S", "c")
		header := codec.AppendHeaderEnd(codec.AppendHeaderLine(codec.AppendHeaderStart(nil), name, value))
		m := store.Message{Seq: 3, Time: 1e18 + 1, Subject: []byte("a.b"), Header: header, Payload: payload}
		f := consumer.Failure{Seq: 3, Delivery: 9, Time: 2e18}
		letter := store.Message{Seq: 1, Time: 3e18, Subject: []byte(prefix + "a.b"), Header: AppendHeader(nil, "S", "c", &f, &m),
			Payload: payload}
		for key, want := range map[string]int{"Nats-Msg-Id": 1, "Nats-Sequence": 1, "Peregrine-Reason": 1, "Nats-TTL": 0,
			"Nats-Expected-Stream": 0} {
			if n := bytes.Count(letter.Header, []byte("\n"+key+":")); n != want {
				t.Errorf("the letter has %s %d times: %q", key, n, letter.Header)
			}
		}
		if counted := len(letter.Header) - serverheaders.Bytes(letter.Header); counted > len(header) {
			t.Errorf("limits count %d bytes of %q", counted, letter.Header)
		}
		if got, failure := Open(&letter, prefix, nil); !reflect.DeepEqual(got, m) || failure != f {
			t.Errorf("got %+v and %+v, want %+v and %+v", got, failure, m, f)
		}
	})
}

// Any client of the account can write a list, and the header of a dead letter.
func FuzzList(f *testing.F) {
	stored := store.Message{Seq: 2, Subject: []byte("a"), Header: []byte("NATS/1.0\r\nNats-Msg-Id: 1")}
	list := &ListResponse{Identity: "two\nlines", Last: 2, DeadLetters: AppendDeadLetter(nil, &stored)}
	text := EncodeList(list, []store.Message{{}, stored})
	if got, err := DecodeList(text); err != nil || !reflect.DeepEqual(got, list) {
		f.Fatalf("got %+v and %v, want %+v", got, err, list)
	}
	f.Add(text)
	f.Add(list.DeadLetters)
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, _ := DecodeList(b); r == nil {
			t.Fatal("the list is nil")
		}
		letter, rest, ok := CutDeadLetter(b)
		if !ok {
			return
		}
		if again, _, _ := CutDeadLetter(AppendDeadLetter(nil, &letter)); len(rest) >= len(b) || !reflect.DeepEqual(again, letter) {
			t.Errorf("%+v has become %+v", letter, again)
		}
		if m, _ := Open(&letter, "", nil); m.Header != nil && !bytes.HasSuffix(m.Header, []byte("\n\r\n")) {
			t.Errorf("the header %q has no end", m.Header)
		}
	})
}

func TestCircles(t *testing.T) {
	holder := &api.StreamConfig{Name: "A", Subjects: []string{"$DLQ.S.>", "$DLQ.B.>", "$DLQ.A.self.>"}}
	for _, c := range []struct {
		consumer, subject string
		want              bool
	}{
		{"self", "orders.1", false},
		{"self", "$DLQ.S.c.orders.1", true},
		{"other", "$DLQ.S.c.orders.1", false},
		{"other", "$DLQ.B.c.$DLQ.A.other.$DLQ.S.c.orders.1", true},
		{"other", "$DLQ.A", false},
	} {
		if got := Circles(holder, Prefix("A", c.consumer), c.subject); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
