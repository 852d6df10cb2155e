package fair

import (
	"net/netip"
	"slices"
	"testing"
)

func TestAddressesTakeTurns(t *testing.T) {
	var q Queue[string]
	flood, guest := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	for range 2 { // again after it was empty
		for _, x := range []string{"flood 1", "flood 2", "flood 3", "flood 4"} {
			q.Add(flood, x)
		}
		q.Add(guest, "guest 1")
		q.Add(guest, "guest 2")
		var got []string
		for x, ok := q.Next(); ok; x, ok = q.Next() {
			got = append(got, x)
		}
		if want := []string{"flood 4", "guest 2", "flood 1", "guest 1", "flood 3", "flood 2"}; !slices.Equal(got, want) {
			t.Errorf("order %q, want %q", got, want)
		}
		if len(q.lines)+len(q.order) > 0 {
			t.Errorf("left: %+v", q)
		}
	}
}
