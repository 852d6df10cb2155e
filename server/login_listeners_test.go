package server

import (
	"cmp"
	"testing"

	"peregrine/account"
)

// completed returns the options of a server with these users and listeners.
func completed(t *testing.T, c account.Contents, listeners func(o *Options)) *Options {
	t.Helper()
	o := DefaultOptions()
	o.NewEngine = newEngine
	withUsers(t, c)(&o)
	listeners(&o)
	if err := o.complete(); err != nil {
		t.Fatal(err)
	}
	return &o
}

// accountAt returns the account that d gives to a connection without a certificate, or "" for a refusal.
func accountAt(d *account.Directory, kind account.ConnectionTypes, given account.Credentials) string {
	r := d.Decide(&account.Client{Type: kind, Credentials: given})
	if r.Err != nil {
		return ""
	}
	return cmp.Or(r.Identity.Account, account.Global)
}

func TestUserOfACertificateNeedsItAtEveryListener(t *testing.T) {
	mapping := &TLSOptions{Verify: true, Map: true}
	f := func(types account.ConnectionTypes, listeners func(o *Options), admitted bool) {
		t.Helper()
		users := account.Contents{Users: []*account.User{{Name: "CN=admin", ConnectionTypes: types}}}
		o := completed(t, users, listeners)
		if got := accountAt(o.Directory, account.Standard, account.Credentials{User: "CN=admin"}) != ""; got != admitted {
			t.Errorf("admitted by the name alone: %v", got)
		}
	}
	mqtt := func(o *Options) { o.MQTT = &MQTTOptions{Port: -1, TLS: mapping} }
	f(0, func(*Options) {}, true)
	f(0, mqtt, false)
	f(0, func(o *Options) { o.WebSocket = &WebSocketOptions{Port: -1, TLS: mapping} }, false)
	f(0, func(o *Options) { o.HTTP = &HTTPOptions{Port: -1, TLS: mapping} }, false)
	f(0, func(o *Options) { o.LeafNode = &LeafNodeOptions{Port: -1, TLS: mapping} }, false)
	f(0, func(o *Options) { o.LeafNode = &LeafNodeOptions{TLS: mapping} }, true)
	f(0, func(o *Options) {
		o.LeafNode = &LeafNodeOptions{Port: -1, TLS: mapping, Users: []*account.User{{Name: "edge"}}}
	}, true)
	f(account.Standard, mqtt, true)
	f(account.Standard|account.MQTTWS, mqtt, true)
	f(account.Standard|account.MQTTWS, func(o *Options) {
		mqtt(o)
		o.WebSocket = &WebSocketOptions{Port: -1, TLS: &TLSOptions{Verify: true}}
	}, false)

	users := account.Contents{CertificateMap: true, NoAuthUser: "guest", Users: []*account.User{{Name: "CN=admin"}, {Name: "guest"}}}
	for _, dontListen := range []bool{false, true} {
		d := completed(t, users, func(o *Options) { o.DontListen, o.WebSocket = dontListen, &WebSocketOptions{Port: -1} }).WebSocket.directory
		if got := accountAt(d, account.WebSocket, account.Credentials{User: "CN=admin"}) != ""; got != dontListen {
			t.Errorf("DontListen %v: admitted over WebSocket by the name alone: %v", dontListen, got)
		}
		if accountAt(d, account.WebSocket, account.Credentials{}) == "" {
			t.Error("the no_auth_user needs a certificate")
		}
	}
}

// A file whose only account is the system account leaves the global account open, but not at a listener with logins of its own.
func TestListenerWithOwnLoginsHasNoHiddenUser(t *testing.T) {
	o := completed(t, account.Contents{Accounts: []*account.Definition{account.NewDefinition(account.System)}}, func(o *Options) {
		o.WebSocket = &WebSocketOptions{Port: -1, Token: "x"}
		o.MQTT = &MQTTOptions{Port: -1, User: "u", Password: "x"}
		o.LeafNode = &LeafNodeOptions{Port: -1, Users: []*account.User{{Name: "u", Password: "x"}}}
	})
	f := func(d *account.Directory, kind account.ConnectionTypes, given account.Credentials, want string) {
		t.Helper()
		if got := accountAt(d, kind, given); got != want {
			t.Errorf("account %q, want %q", got, want)
		}
	}
	f(o.Directory, account.Standard, account.Credentials{}, account.Global)
	f(o.WebSocket.directory, account.WebSocket, account.Credentials{}, "")
	f(o.MQTT.directory, account.MQTT, account.Credentials{}, "")
	f(o.LeafNode.directory, account.LeafNode, account.Credentials{}, "")
	f(o.WebSocket.directory, account.WebSocket, account.Credentials{Token: "x"}, account.Global)
	f(o.MQTT.directory, account.MQTT, account.Credentials{User: "u", Pass: "x"}, account.Global)
	f(o.LeafNode.directory, account.LeafNode, account.Credentials{User: "u", Pass: "x"}, account.Global)
}

func TestLoginsOfTheWebSocketListenerApplyToLeafNodesAndHTTP(t *testing.T) {
	f := func(general string, w WebSocketOptions, leaf, webLeaf, http string) {
		t.Helper()
		users := account.Contents{NoAuthUser: general, Accounts: []*account.Definition{account.NewDefinition("IN"), account.NewDefinition("OUT")}}
		if w.Token == "" {
			users.Users = []*account.User{{Name: "staff", Password: "x", Account: "IN"}, {Name: "guest", Password: "x", Account: "OUT"}}
		}
		o := completed(t, users, func(o *Options) {
			o.WebSocket, o.LeafNode, o.HTTP = &w, &LeafNodeOptions{Port: -1}, &HTTPOptions{Port: -1}
		})
		var nothing account.Credentials
		got := [...]string{
			accountAt(o.LeafNode.directoryFor(account.LeafNode), account.LeafNode, nothing),
			accountAt(o.LeafNode.directoryFor(account.LeafNodeWS), account.LeafNodeWS, nothing),
			accountAt(o.HTTP.directory, account.WebSocket, nothing),
		}
		if want := [...]string{leaf, webLeaf, http}; got != want {
			t.Errorf("accounts %q, want %q", got, want)
		}
	}
	f("staff", WebSocketOptions{}, "IN", "IN", "IN")
	f("staff", WebSocketOptions{NoAuthUser: "guest"}, "IN", "OUT", "OUT")
	f("", WebSocketOptions{NoAuthUser: "guest"}, "", "OUT", "")
	f("", WebSocketOptions{Token: "x"}, account.Global, "", "")
}

func TestGuestOfTheWebSocketListenerReplacesOnlyTheGeneralOneForMQTT(t *testing.T) {
	f := func(general, own, want string) {
		t.Helper()
		users := account.Contents{
			NoAuthUser: general, Accounts: []*account.Definition{account.NewDefinition("IN"), account.NewDefinition("OUT")},
			Users: []*account.User{{Name: "staff", Password: "x", Account: "IN"}, {Name: "guest", Password: "x", Account: "OUT"}},
		}
		o := completed(t, users, func(o *Options) {
			o.WebSocket, o.MQTT = &WebSocketOptions{NoAuthUser: "guest"}, &MQTTOptions{NoAuthUser: own}
		})
		if got := accountAt(o.MQTT.webDirectory, account.MQTTWS, account.Credentials{}); got != want {
			t.Errorf("account %q, want %q", got, want)
		}
	}
	f("staff", "", "OUT")
	f("staff", "staff", "IN")
	f("", "", "")
}
