package login

import (
	"net/netip"
	"testing"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
)

func directoryOf(t *testing.T, c account.Contents) *account.Directory {
	t.Helper()
	d, err := account.NewDirectory(c)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestReviewOfAConfiguredUser(t *testing.T) {
	old := directoryOf(t, account.Contents{Users: []*account.User{{Name: "u", Password: "x"}}})
	id := old.Decide(&account.Client{Type: account.MQTT, User: "u", Pass: "x"}).Identity
	f := func(user account.User, accountGone bool, want Verdict) {
		t.Helper()
		d := directoryOf(t, account.Contents{Users: []*account.User{&user}})
		got, next := Review(Settings{Directory: old}, Settings{Directory: d},
			Member{Identity: id, Account: account.Global, AccountGone: accountGone, Claimed: "u", Before: old, After: d})
		if got != want || (next != nil) != (want == Update) {
			t.Fatalf("verdict %d with identity %v, want %d", got, next, want)
		}
		if next != nil && next.Configured != d.User("u") {
			t.Error("the identity still has the old user")
		}
	}
	f(account.User{Name: "u", Password: "x"}, false, Update)
	f(account.User{Name: "u", Password: "x"}, true, Reconnect)
	f(account.User{Name: "u", Password: "y"}, false, Reauthenticate)
	f(account.User{Name: "u", Password: "x", ConnectionTypes: account.Standard}, false, Reauthenticate)
	f(account.User{Name: "v", Password: "x"}, false, Reconnect)
}

func TestReviewOfASharedToken(t *testing.T) {
	old := directoryOf(t, account.Contents{Token: "x"})
	f := func(c account.Contents, claimed string, want Verdict) {
		t.Helper()
		d := directoryOf(t, c)
		got, _ := Review(Settings{Directory: old}, Settings{Directory: d},
			Member{Identity: account.NewIdentity(""), Account: account.Global, Claimed: claimed, Before: old, After: d})
		if got != want {
			t.Errorf("verdict %d, want %d", got, want)
		}
	}
	f(account.Contents{Token: "x"}, "", Keep)
	f(account.Contents{Token: "y"}, "", Reauthenticate)
	f(account.Contents{Users: []*account.User{{Name: "u"}}}, "u", Reauthenticate)
	f(account.Contents{Users: []*account.User{{Name: "u"}}}, "v", Reconnect)
}

func TestQuestionNamesTheKindOfClient(t *testing.T) {
	f := func(kind account.ConnectionTypes, id, want string) {
		t.Helper()
		q, err := question(&account.Client{Type: kind, MQTTClientID: id, Peer: netip.MustParseAddrPort("127.0.0.1:1")}, finding{})
		if err != nil {
			t.Fatal(err)
		}
		if q.Info.Type != want || q.Info.MQTT != id {
			t.Errorf("type %q with MQTT id %q, want %q with %q", q.Info.Type, q.Info.MQTT, want, id)
		}
	}
	f(account.Standard, "", "nats")
	f(account.WebSocket, "", "websocket")
	f(account.MQTT, "lamp", "mqtt")
	f(account.MQTTWS, "lamp", "mqtt")
}

func TestReviewOfAUserThatTheServerHasSelected(t *testing.T) {
	users := []*account.User{{Name: "u"}, {Name: "v"}}
	f := func(before, after account.Contents) {
		t.Helper()
		before.Users, after.Users = users, users
		old, d := directoryOf(t, before), directoryOf(t, after)
		m := Member{Identity: &account.Identity{Configured: users[0]}, Account: account.Global, Before: old, After: d}
		if got, _ := Review(Settings{Directory: old}, Settings{Directory: d}, m); got != Reauthenticate {
			t.Errorf("verdict %d", got)
		}
	}
	f(account.Contents{CertificateMap: true}, account.Contents{CertificateMap: true})
	f(account.Contents{}, account.Contents{MappedTypes: account.MQTT})
	f(account.Contents{NoAuthUser: "u"}, account.Contents{NoAuthUser: "v"})
}

func TestReviewOfATokenWhenAProxyBecomesRequired(t *testing.T) {
	issuers := []*oidc.Issuer{{URL: "https://example.com"}}
	old := directoryOf(t, account.Contents{})
	for required, want := range map[bool]Verdict{false: Keep, true: Reconnect} {
		d := directoryOf(t, account.Contents{ProxyRequired: required})
		m := Member{Identity: &account.Identity{Label: "oidc:u", IssuedBy: issuers[0].URL}, Account: account.Global, Before: old, After: d}
		if got, _ := Review(Settings{Directory: old, Issuers: issuers}, Settings{Directory: d, Issuers: issuers}, m); got != want {
			t.Errorf("proxy_required %v: verdict %d, want %d", required, got, want)
		}
	}
}
