package secure

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ocsp"

	"peregrine/conformance/harness"
)

// firstError returns the first error of the log about a handshake, without what differs between runs.
func firstError(s *seat) string {
	for _, line := range s.Log.Lines() {
		if _, text, ok := strings.Cut(line, "[ERR]"); ok {
			if _, text, ok = strings.Cut(text, "TLS "); ok {
				return text
			}
		}
	}
	return ""
}

// Servers show each other that their certificates were not revoked, if a certificate must do so or the configuration says it. Then they
// want the same from the others. A reload with another certificate renews what they show.
func TestStaplesOfLinks(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	good, bad := newResponder(t, ca), newResponder(t, ca)
	bad.say(bad.state(ocsp.Revoked))
	plain, must, revoked := ca.issue(t, "plain", good.ask), ca.issue(t, "must", good.must), ca.issue(t, "revoked", bad.must)
	for name, c := range map[string]struct {
		a, b identity
		mode string // of both
	}{
		"must":     {must, must, "auto"},
		"missing":  {must, plain, "auto"},
		"always":   {plain, must, "always"},
		"disabled": {must, must, "never"},
		"revoked":  {must, revoked, "auto"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mode := fmt.Sprintf("\n}\nocsp { mode: %s ", c.mode) // the rest of the file begins within the block of the links
			eachLink(t, linkKinds[:2], block(ca, c.a, "timeout: 20")+mode, func(p *parts) string {
				b := start(p.t, p.a.Seat, fmt.Sprintf(p.kind.dial, "B", block(ca, c.b, "timeout: 20"),
					p.a.Await(p.kind.listening)[1])+"\nocsp { mode: "+c.mode+" }\n")
				p.all = append(p.all, b)
				out := p.outcome()
				if out != "linked" {
					harness.Poll(p.t, "the reason", func() bool { return firstError(p.a)+firstError(b) != "" })
					for _, s := range p.all {
						if text := firstError(s); strings.Contains(text, "taple") {
							return text
						}
					}
				}
				if name == "missing" || name == "revoked" {
					return out
				}
				harness.Reload(p.t, b.Server, c.b.cert, plain.cert)
				if c.b.cert != plain.cert {
					harness.Reload(p.t, b.Server, c.b.key, plain.key)
				}
				return out
			})
		})
	}
}

// Leaf nodes and hubs ask whether the other side's certificate was revoked, if the configuration says so.
func TestRevokedLeafNodes(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	good, bad := newResponder(t, ca), newResponder(t, ca)
	bad.say(bad.state(ocsp.Revoked))
	fine, revoked := ca.issue(t, "fine", good.ask), ca.issue(t, "revoked", bad.ask)
	const check, cache = "ocsp_peer: true", "\n}\nocsp_cache { type: none "
	for name, c := range map[string]struct{ hub, leaf string }{
		"both fine":    {block(ca, fine, "timeout: 20", "verify: true", check), block(ca, fine, "timeout: 20", check)},
		"revoked leaf": {block(ca, fine, "timeout: 20", "verify: true", check), block(ca, revoked, "timeout: 20")},
		"revoked hub":  {block(ca, revoked, "timeout: 20", "verify: true"), block(ca, fine, "timeout: 20", check)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachLink(t, linkKinds[2:], c.hub+cache, func(p *parts) string {
				b := start(p.t, p.a.Seat, fmt.Sprintf(p.kind.dial, "B", c.leaf, p.a.Await(p.kind.listening)[1])+"\nocsp_cache { type: none }\n")
				p.all = append(p.all, b)
				out := p.outcome()
				if out != "linked" {
					harness.Poll(p.t, "the reason", func() bool { return strings.Contains(firstError(p.a)+firstError(b), "not OCSP valid") })
				}
				for _, s := range p.all {
					leaf := s.get("/varz")["leaf"].(map[string]any)
					remotes, _ := leaf["remotes"].([]any)
					out += fmt.Sprint("; ", leaf["tls_ocsp_peer_verify"])
					for _, r := range remotes {
						out += fmt.Sprint(" ", r.(map[string]any)["tls_ocsp_peer_verify"])
					}
				}
				return out
			})
		})
	}
}

// /varz tells for each port whether certificates of others are checked, and when the own one ends.
func TestPagesOfLinks(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server := ca.issue(t, "server", nil)
	checked, plain := block(ca, server, "verify: true", "ocsp_peer: true"), block(ca, server)
	harness.Compare(t, func(t *testing.T, which harness.Seat) string {
		s := start(t, which, fmt.Sprintf(`%[1]s
			ocsp_cache { type: none }
			accounts { SYS { users: [{user: sys, password: x}] } }
			system_account: SYS
			cluster { name: c, listen: "127.0.0.1:-1", %[2]s }
			gateway { name: c, listen: "127.0.0.1:-1", %[2]s }
			leafnodes { listen: "127.0.0.1:-1", %[1]s
			remotes: [ { url: "nats://127.0.0.1:1", %[2]s }, { url: "nats://127.0.0.1:2", %[3]s } ] }
			websocket { listen: "127.0.0.1:-1", %[1]s }`, checked, plain, block(ca, server, "ocsp_peer: true")))
		page := s.get("/varz")
		s.fields("varz", page, "tls_required", "tls_verify", "tls_cert_not_after", "tls_ocsp_peer_verify")
		for _, part := range []string{"cluster", "gateway", "leaf", "websocket"} {
			of := page[part].(map[string]any)
			s.fields(part, of, "tls_required", "tls_verify", "tls_cert_not_after", "tls_ocsp_peer_verify")
			remotes, _ := of["remotes"].([]any)
			for _, r := range remotes {
				s.fields("remote", r.(map[string]any), "tls_timeout", "tls_ocsp_peer_verify")
			}
		}
		return s.out.String()
	})
}
