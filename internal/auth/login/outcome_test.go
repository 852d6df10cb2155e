package login

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
)

func TestReloadReviewsConfiguredUsersBesideACallout(t *testing.T) {
	before := directoryOf(t, account.Contents{Users: []*account.User{{Name: "u", Password: "old"}}})
	after := directoryOf(t, account.Contents{Users: []*account.User{{Name: "u", Password: "new"}}})
	client := named(account.WebSocket, "u", "old")
	m := Member{Identity: before.Decide(&client).Identity, Account: account.Global, Before: before, After: after}
	settings := Settings{Directory: before, Callout: new(CalloutOptions)} // only the listener's users change
	if got, _ := Review(settings, settings, m); got != Reauthenticate {
		t.Errorf("verdict %d", got)
	}
}

func TestRevocationEndsOnlyTheRevokedUser(t *testing.T) {
	a := &operator.Account{Claims: jwt.NewAccountClaims("A")}
	a.Claims.RevokeAt("UGONE", time.Now())
	for key, want := range map[string]Cause{"UGONE": UserRevoked, "USTAYS": NotRevoked} {
		if got := Revocation(&account.Identity{Key: key}, a, a); got != want {
			t.Errorf("%s: cause %d, want %d", key, got, want)
		}
	}
}

// refuse ends an authentication with a denial, and returns the error that the connection gets.
func refuse(t *testing.T, c account.Credentials, denial error) (l *decision, told error) {
	key, _ := nkeys.CreateServer(nkeys.AlgEd25519)
	s, err := New(Config{Host: newCalloutHost(t), Key: key, Workers: func() int { return 1 }, Log: new(warnings)})
	if err != nil {
		t.Fatal(err)
	}
	l = &decision{service: s, client: &account.Client{Peer: netip.MustParseAddrPort("127.0.0.1:1"), Credentials: c}}
	l.answer = func(_ *account.Identity, err error) { told = err }
	l.done(nil, denial)
	return l, told
}

func TestDenialKeepsItsKind(t *testing.T) {
	denial := &account.Denial{Kind: account.ProxyRequired}
	if _, told := refuse(t, account.Credentials{User: "u"}, denial); !errors.Is(told, denial) {
		t.Errorf("the connection gets %v", told)
	}
}

// Otherwise one client with a wrong key would delay all other keys behind the same address.
func TestFailuresCountForTheClaimedKey(t *testing.T) {
	l, _ := refuse(t, account.Credentials{Nkey: "UWRONG"}, account.Denied(""))
	_, wrong := l.service.failures.of(l.client.Peer.Addr(), "UWRONG")
	_, other := l.service.failures.of(l.client.Peer.Addr(), "UOTHER")
	if wrong.state.Load() == 0 || other.state.Load() != 0 {
		t.Error("the failure does not count for the wrong key alone")
	}
}
