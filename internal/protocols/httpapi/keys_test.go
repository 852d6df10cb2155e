package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"peregrine/codec"
	"peregrine/internal/base/memory"
)

func budgetedFeed(ctx context.Context, a *API, s Session) *feed {
	return &feed{streaming: &streaming{exchange: &exchange{api: a}, pipe: &pipe{Session: s}, reader: ctx}}
}

func budgetedList(ctx context.Context, a *API, s Session) *keyList {
	return &keyList{feed: budgetedFeed(ctx, a, s)}
}

func requireUnused(t *testing.T, b *memory.Budget) {
	t.Helper()
	for _, u := range b.Usage() {
		if u.Bytes != 0 {
			t.Errorf("left: %+v", u)
		}
	}
}

func TestListingReservesEachKeyUntilTheBudgetIsFull(t *testing.T) {
	for _, expected := range []uint64{0, 100, 10_000} {
		b := memory.New(16<<20, true)
		a := &API{server: new(http.Server)}
		a.Within(b)
		l := budgetedList(t.Context(), a, new(payingSession))
		err := l.reserve(expected)
		for n := int64(0); err == nil; n++ {
			reserved := b.Pool(memory.Connections).Used() + b.Pool(memory.HTTPResponses).Used()
			if reserved < int64(len(l.listed.table)*slotBytes+len(l.listed.overflow)*overflowBytes) || reserved > b.Heap() {
				t.Fatalf("%d keys have %d bytes", n, reserved)
			}
			err = l.addKey(&codec.Frame{Subject: fmt.Append(nil, n)}, delivery{})
			if l.listed.add(fmt.Append(nil, n/2)) {
				t.Fatalf("key %d of %d is forgotten", n/2, n)
			}
		}
		if !errors.Is(err, errKeysMemory) || l.passes(err) {
			t.Errorf("the error is %v", err)
		}
		l.release()
		requireUnused(t, b)
	}
}

func TestLargeListingsTakeTurns(t *testing.T) {
	const keys = 800_000
	b := memory.New(64<<20, false)
	a := new(API)
	a.Within(b)
	s := new(payingSession)
	gone, leave := context.WithCancel(t.Context())
	leave()
	first := budgetedList(gone, a, s)
	second := budgetedList(gone, a, s)
	small := budgetedList(gone, a, s)
	if err := errors.Join(first.reserve(keys), small.reserve(6000)); err != nil {
		t.Fatal(err)
	}
	if err := second.reserve(keys); !errors.Is(err, errResponseMemory) {
		t.Errorf("beside the first listing, the error is %v", err)
	}
	if err := second.reserve(2 * keys); !errors.Is(err, errTooManyKeys) || second.passes(err) {
		t.Errorf("for more than a sixth of the heap, the error is %v", err)
	}
	first.release()
	if err := second.reserve(keys); err != nil {
		t.Errorf("after the first listing: %v", err)
	}
	second.release()
	small.release()
	requireUnused(t, b)
}
