package smoke

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

func TestAuthenticationAndPermissions(t *testing.T) {
	key := harness.NewKey(t, nkeys.PrefixByteUser)
	server := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "auth.conf", fmt.Sprintf(`accounts {
		SHOP { users: [{ user: web, password: secret, permissions: { publish: "orders.>" } }, { nkey: %s }] }
		OTHER { users: [{ user: other, password: secret }] }
	}`, key.ID)))
	for name, credentials := range map[string]nats.Option{
		"no credentials":  nats.Name("anonymous"),
		"wrong password":  nats.UserInfo("web", "wrong"),
		"unknown user":    nats.UserInfo("nobody", "secret"),
		"wrong signature": nats.Nkey(key.ID, harness.NewKey(t, nkeys.PrefixByteUser).Sign),
	} {
		nc, err := nats.Connect(server.URL(), credentials, nats.Timeout(harness.Patience))
		nc.Close()
		if !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s: got %v, want an authorization violation", name, err)
		}
	}

	everything := harness.Subscribe(t, harness.Connect(t, server, nats.Nkey(key.ID, key.Sign)), ">", "")
	other := harness.Connect(t, server, nats.UserInfo("other", "secret"))
	harness.Must(t, other.Publish("orders.foreign", nil))
	harness.Flush(t, other)
	web := harness.Connect(t, server, nats.UserInfo("web", "secret"))
	harness.Must(t, web.Publish("forbidden", nil))
	harness.Must(t, web.Publish("orders.new", nil))
	harness.Flush(t, web)
	if err := web.LastError(); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("got %v, want a permissions violation", err)
	}
	m, err := everything.NextMsg(harness.Patience)
	harness.Must(t, err)
	if m.Subject != "orders.new" {
		t.Errorf("the subscriber has received %s", m.Subject)
	}
}
