package secure

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"testing"

	"peregrine/conformance/harness"
)

// linkKind is a way to connect two servers.
type linkKind struct {
	name      string
	listen    string // configuration of the server A, which is dialled; %s is more for its block
	dial      string // of the server %[1]s that dials, with more for the block of TLS and the address of A
	listening string // line of the log of A
	page      string // that lists the links
	// links returns the names of the servers, or clusters, at the other ends, and the ids of the connections.
	links func(page map[string]any) map[string]string
}

var linkKinds = []linkKind{
	{
		name: "route", listen: "server_name: A\ncluster { name: c, listen: \"127.0.0.1:-1\"\n%s }",
		dial:      "server_name: %[1]s\ncluster { name: c, listen: \"127.0.0.1:-1\"\n%[2]s\nroutes: [\"nats://%[3]s\"] }",
		listening: `Listening for route connections on (\S+)$`, page: "/routez",
		links: func(page map[string]any) map[string]string { return byName(page["routes"], "remote_name", "rid") },
	},
	{
		name: "gateway", listen: "server_name: A\ngateway { name: A, listen: \"127.0.0.1:-1\"\n%s }",
		dial:      "server_name: %[1]s\ngateway { name: %[1]s, listen: \"127.0.0.1:-1\"\n%[2]s\ngateways: [{name: A, url: \"nats://%[3]s\"}] }",
		listening: `Listening for gateways connections on (\S+)$`, page: "/gatewayz",
		links: func(page map[string]any) map[string]string {
			out := map[string]string{}
			for name, list := range page["inbound_gateways"].(map[string]any) {
				for _, v := range list.([]any) {
					out[name] += fmt.Sprint(v.(map[string]any)["connection"].(map[string]any)["cid"], " ")
				}
			}
			return out
		},
	},
	{
		name: "leafnode", listen: "server_name: A\nleafnodes { listen: \"127.0.0.1:-1\"\n%s }",
		dial:      "server_name: %[1]s\nleafnodes { reconnect: \"100ms\", remotes: [{\n%[2]s\nurl: \"nats://%[3]s\"}] }",
		listening: `Listening for leafnode connections on (\S+)$`, page: "/leafz",
		links: func(page map[string]any) map[string]string { return byName(page["leafs"], "name", "id") },
	},
}

// byName returns the ids in a list of objects, by the name of each.
func byName(list any, name, id string) map[string]string {
	out := map[string]string{}
	for _, v := range list.([]any) {
		v := v.(map[string]any)
		out[fmt.Sprint(v[name])] += fmt.Sprint(v[id], " ")
	}
	return out
}

// parts are the servers of a test about links.
type parts struct {
	t    *testing.T
	kind linkKind
	a    *seat
	all  []*seat
}

// links returns where the server A has links.
func (p *parts) links() map[string]string { return p.kind.links(p.a.get(p.kind.page)) }

// await waits until the server A has links to exactly these others.
func (p *parts) await(names ...string) map[string]string {
	p.t.Helper()
	var now map[string]string
	harness.Poll(p.t, fmt.Sprint("links to ", names), func() bool {
		now = p.links()
		return len(now) == len(names) && !slices.ContainsFunc(names, func(n string) bool { return now[n] == "" })
	})
	return now
}

// dial starts a server that dials A. more is for the block with its settings of TLS.
func (p *parts) dial(name, more string) *seat {
	p.t.Helper()
	s := start(p.t, p.a.Seat, fmt.Sprintf(p.kind.dial, name, more, p.a.Await(p.kind.listening)[1]))
	p.all = append(p.all, s)
	return s
}

// handshake is the beginning of an error in the log about a handshake.
var handshake = regexp.MustCompile(`TLS \w+ handshake error`)

// outcome waits until there is a link or a handshake has failed, and tells which.
func (p *parts) outcome() string {
	p.t.Helper()
	out := ""
	harness.Poll(p.t, "there is a link or an error", func() bool {
		if len(p.links()) > 0 {
			out = "linked"
			return true
		}
		for _, s := range p.all {
			for _, line := range s.Log.Lines() {
				if found := handshake.FindString(line); found != "" {
					out = found
					return true
				}
			}
		}
		return false
	})
	return out
}

// end stops all servers. None of them may hang.
func (p *parts) end() {
	p.t.Helper()
	for _, s := range p.all {
		if code := s.Stop(); code != 0 && code != 1 {
			p.t.Errorf("exit code %d", code)
		}
	}
}

// eachLink runs fn for each kind of links in both seats, and compares what it returns. listen is for the block of A.
func eachLink(t *testing.T, kinds []linkKind, listen string, fn func(p *parts) string) {
	t.Helper()
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, which harness.Seat) string {
				p := &parts{t: t, kind: kind, a: start(t, which, fmt.Sprintf(kind.listen, listen))}
				p.all = []*seat{p.a}
				return fn(p)
			})
		})
	}
}

// Servers trust each other's certificates, or have no link.
func TestLinks(t *testing.T) {
	t.Parallel()
	ours, theirs := newAuthority(t, "ours"), newAuthority(t, "theirs")
	server, client, stranger := ours.issue(t, "server", nil), ours.issue(t, "client", nil), theirs.issue(t, "stranger", nil)
	for name, c := range map[string]struct{ listen, dial string }{
		"good":           {block(ours, server, "timeout: 20", "verify: true"), block(ours, client, "timeout: 20")},
		"unknown server": {block(ours, stranger, "timeout: 20", "verify: true"), block(ours, client, "timeout: 20")},
		"unknown client": {block(ours, server, "timeout: 20", "verify: true"), block(ours, stranger, "timeout: 20")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachLink(t, linkKinds, c.listen, func(p *parts) string {
				p.dial("B", c.dial)
				defer p.end()
				return p.outcome()
			})
		})
	}
}

// Certificates of other servers need not be checked. The log warns of it, at the start, and when a reload turns the check off.
func TestInsecureLinks(t *testing.T) {
	t.Parallel()
	ours, theirs := newAuthority(t, "ours"), newAuthority(t, "theirs")
	server, client := theirs.issue(t, "server", nil), ours.issue(t, "client", nil)
	eachLink(t, linkKinds, block(ours, server, "timeout: 20"), func(p *parts) string {
		const warning = "TLS certificate chain and hostname of solicited %ss will not be verified. DO NOT USE IN PRODUCTION!"
		b := p.dial("B", block(ours, client, "timeout: 20", "insecure: true"))
		p.await("B")
		c := p.dial("C", block(ours, client, "timeout: 20", "insecure: false"))
		c.Await(handshake.String())
		harness.Reload(p.t, c.Server, "insecure: false", "insecure: true")
		p.await("B", "C")
		for _, s := range []*seat{b, c} { // nats-server warns at some of these times
			if n := s.Log.Count(fmt.Sprintf(warning, p.kind.name)); p.a.Seat == harness.Peregrine && n != 1 {
				p.t.Errorf("%d warnings", n)
			}
		}
		return ""
	})
}

// A reload changes which certificates are pinned. Links with another certificate end at once, the others stay.
func TestPinnedLinks(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server, one, two := ca.issue(t, "server", nil), ca.issue(t, "one", nil), ca.issue(t, "two", nil)
	both := fmt.Sprintf("pinned_certs: [%q, %q]", one.pin(), two.pin())
	// nats-server refuses to change those of leaf nodes.
	eachLink(t, linkKinds[:2], block(ca, server, "timeout: 20", "verify: true", both), func(p *parts) string {
		p.dial("B", block(ca, one, "timeout: 20"))
		p.dial("C", block(ca, two, "timeout: 20"))
		p.await("B", "C")
		if p.kind.name == "route" { // nats-server accepts a certificate if its key was pinned when the handshake began
			harness.Poll(p.t, "all routes are there", func() bool { return p.a.get("/routez")["num_routes"] == 8.0 })
		}
		before := p.links()
		harness.Reload(p.t, p.a.Server, both, fmt.Sprintf("pinned_certs: [%q]", one.pin()))
		after := p.await("B")
		harness.Reload(p.t, p.a.Server, fmt.Sprintf("pinned_certs: [%q]", one.pin()), "")
		p.await("B", "C")
		return fmt.Sprint("the same links to B: ", before["B"] == after["B"])
	})
}

// Strangers that close at once, begin no handshake or do not read do no harm, and the server ends in spite of them.
func TestQuietPeers(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "authority")
	server, client := ca.issue(t, "server", nil), ca.issue(t, "client", nil)
	for _, kind := range linkKinds { // nats-server waits for the ends of all handshakes before it stops
		p := &parts{t: t, kind: kind, a: start(t, harness.Peregrine, fmt.Sprintf(kind.listen, block(ca, server, "timeout: 20")))}
		p.all = []*seat{p.a}
		address := p.a.Await(p.kind.listening)[1]
		for i := range 20 {
			peer := harness.Dial(p.t, address)
			if i%2 == 0 {
				_, _ = io.WriteString(peer, "\x16\x03\x01\x00\x80\x01")
			}
			if i < 18 { // two stay open
				peer.Close()
			}
		}
		p.dial("B", block(ca, client, "timeout: 20"))
		p.await("B")
		p.end()
	}
}
