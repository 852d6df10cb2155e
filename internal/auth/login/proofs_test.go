package login

import (
	"encoding/base64"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/base/fair"
)

func TestWorkerYieldsAfterEachJobThatIsNotLate(t *testing.T) {
	var events []string
	p := &proofs{yieldThread: func() { events = append(events, "yield") }}
	work := func(name string, queued time.Time) {
		run := func() { events = append(events, name) }
		p.jobs.Add(fair.Site(netip.IPv6Loopback()), proof{new(decision), run, queued})
		p.running++
		p.work()
	}
	neverLate := time.Now().Add(time.Hour)
	work("first", neverLate)
	work("late", time.Now().Add(-time.Second))
	work("last", neverLate)
	if got, want := strings.Join(events, " "), "first yield late last yield"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The issuer has no keys, so the login goes on in a second job, for which there is no worker.
func TestWorkerYieldsBetweenTheStepsOfAToken(t *testing.T) {
	yields := 0
	s := &Service{log: new(warnings), proofs: proofs{workers: func() int { return 0 }, yieldThread: func() { yields++ }}}
	s.ConfigureIssuers([]*oidc.Issuer{{URL: "issuer", File: filepath.Join(t.TempDir(), "keys")}})
	defer s.ConfigureIssuers(nil)
	encode := func(part string) string { return base64.RawURLEncoding.EncodeToString([]byte(part)) }
	l := &decision{service: s, client: &account.Client{Peer: netip.MustParseAddrPort("127.0.0.1:1")}}
	l.judgeToken(encode(`{"alg":"ES256","kid":"k"}`) + "." + encode(`{"iss":"issuer"}`) + "." + encode("signature"))
	if yields != 3 {
		t.Errorf("%d yields, want one before the parser, one before the signature and one after it", yields)
	}
}
