package leaf

import (
	"peregrine/account"
	"peregrine/cluster/internal/link"
)

// permissionsChanged ends a link whose user has other permissions. Only the handshake tells a leaf node its permissions.
const permissionsChanged link.Reason = "Permissions Changed"

// recheckLogin ends the link of a leaf node unless its login has the same result under the present options.
func (t *dialect) recheckLogin(l *link.Link) {
	s := &t.handshake
	o := t.n.o()
	if s.client == nil || t.joined.Load() == nil || s.checked == o || l.IsClosing() {
		return
	}
	before := s.checked
	s.checked = o
	if id, known := before.Review(s.client, s.identity); known {
		t.followLogin(l, id)
		return
	}
	l.Hold()
	o.Authenticate(l.Conn, s.client, func(id *account.Identity, err error) {
		if err != nil {
			id = nil
		}
		l.Dispatcher.Loop.Post(func() {
			if !l.IsClosing() {
				t.followLogin(l, id)
			}
			l.Release()
		})
	})
}

// followLogin acts on the new result of a login. id is nil if the login is refused.
func (t *dialect) followLogin(l *link.Link, id *account.Identity) {
	j := t.joined.Load()
	switch {
	case id == nil || t.n.account(id.Account) != j.acc:
		l.Warnf("The login of leaf node %q is no longer valid", j.name)
		l.Refuse(link.AuthenticationFailure, "Authorization Violation")
	case !id.Permissions.Equivalent(t.handshake.identity.Permissions):
		l.Close(permissionsChanged)
	default:
		t.handshake.identity = id
	}
}
