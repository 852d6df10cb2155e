package delivery

import (
	"fmt"
	"runtime"
	"testing"

	"peregrine/account"
)

// importer returns an account that imports n streams and n services, and a function that connects it again.
func importer(t *testing.T, n int) (x *Exchange, reconnect func()) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	for i := range 2 * n {
		subject := fmt.Sprintf("s.%d.*", i)
		from.Exports = append(from.Exports, account.Export{Service: i >= n, Subject: subject})
		to.Imports = append(to.Imports, account.Import{Service: i >= n, Account: "A", Subject: subject})
	}
	h := newHouse(t, from, to)
	x = ExchangeOf(h.accounts["B"])
	return x, func() {
		book := account.NewBook(nil)
		book.Set(from, to)
		x.Connect(book.Links("B"), func(name string) *Exchange { return ExchangeOf(h.accounts[name]) })
	}
}

func TestSubscriptionVisitsOnlyItsImports(t *testing.T) {
	x, _ := importer(t, 1000)
	for subject, want := range map[string]int{"s.7.a": 1, "other.>": 0, "s.*.a": 1000} {
		visited := 0
		renewShadows(nil, &Subscription{Subject: subject}, x.sources.Load(), func(*Subscription, streamSource) *shadow {
			visited++
			return nil
		})
		if visited != want {
			t.Errorf("%s has visited %d imports, want %d", subject, visited, want)
		}
	}
}

func TestConnectingAnImportAllocatesTheSameAtAnySize(t *testing.T) {
	bytesForOne := func(n int) uint64 {
		_, reconnect := importer(t, n)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		reconnect()
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / uint64(n)
	}
	if few, many := bytesForOne(200), bytesForOne(3200); many > 2*few {
		t.Errorf("%d bytes for one of 200 imports, %d for one of 3,200", few, many)
	}
}
