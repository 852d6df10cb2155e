package gateways

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// crossing is a server with every kind of link and client, and the servers around it.
type crossing struct {
	servers map[string]*harness.Server // "a" is the one in the middle
	labels  []string                   // pairs of an id or address, and the name that stands for it
	sys     *nats.Conn
}

const crossingAccounts = `
http: "127.0.0.1:-1"
system_account: SYS
accounts {
  SYS { users: [{user: sys, password: x}] }
  A { users: [{user: a, password: x}], exports: [{stream: "news.>"}, {service: help}], mappings { old: new } }
  B { users: [{user: b, password: x}], imports: [{stream: {account: A, subject: "news.>"}}, {service: {account: A, subject: help}}] }
}
`

func (c *crossing) start(t *testing.T, seat harness.Seat, name, text string) {
	s := harness.Start(t, seat, "-c", harness.File(t, name, "server_name: "+name+crossingAccounts+text))
	c.servers[name] = s
	c.labels = append(c.labels, s.Addr, name+":client", s.Await(`ID:\s+(\S+)$`)[1], name+":id")
}

// port returns the address of a listener.
func (c *crossing) port(name, kind string) string {
	address := c.servers[name].Await(`Listening for ` + kind + ` \w+ on (?:wss?://)?(\S+)$`)[1]
	c.labels = append(c.labels, address, name+":"+kind)
	return address
}

// newCrossing starts the servers. With tuned, links have TLS, and their keys have other values than the defaults.
func newCrossing(t *testing.T, seat harness.Seat, tuned bool, cert, key string) *crossing {
	c := &crossing{servers: make(map[string]*harness.Server)}
	const listen = `listen: "127.0.0.1:-1"` + "\n"
	var tls, link, route, gateway, leaf, remote string
	web, scheme := "no_tls: true", "ws"
	if tuned {
		tls = fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %[1]q, timeout: 51 }\n", cert, key)
		link = tls + "write_deadline: \"71s\", write_timeout: close, authorization { timeout: 52 }\n"
		route = `pool_size: 2, accounts: [B], compression: s2_fast, connect_retries: 3, permissions { import: { deny: unwanted }, ` +
			`export: { deny: never } }`
		gateway = `connect_retries: 4, reject_unknown_cluster: true`
		leaf = `compression: s2_better, isolate_leafnode_interest: true`
		remote = tls + `deny_imports: [unwanted], deny_exports: [never], ws_compression: true`
		web, scheme = tls+`compression: true, same_origin: true, allowed_origins: ["https://a.example"], handshake_timeout: "63s", `+
			`jwt_cookie: "", no_auth_user: a`, "wss"
	}
	member := fmt.Sprintf("leafnodes { %s%s%s }\nwebsocket { %[1]s%[4]s }\n", listen, link, leaf, web)
	c.start(t, seat, "hub", "leafnodes { "+listen+link+" }")
	c.start(t, seat, "far", fmt.Sprintf("gateway { name: F\n%s%s }", listen, link))
	gateways := fmt.Sprintf("gateway { name: C\n%s%s%s\ngateways: [{name: F, url: \"nats://%s\"\n%s}] }\n", listen, link, gateway,
		c.port("far", "gateways"), tls)
	c.start(t, seat, "a", fmt.Sprintf("cluster { name: C\n%s%s%s }\n", listen, link, route)+gateways+
		strings.Replace(member, "leafnodes {",
			fmt.Sprintf("leafnodes { remotes: [{url: \"nats://b:x@%s\", account: B\n%s}]\n", c.port("hub", "leafnode"), remote), 1))
	c.servers["far"].Await("Outbound gateway connection .* registered") // it could choose between two servers later
	c.start(t, seat, "b", fmt.Sprintf("cluster { name: C\n%s%s%s\nroutes: [\"nats://%s\"] }\n", listen, link, route,
		c.port("a", "route"))+gateways+member)
	for _, kind := range []string{"gateways", "leafnode", "websocket"} {
		c.port("b", kind)
		c.port("a", kind)
	}
	const only = "ignore_discovered_servers: true, account: A\n"
	c.start(t, seat, "leaf",
		fmt.Sprintf("jetstream { domain: edge, store_dir: \"STORE\", max_mem: 1M, max_file: 1G }\n"+
			"leafnodes { remotes: [{url: \"nats://a:x@%s\", %s%s}] }", c.port("a", "leafnode"), only, remote))
	c.start(t, seat, "web", fmt.Sprintf("jetstream { enabled: false, domain: idle }\nleafnodes { remotes: [{url: \"%s://a:x@%s\", %s%s}] }",
		scheme, c.port("a", "websocket"), only, remote))

	login := nats.UserInfo("a", "x")
	options := []nats.Option{login, nats.Name("browser"), nats.Timeout(harness.Patience), nats.Compression(true)}
	if tuned {
		options = append(options, nats.RootCAs(cert))
	}
	browser, err := nats.Connect(scheme+"://"+c.port("a", "websocket"), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(browser.Close)
	for _, name := range []string{"a", "b", "far", "leaf", "web"} {
		nc := harness.Connect(t, c.servers[name], login, nats.Name("at "+name))
		sub := harness.Subscribe(t, nc, "to."+name, "")
		harness.Subscribe(t, nc, "group."+name, "g")
		harness.Heard(t, browser, nc)
		harness.Heard(t, nc, browser)
		if err := browser.Publish(sub.Subject, []byte("end")); err != nil {
			t.Fatal(err)
		}
		harness.Take(t, sub)
	}
	near, hub := harness.Connect(t, c.servers["a"], nats.UserInfo("b", "x"), nats.Name("b")),
		harness.Connect(t, c.servers["hub"], nats.UserInfo("b", "x"))
	sub := harness.Subscribe(t, hub, "to.hub", "")
	harness.Heard(t, near, hub)
	harness.Heard(t, hub, near)
	if err := near.Publish(sub.Subject, []byte("end")); err != nil {
		t.Fatal(err)
	}
	harness.Take(t, sub)
	c.sys = harness.Connect(t, c.servers["a"], nats.UserInfo("sys", "x"), nats.Name("sys"))
	return c
}

// fields returns a line for each value of each page.
func (c *crossing) fields(t *testing.T) map[string]bool {
	lines, labels := make(map[string]bool), strings.NewReplacer(c.labels...)
	add := func(name string, page any) {
		flatten(name, page, func(line string) { lines[labels.Replace(line)] = true })
	}
	for _, page := range []string{
		"a/varz", "a/routez?subs=detail", "a/gatewayz?accs=1&subs=detail", "a/leafz?subs=1", "a/connz?auth=1&subs=detail", "a/accountz",
		"a/accountz?acc=A",
		"a/accountz?acc=B", "a/accstatz?unused=1", "a/subsz?subs=1&acc=A", "a/healthz", "a/jsz", "b/varz", "b/routez?subs=1", "far/varz",
		"far/gatewayz?accs=1&subs=1",
		"hub/varz", "hub/leafz?subs=1", "leaf/varz", "leaf/leafz?subs=1", "web/varz", "web/leafz", "web/jsz",
	} {
		name, path, _ := strings.Cut(page, "/")
		add(page, harness.Page(t, c.servers[name], "/"+path))
	}
	for _, name := range []string{"a", "far", "leaf", "web"} {
		var info map[string]any
		peer := harness.Dial(t, c.servers[name].Addr)
		if err := json.Unmarshal([]byte(strings.TrimPrefix(peer.Next(), "INFO ")), &info); err != nil {
			t.Fatal(err)
		}
		peer.Close()
		add(name+"/INFO", info)
	}
	for _, service := range []string{"SERVER.ID.STATSZ", "SERVER.ID.IDZ", "ACCOUNT.A.CONNZ", "ACCOUNT.A.LEAFZ"} {
		subject := "$SYS.REQ." + strings.Replace(service, ".ID.", "."+c.sys.ConnectedServerId()+".", 1)
		m, err := c.sys.Request(subject, []byte(`{"server_name":"a","exact_match":true}`), harness.Patience)
		var answer any
		if err == nil {
			err = json.Unmarshal(m.Data, &answer)
		}
		if err != nil {
			t.Fatalf("%s: %v", service, err)
		}
		add(service, answer)
	}
	return lines
}

var (
	// varying are fields whose values differ from run to run. It only counts whether they are zero.
	varying = regexp.MustCompile(
		`^(now|time|start|last_activity|update_time|config_load_time|config_digest|store_dir|rtt|mem|id|cid|rid|gwid|seq|port|\w+_port|` +
			`sid|xkey|client_id|go|git_commit|gomaxprocs|total_connections|(in|out)_(client_)?(msgs|bytes)|msgs|bytes)$`)
	// unsteady are fields that may be zero or not.
	unsteady = regexp.MustCompile(`^(cpu|uptime|idle|pending|pending_size|pending_bytes)$`)
	// ownSubject matches the subjects that servers use for themselves.
	ownSubject = regexp.MustCompile(`^(\$|_INBOX\.|_R_\.|_GR_\.)`)
)

// flatten calls line for each value in a page. An object in a list is known by its names, not by its place.
func flatten(path string, v any, line func(string)) {
	name := path[strings.LastIndexByte(path, ' ')+1:]
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			flatten(path+" "+key, value, line)
		}
	case []any:
		for _, element := range v {
			object, ok := element.(map[string]any)
			if !ok {
				flatten(path, element, line)
				continue
			}
			if subject, _ := object["subject"].(string); !ownSubject.MatchString(subject) {
				var names []any
				for _, key := range []string{"name", "remote_name", "account", "acc", "subject"} {
					if object[key] != nil {
						names = append(names, object[key])
					}
				}
				flatten(path+" "+fmt.Sprint(names), object, line)
			}
		}
	default:
		switch text := fmt.Sprint(v); {
		case name == "subscriptions_list" && ownSubject.MatchString(text):
		case name == "compression" && strings.Contains(path, " leafs ") && strings.HasPrefix(text, "s2_"):
			line(path + " = s2") // the level follows the round trip time
		case unsteady.MatchString(name):
			line(path)
		case varying.MatchString(name) && text != "0" && text != "":
			line(path + " is set")
		default:
			line(path + " = " + text)
		}
	}
}

// differing are the fields with a deliberate difference. docs/compatibility.md has the reasons.
var differing = regexp.MustCompile(strings.Join([]string{
	`varz peregrine |jetstream config sync_always`,
	`^(leaf|web)/varz feature_flags js_ack_fc_v2 `,                             // they have domains
	`(subscriptions|num_subs|num_inserts|num_removes|subsz.* total) = [0-9]+$`, // nats-server has more subscriptions of its own
	` (avg_fanout|max_fanout|cache_hit_rate|num_cache|num_matches) `,
	`(routes \[.*|\[(B|leaf A|web A)\]) subscriptions_list_detail \[\S+\] msgs`, // messages are not counted for the interest of links
	`(\[web A\]|^web/leafz .*) compression`,
}, "|"))

// Every field of the monitoring pages is as with nats-server, on servers with routes, gateways, leaf nodes and WebSocket.
func TestAllFields(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	for name, tuned := range map[string]bool{"defaults": false, "tuned": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reference, own := newCrossing(t, harness.Reference, tuned, cert, key), newCrossing(t, harness.Peregrine, tuned, cert, key)
			var wrong []string
			defer func() { t.Log(strings.Join(wrong, "\n")) }()
			harness.Poll(t, "all fields are the same", func() bool {
				want, got := reference.fields(t), own.fields(t)
				wrong = nil
				both := maps.Clone(want)
				maps.Copy(both, got)
				for _, line := range slices.Sorted(maps.Keys(both)) {
					if want[line] != got[line] && !differing.MatchString(line) {
						wrong = append(wrong, map[bool]string{true: "missing: ", false: "extra:   "}[want[line]]+line)
					}
				}
				return len(wrong) == 0
			})
		})
	}
}
