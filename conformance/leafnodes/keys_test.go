package leafnodes

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// With no_advertise, a hub does not tell its address, and its leaf nodes do not miss it.
func TestHubWithoutAdvertisement(t *testing.T) {
	t.Parallel()
	compare(t, settings{hubLeafNodes: "no_advertise: true"}, func(t *testing.T, p *pair) string {
		info := harness.Dial(t, p.port).Next()
		if p.hub.Seat == harness.Peregrine && !strings.Contains(info, `"leafnode_urls":[]`) {
			t.Errorf("a leaf node of 105f302 takes this for the wrong port: %s", info)
		}
		return fmt.Sprint(echo(t, p), strings.Contains(info, `"leafnode_urls":["`))
	})
}

// Feature flags put the domain and the account into the subjects of acknowledgements, of flow control, and of the answers to a mirror.
func TestScopedSubjects(t *testing.T) {
	t.Parallel()
	const flags = "\nfeature_flags { js_ack_fc_v2: true, js_api_reply_v2: true, js_raft_delete_range: false, other: true }"
	compare(t, settings{
		hub: `jetstream { domain: hub, store_dir: "STORE" }` + flags, leaf: `jetstream { store_dir: "STORE" }` + flags,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		next := func(sub *nats.Subscription) *nats.Msg {
			t.Helper()
			m, err := sub.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		head := func(subject string, n int) string {
			tokens := strings.Split(subject, ".")
			return fmt.Sprintln(tokens[:min(n, len(tokens))], len(tokens))
		}
		asks, pushed := harness.Subscribe(t, leaf, "$JS.hub.API.CONSUMER.CREATE.>", ""), harness.Subscribe(t, leaf, "pushed", "")
		harness.Heard(t, leaf, hub)
		harness.Heard(t, hub, leaf)
		api(t, hub, "STREAM.CREATE.S", `{"name":"S","subjects":["in"]}`)
		const messages = 40 // more than the first window of flow control
		for range messages {
			if _, err := hub.Request("in", make([]byte, 100<<10), harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
		api(t, hub, "CONSUMER.CREATE.S.C",
			`{"stream_name":"S","config":{"name":"C","ack_policy":"explicit","deliver_subject":"pushed","flow_control":true,`+
				`"idle_heartbeat":60000000000}}`)
		var ack, flow string
		for got := 0; got < messages; {
			m := next(pushed)
			if len(m.Data) == 0 {
				flow = head(m.Reply, 6)
				_ = m.Respond(nil)
				continue
			}
			got, ack = got+1, head(m.Reply, 8)
			if _, err := leaf.Request(m.Reply, nil, harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
		api(t, leaf, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S","external":{"api":"$JS.hub.API"}}}`)
		ask := next(asks)
		var create struct{ Config struct{ Name string } }
		if err := json.Unmarshal(ask.Data, &create); err != nil {
			t.Fatal(err)
		}
		harness.Poll(t, "the mirror is complete", func() bool { return api(t, leaf, "STREAM.INFO.M", "").State.Messages == messages })
		log := regexp.MustCompile(`(Configured|Unsupported):.*`).FindAllString(strings.Join(p.hub.Log.Lines(), "\n"), -1)
		reply := strings.Replace(ask.Reply, "$JSC.R.hub.", "$JSC.R._.", 1) // nats-server names the mirror's domain, see differences.md
		return fmt.Sprint(ack, flow, head(reply, 5), strings.Contains(ask.Reply, ".S."+create.Config.Name+"."), log)
	})
}

// proxy_required in the block authorization holds for all of its users. A leaf node that comes through a trusted proxy
// is accepted, until a reload removes the proxy.
func TestLeafNodeBehindTrustedProxy(t *testing.T) {
	t.Parallel()
	var proxies [2]nkeys.KeyPair
	var keys [2]string
	for i := range proxies {
		proxies[i], _ = nkeys.CreateUser(nkeys.AlgEd25519) // fails only without random numbers
		keys[i], _ = proxies[i].PublicKey()
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) (out string) {
		hub, port := startHub(t, seat, settings{
			hubLeafNodes: "compression: off\nauthorization { proxy_required: true, timeout: 50, users: [{user: u, password: x}] }",
			hub:          fmt.Sprintf("proxies { trusted: [{key: %s}] }", keys[0]),
		})
		var peer *harness.Peer
		for _, proxy := range []nkeys.KeyPair{nil, proxies[1], proxies[0]} {
			peer = harness.Dial(t, port)
			var info struct{ Nonce string }
			if err := json.Unmarshal([]byte(strings.TrimPrefix(peer.Next(), "INFO ")), &info); err != nil {
				t.Fatal(err)
			}
			var sig []byte
			if proxy != nil {
				sig, _ = proxy.Sign([]byte(info.Nonce))
			}
			peer.Send(`CONNECT {"name":"leaf","user":"u","pass":"x","proxy_sig":%q}`+"\r\n", base64.RawURLEncoding.EncodeToString(sig))
			out += peer.Next()[:4] + "\n"
		}
		harness.Poll(t, "the link is there", func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == 1.0 })
		for _, page := range []string{"/connz?acc=$G", "/leafz"} {
			out += fmt.Sprint(strings.Contains(fmt.Sprint(harness.Page(t, hub, page)), keys[0]))
		}
		harness.Reload(t, hub, keys[0], keys[1])
		peer.End()
		return out
	})
}

// A request in the system account selects servers by their domain, also those without JetStream.
func TestRequestsByDomain(t *testing.T) {
	t.Parallel()
	const accounts = "\nsystem_account: SYS\naccounts { SYS { users: [{user: sys, password: x}] } }"
	compare(t, settings{
		hub: `jetstream { domain: hub, store_dir: "STORE" }` + accounts, leaf: `jetstream { enabled: false, domain: edge }` + accounts,
		remote: `url: "nats://sys:x@HUB", account: SYS`,
	}, func(t *testing.T, p *pair) (out string) {
		sys := harness.Connect(t, p.hub, nats.UserInfo("sys", "x"))
		harness.Heard(t, sys, harness.Connect(t, p.leaf, nats.UserInfo("sys", "x")))
		for _, domain := range []string{"hub", "edge"} {
			m, err := sys.Request("$SYS.REQ.SERVER.PING.STATSZ", fmt.Appendf(nil, `{"domain":%q}`, domain), harness.Patience)
			var answer struct{ Server struct{ Name, Domain string } }
			if err != nil || json.Unmarshal(m.Data, &answer) != nil {
				t.Fatal(err)
			}
			out += fmt.Sprintln(answer)
		}
		return out
	})
}
