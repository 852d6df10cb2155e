package websocket

import (
	"strings"
	"testing"
)

// A server declines an offer that it cannot keep to, and goes on without compression.
func TestOffers(t *testing.T) {
	f := func(offer, want string) {
		t.Helper()
		r := (&Terms{Packs: true}).Answer([]byte(request(get, "Sec-WebSocket-Extensions: "+offer)), remote, now)
		_, got, _ := strings.Cut(string(r.Answer), "Sec-WebSocket-Extensions: ")
		if got = strings.TrimSpace(got); r.Peer == nil || r.Peer.Packs != (want != "") || got != want {
			t.Errorf("%s: %q, %+v", offer, got, r.Peer)
		}
	}
	const name = "permessage-deflate"
	f(name, deflateTerms)
	f(deflateTerms, deflateTerms)
	f(name+`; client_max_window_bits="10"`, deflateTerms)
	f(name+"; server_max_window_bits=15", deflateTerms+"; server_max_window_bits=15")
	f(name+"; server_max_window_bits=10, "+name, deflateTerms)
	for _, parameters := range []string{
		"server_max_window_bits=10", "server_max_window_bits", "server_max_window_bits=015", "bogus=1", "bogus", "client_max_window_bits=16",
		"client_max_window_bits=", "server_no_context_takeover=1", "client_no_context_takeover; client_no_context_takeover",
	} {
		f(name+"; "+parameters, "")
	}
	f("x-webkit-deflate-frame", "")
}

// A client refuses terms that it has not offered.
func TestAnswersToOffers(t *testing.T) {
	ask := &Ask{Packs: true}
	good := string((&Terms{Packs: true}).Answer(ask.Request("h", "/leafnode"), remote, now).Answer)
	for more, want := range map[string]bool{
		"": true, "; server_max_window_bits=10": true, "; client_max_window_bits=10": false, "; bogus": false, ", other": false,
		", " + deflateTerms: false,
	} {
		p, _, err := ask.Answer([]byte(strings.Replace(good, deflateTerms, deflateTerms+more, 1)))
		if got := err == nil && p.Packs; got != want {
			t.Errorf("%q: %+v, %v", more, p, err)
		}
	}
}
