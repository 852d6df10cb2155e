package httpapi

import (
	"net/http"
	"testing"

	"peregrine/codec"
	"peregrine/internal/base/memory"
)

func TestEarlyDeliveriesStayWithinTheBudget(t *testing.T) {
	b := memory.New(64<<20, true)
	a := &API{server: new(http.Server)}
	a.Within(b)
	f := budgetedFeed(t.Context(), a, new(payingSession))
	m := &codec.Frame{Payload: make([]byte, 1<<20)}
	for f.keepEarly(m) {
		if len(f.early) == 64 {
			t.Fatal("the deliveries fill the heap")
		}
	}
	f.dropConsumer()
	requireUnused(t, b)
}
