package delivery

import (
	"slices"
	"testing"

	"peregrine/account"
)

// TestFollow shows that a receiver hears of stream imports as they come and go.
func TestFollow(t *testing.T) {
	from, to := account.NewDefinition("A"), account.NewDefinition("B")
	from.Exports = []account.Export{{Subject: "s.*"}}
	h := newHouse(t, from, to)
	s := new(stream)
	l, err := Follow(h.accounts["B"], "there.>", "", s)
	if err != nil {
		t.Fatal(err)
	}
	book := account.NewBook(nil)
	connect := func(imports ...account.Import) {
		t.Helper()
		to := account.NewDefinition("B")
		to.Imports = imports
		if problems := book.Set(from, to); len(problems) > 0 {
			t.Fatal(account.Fold(problems))
		}
		ExchangeOf(h.accounts["B"]).Connect(book.Links("B"), func(name string) *Exchange { return ExchangeOf(h.accounts[name]) })
	}
	p := h.connect("A")
	publish := func(body string, want ...string) {
		t.Helper()
		p.send("PUB s.1 1\r\n" + body + "\r\n")
		p.sync()
		if stored, _, _ := s.state(); !slices.Equal(stored, want) {
			t.Errorf("%s: %q, want %q", body, stored, want)
		}
	}
	publish("1")
	connect(account.Import{Account: "A", Subject: "s.*", Local: "there.$1"})
	publish("2", `there.1  "" 2`)
	connect()
	publish("3", `there.1  "" 2`)
	connect(account.Import{Account: "A", Subject: "s.*", Local: "there.$1"})
	l.Close()
	publish("4", `there.1  "" 2`)
}
