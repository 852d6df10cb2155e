package delivery

import (
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/loop"
)

func TestInfoJSONIsEncodedOnceForEachChange(t *testing.T) {
	h := newHouse(t, newDefinition("A"), newDefinition("B"))
	o := &Origin{Dispatcher: h.hub.Dispatchers()[0], Conn: new(loop.Conn), Account: h.accounts["A"]}
	expect := func(part string, kept bool) {
		t.Helper()
		first, second := o.InfoJSON(), o.InfoJSON()
		if same := &first[0] == &second[0]; same != kept || !strings.Contains(string(second), part) {
			t.Errorf("kept: %v; want %s in %s", same, part, second)
		}
	}
	expect(`"acc":"A"`, true)
	o.Account = h.accounts["B"]
	expect(`"acc":"B"`, true)
	o.RTT.Store(7)
	expect(`"rtt":7`, true)
	o.Who = &account.Identity{NameTag: "tag"}
	expect(`"name_tag":"tag"`, true)
	o.Ident.Store(&Ident{Name: strings.Repeat("n", descriptionMax)})
	expect(`"name":"nnn`, false)
}
