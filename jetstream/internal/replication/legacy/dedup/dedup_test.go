package dedup

import (
	"strings"
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/transport/notes"
)

func first(number uint64) peers.IdempotencyKey {
	return peers.IdempotencyKey{Origin: 7, Number: number}
}

func again(number, term uint64) peers.IdempotencyKey {
	return peers.IdempotencyKey{Origin: 7, Number: number, Again: true, Term: term}
}

// With Tell, each publish of another server would cost a frame that tells the followers its commit.
func TestKeyIsNotedLate(t *testing.T) {
	w := leading(t)
	w.publish(first(5))
	w.Want("tell late: key 5 is 1", "p: ack 1")
}

func TestPublishIsStoredOnce(t *testing.T) {
	w := leading(t)
	w.publish(first(2))
	w.Take()
	w.publish(again(2, 3))
	w.Want("p: ack 1")
	w.publish(first(2))    // a copy that has its answer already
	w.publish(again(1, 3)) // it would come after a later publish
	w.Want()
	w.publish(first(3))
	w.Want("tell late: key 3 is 2", "p: ack 2")
}

func TestNextLeaderAnswersForTheFormerOne(t *testing.T) {
	old, next := leading(t), following(t)
	old.publish(first(1), "Nats-Msg-Id: x")
	old.publish(first(2), "Nats-Msg-Id: x")
	old.publish(first(3), "Nats-Expected-Last-Sequence: 0")
	old.Want("tell late: key 1 is 1", "tell late: key 2 is 1", "tell late: key 3 is refused", "p: ack 1", "p: duplicate 1", "p: error 10071")
	next.hear(old)
	next.win()
	next.publish(again(1, 2))
	next.publish(again(2, 2))
	next.Want("p: ack 1", "p: duplicate 1")
	next.publish(again(3, 2)) // this leader's own rules would accept it
	next.Want("p: error 10071")
	if got, want := next.Last["p"], old.Last["p"]; got != want {
		t.Errorf("the repeated error is %v, want %v", got, want)
	}
	next.publish(again(4, 2))
	next.Want("tell late: key 4 is 1", "p: ack 1")
}

// After a route has reconnected, the same leader gets the publish again.
func TestLeaderRepeatsItsOwnRefusal(t *testing.T) {
	w := leading(t)
	w.publish(first(1), "Nats-Expected-Last-Sequence: 1")
	w.publish(peers.IdempotencyKey{})
	w.Take()
	w.publish(again(1, 3), "Nats-Expected-Last-Sequence: 1")
	w.Want("p: error 10071")
}

func TestNotedErrorIsBounded(t *testing.T) {
	e := result{refusal: &api.Error{Description: strings.Repeat("x", 1<<16)}}
	note := e.appendNote(nil)
	for missing := range descriptionMax + 1 {
		got := readResult(notes.Cut(note[:len(note)-missing])).refusal.Description
		if len(got) != descriptionMax-missing {
			t.Fatalf("a note without its last %d bytes has a description of %d", missing, len(got))
		}
	}
}

func TestReplicaThatMayHaveMissedANoteStoresNothingAgain(t *testing.T) {
	old, w := leading(t), following(t)
	old.publish(first(1))
	old.Take()
	w.hear(old)
	w.do(w.filter.ResetDedup) // a snapshot in term 2
	w.win()
	w.publish(again(1, 2))
	w.publish(again(2, 2))
	w.Want()
	w.publish(again(3, 3)) // the replica has all notes of term 3
	w.Want("tell late: key 3 is 1", "p: ack 1")
	w.publish(again(1, 2)) // its result is from before the snapshot
	w.Want()
	w.publish(again(4, 2)) // a note of this key would have come after that of key 3
	w.Want("tell late: key 4 is 2", "p: ack 2")
}

func TestTablesAreBounded(t *testing.T) {
	w := leading(t)
	s := &w.filter
	w.do(func() {
		for n := uint64(1); n <= resultsMax+1; n++ {
			s.remember(result{producer: 7, number: n, seq: 100 + n})
		}
	})
	w.publish(again(1, 3)) // its result is forgotten, but not that it is stored
	w.publish(again(2, 3))
	w.Want("p: ack 102")

	w.do(func() {
		for producer := range uint64(producersMax) {
			s.remember(result{producer: 100 + producer, number: 1, seq: 1})
		}
	})
	if n := len(s.dedup.last); n > producersMax || len(s.results.list) > resultsMax {
		t.Errorf("%d producers and %d results", n, len(s.results.list))
	}
	w.publish(again(2, 3)) // the producer is forgotten, and the table knows that
	w.Want()
}
