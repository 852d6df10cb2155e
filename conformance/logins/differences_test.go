package logins

import "strings"

// isListed reports whether Peregrine may have the outcome ours in a cell. want are the cells of nats-server.
// docs/compatibility.md and docs/security.md list these differences. None of them admits a login that nats-server refuses.
func isListed(s *setting, want map[cell]outcome, at cell, ours outcome) bool {
	theirs, refused := expected(want, at), ours.account == ""
	anew := expected(want, cell{after, at.way, at.caller})
	switch {
	case at.way == byHTTP.name && (at.caller == "nothing" || at.caller == "no certificate"):
		// The no_auth_user of WebSocket alone does not open the HTTP API. A service then decides as about any stranger.
		guests := strings.Contains(s.inside["websocket"], "no_auth_user") && !strings.Contains(s.inside["client"], "no_auth_user")
		if guests && (refused || (s.served && ours.account == "APP")) {
			return true
		}
	case at.way == "leaf-ws" && s.logins["websocket"] != "" && expected(want, cell{before, at.way, "nothing"}).account != "":
		// A leaf node that needs no login of its own needs that of the WebSocket port.
		return refused
	case strings.HasPrefix(at.way, "leaf") && strings.HasPrefix(s.logins["leafnodes"], "user:") && s.tls["leafnodes"] == "verify_and_map":
		// The single user of a leaf node block needs its certificate, too.
		return refused && !strings.HasPrefix(at.caller, "edge/certificate and")
	}
	switch {
	case at.phase != kept:
		return false
	case strings.HasPrefix(at.way, "leaf") && refused && anew.account != theirs.account:
		// A reload closes a leaf node whose login has another result. nats-server keeps it.
		return true
	case theirs.account == "":
		// A reload keeps a client whose login is still right. nats-server closes some, and admits them again.
		return ours.account == anew.account
	}
	// A reload closes a client whose certificate now belongs to a user of another account. nats-server moves it.
	return refused && at.caller == "bob/certificate" && anew.account != expected(want, cell{before, at.way, at.caller}).account
}
