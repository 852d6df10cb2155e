package leaf

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
)

// Of two links to one leaf node, the newer one stays. Links of different accounts of the leaf node are independent.
func TestLeafPeers(t *testing.T) {
	p := newLeafPeers()
	leaf := leafPeer{account: "A", name: "n", cluster: "c", remoteAccount: "L"}
	other := leaf
	other.remoteAccount = "M"
	back := leafPeer{account: "A", name: "hub", cluster: "c", dialled: true}
	far := back
	far.cluster = "d"
	for i, c := range []struct {
		peer              leafPeer
		old               link.ID
		replaces, circles bool
	}{
		{leaf, 0, false, false}, {other, 0, false, false}, {leaf, 1, true, false}, {back, 0, false, true}, {far, 0, false, false},
	} {
		old, replaces, circles := p.add(link.ID(i+1), c.peer)
		if old != c.old || replaces != c.replaces || circles != c.circles {
			t.Errorf("%d: replaces %d (%v), loop %v", i, old, replaces, circles)
		}
		if replaces {
			p.remove(old)
		}
	}
	if old, replaces, _ := p.add(6, leaf); old != 3 || !replaces {
		t.Errorf("after the end of the first link, the third replaces %d (%v)", old, replaces)
	}
	for _, id := range []link.ID{2, 3, 3, 4} {
		p.remove(id)
	}
	if _, _, circles := p.add(7, back); !circles {
		t.Error("no loop, although one link of that cluster is left")
	}
	p.remove(6)
	if _, _, circles := p.add(8, back); circles {
		t.Error("a loop with links that have ended")
	}
	p.remove(5)
	p.remove(8)
	if len(p.links)+len(p.newest)+len(p.accepted) != 0 {
		t.Errorf("left: %+v", p)
	}
}

func TestAddresses(t *testing.T) {
	var configured []*url.URL
	for _, text := range []string{"nats://u:p@a.example:1", "nats://127.0.0.1:2"} {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		configured = append(configured, u)
	}
	a := newAddresses(configured, nil)
	turn := func(n int) string {
		var hosts []string
		for range n {
			hosts = append(hosts, a.next().Host)
		}
		return strings.Join(hosts, " ")
	}
	if got := turn(3); got != "a.example:1 127.0.0.1:2 a.example:1" {
		t.Error(got)
	}
	if u := newAddresses(configured, func(n int, swap func(i, j int)) { swap(0, n-1) }).next(); u.Host != "127.0.0.1:2" {
		t.Errorf("%s is the first address after another order was chosen", u.Host)
	}
	a.discover([]string{"new.example:3", "a.example:1"})
	if got := turn(4); got != "new.example:3 127.0.0.1:2 a.example:1 new.example:3" {
		t.Error(got)
	}
	if u := a.list[len(a.list)-1]; u.User.String() != "u:p" {
		t.Errorf("a discovered address has the credentials %v", u.User)
	}
	// Each server tells the same addresses before it refuses the login. All have their turn nevertheless.
	got := ""
	for range 4 {
		got += turn(1) + " "
		a.discover([]string{"new.example:3", "other.example:4"})
	}
	if got != "127.0.0.1:2 other.example:4 a.example:1 new.example:3 " {
		t.Error(got)
	}
	a.discover([]string{"other.example:4"})
	if got := turn(4); strings.Contains(got, "new.example") {
		t.Errorf("a server that has gone is dialled: %s", got)
	}
	if got := a.serverName(configured[1]); got != "a.example" {
		t.Errorf("the certificate at an IP address must be for %q", got)
	}
}

func TestPauseAfter(t *testing.T) {
	for text, want := range map[string]time.Duration{
		loopText("A"): leafPause, "remote leafnode has same cluster name": leafPause,
		`connection rejected since minimum version required is "2.16.0"`: 5 * time.Second, "Authorization Violation": 0,
	} {
		if got := pauseAfter(text); got != want {
			t.Errorf("%s: %v", text, got)
		}
	}
}

func TestOlderThan(t *testing.T) {
	for _, c := range []struct {
		version, than string
		want          bool
	}{
		{"2.9.9", "2.10.0", true}, {"2.10.0", "2.10.0", false}, {"2.11.0-beta.1", "2.10.9", false}, {"", "2.8.0", true},
		{"v3.0.0", "2.15.3", false},
	} {
		if got := olderThan(c.version, c.than); got != c.want {
			t.Errorf("%q older than %q: %v", c.version, c.than, got)
		}
	}
}

// Interest that may match permitted subjects is told. Messages are checked one by one.
func TestLeafRules(t *testing.T) {
	publish := &account.SubjectPermission{Allow: []string{"up.>"}, Deny: []string{"up.no"}}
	subscribe := &account.SubjectPermission{Allow: []string{"down.>"}, Deny: []string{"down.no"}}
	r := newLeafRules(subscribe, publish, streamSubjects, []string{"$JS.D.API.>"}, true)
	for subject, want := range map[string][4]bool{ // sent, admitted, asked for, granted
		"up.a": {false, true, true, false}, "up.no": {false, false, false, false}, "up.>": {false, true, true, true},
		">":      {false, false, true, true},
		"down.a": {true, false, false, true}, "down.no": {false, false, false, false}, "$JS.API.INFO": {false, false, false, false},
		"$LDS.x": {false, false, true, true}, "_R_.x": {false, true, false, false}, "$JS.ACK.x": {false, false, false, false},
	} {
		if got := [4]bool{r.sends([]byte(subject)), r.admits([]byte(subject)), r.asks(subject), r.grants(subject)}; got != want {
			t.Errorf("%s: %v, want %v", subject, got, want)
		}
	}
	one := newLeafRules(&account.SubjectPermission{Deny: []string{"a.b workers"}}, nil, nil, nil, true)
	if !one.sends([]byte("a.b")) || !one.grants("a.b") || one.groups.MayReceive([]byte("a.b"), "workers") ||
		!one.groups.MayReceive([]byte("a.b"), "others") {
		t.Error("a denied queue group does not concern others")
	}
	open := newLeafRules(nil, nil, streamSubjects, nil, false)
	if !open.sends([]byte("a")) || open.sends([]byte("$KV.b.k")) || !open.admits([]byte("$KV.b.k")) || open.asks("$KV.b.>") ||
		!open.asks("a") {
		t.Error("without permissions, only subjects of JetStream stay on their side")
	}
	hub := newLeafRules(nil, nil, streamSubjects, nil, true)
	if !hub.asks(streamAPI) || hub.asks("$JS.API.INFO") || hub.sends([]byte("$JS.API.INFO")) || open.asks(streamAPI) {
		t.Error("only a hub tells the interest of JetStream")
	}
}
