package leafnodes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// api sends a request to the JetStream API. The answer is no error.
func api(t *testing.T, nc *nats.Conn, endpoint, request string) (answer struct {
	State struct{ Messages int }
}) {
	t.Helper()
	m, err := nc.Request("$JS.API."+endpoint, []byte(request), harness.Patience)
	if err != nil || strings.Contains(string(m.Data), `"error":{`) {
		t.Fatalf("%s: %v %+v", endpoint, err, m)
	}
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatal(err)
	}
	return answer
}

// TestBrokenLink checks that copies of streams of the hub are complete again after the link was
// broken. Copies of streams of the leaf node itself go on meanwhile. TestLinked of package origin shows
// that these keep their consumers.
func TestBrokenLink(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub: `jetstream { domain: hub, store_dir: "STORE" }`, leaf: `jetstream { domain: leaf, store_dir: "STORE" }`, relayed: true,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, hub)
		const far = `{"name":"FAR","external":{"api":"$JS.hub.API"}}`
		api(t, hub, "STREAM.CREATE.FAR", `{"name":"FAR","subjects":["far"]}`)
		api(t, leaf, "STREAM.CREATE.NEAR", `{"name":"NEAR","subjects":["near"]}`)
		api(t, leaf, "STREAM.CREATE.FARCOPY", `{"name":"FARCOPY","mirror":`+far+`}`)
		api(t, leaf, "STREAM.CREATE.NEARCOPY", `{"name":"NEARCOPY","mirror":{"name":"NEAR"}}`)
		api(t, leaf, "STREAM.CREATE.SUM", `{"name":"SUM","sources":[{"name":"NEAR"},`+far+`]}`)
		sent := 0
		publish := func() {
			t.Helper()
			for range 100 {
				sent++
				for subject, nc := range map[string]*nats.Conn{"far": hub, "near": leaf} {
					if _, err := nc.Request(subject, fmt.Append(nil, sent), harness.Patience); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		have := func(stream string, n int) {
			t.Helper()
			harness.Poll(t, fmt.Sprintf("%s has %d messages", stream, n), func() bool {
				return api(t, leaf, "STREAM.INFO."+stream, "").State.Messages >= n
			})
		}
		publish()
		have("FARCOPY", sent)
		have("NEARCOPY", sent)
		have("SUM", 2*sent)

		p.relay.Move("")
		harness.Poll(t, "the link has ended", func() bool { return harness.Page(t, p.leaf, "/varz")["leafnodes"] == 0.0 })
		publish()
		have("NEARCOPY", sent)
		have("SUM", sent+sent/2)
		p.relay.Move(p.port)
		have("FARCOPY", sent)
		have("SUM", 2*sent)
		last, err := leaf.Request("$JS.API.STREAM.MSG.GET.FARCOPY", fmt.Appendf(nil, `{"seq":%d}`, sent), harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		_, data, _ := strings.Cut(string(last.Data), `"data":`)
		return fmt.Sprint(api(t, leaf, "STREAM.INFO.FARCOPY", "").State, api(t, leaf, "STREAM.INFO.SUM", "").State, data[:8])
	})
}

// TestEqualNames checks that both ends of a link may have the same name if their domains differ.
func TestEqualNames(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hub:  `jetstream { domain: hub, store_dir: "STORE" }`,
		leaf: "server_name: hub\n" + `jetstream { domain: leaf, store_dir: "STORE" }`,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		harness.Heard(t, leaf, hub)
		api(t, hub, "STREAM.CREATE.H", `{"name":"H"}`)
		api(t, leaf, "STREAM.CREATE.L", `{"name":"L"}`)
		out := ""
		for _, to := range []string{"hub", "leaf"} {
			for _, nc := range []*nats.Conn{hub, leaf} {
				m, err := nc.Request("$JS."+to+".API.STREAM.NAMES", nil, harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				out += string(m.Data) + "\n"
			}
		}
		return out
	})
}

// TestHealthOfStreams checks that all linked servers say whether they have a stream or a
// consumer. One does.
func TestHealthOfStreams(t *testing.T) {
	t.Parallel()
	const accounts = `
system_account: SYS
accounts { SYS { users: [{user: sys, password: x}] }, A { users: [{user: a, password: x}], jetstream: enabled } }
`
	compare(t, settings{
		hub:    `jetstream { domain: hub, store_dir: "STORE" }` + accounts,
		remote: `url: "nats://sys:x@HUB", account: SYS`,
		leaf:   `jetstream { domain: leaf, store_dir: "STORE" }` + accounts,
	}, func(t *testing.T, p *pair) string {
		sys, a := harness.Connect(t, p.hub, nats.UserInfo("sys", "x")), harness.Connect(t, p.leaf, nats.UserInfo("a", "x"))
		harness.Heard(t, sys, harness.Connect(t, p.leaf, nats.UserInfo("sys", "x")))
		api(t, a, "STREAM.CREATE.S", `{"name":"S"}`)
		api(t, a, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
		out := ""
		for _, request := range []string{``, `{"account":"A","stream":"S"}`, `{"account":"A","stream":"S","consumer":"C"}`,
			`{"account":"A","stream":"T"}`} {
			var answers string
			harness.Poll(t, "nats-server has checked its listeners", func() bool {
				answers = healthOfBoth(t, sys, request)
				late := strings.Contains(answers, `after 1ms: "`) // it names no listener, because it has had no time to look
				if late {
					harness.RetryReference(t, answers)
				}
				return !late
			})
			out += request + "\n" + answers + "\n"
		}
		return out
	})
}

// healthOfBoth returns the answers of two servers to a health request.
func healthOfBoth(t *testing.T, sys *nats.Conn, request string) string {
	answers := harness.Subscribe(t, sys, nats.NewInbox(), "")
	if err := sys.PublishRequest("$SYS.REQ.SERVER.PING.HEALTHZ", answers.Subject, []byte(request)); err != nil {
		t.Fatal(err)
	}
	var both []string
	for range 2 {
		m, err := answers.NextMsg(harness.Patience)
		if err != nil {
			t.Fatalf("%s: after %q: %v", request, both, err)
		}
		var answer struct {
			Server struct{ Name string }
			Data   json.RawMessage
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			t.Fatal(err)
		}
		both = append(both, answer.Server.Name+" "+string(answer.Data))
	}
	slices.Sort(both)
	return strings.Join(both, "\n")
}

// TestLinkToAnotherServerOfTheHub checks that copies go on soon after a new link, whichever server leads their streams.
func TestLinkToAnotherServerOfTheHub(t *testing.T) {
	t.Parallel()
	line := harness.NewWire(t, "", false)
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, JetStream: "domain: hub",
		Config: `leafnodes { listen: "127.0.0.1:-1", no_advertise: true }`})
	line.Move("")
	hub := harness.Connect(t, c.Servers[0])
	edge := harness.Connect(t, startLeaf(t, harness.Peregrine, "edge", settings{leaf: `jetstream { domain: edge, store_dir: "STORE" }`},
		line.Addr))
	api(t, edge, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
	if _, err := edge.Request("out", nil, harness.Patience); err != nil {
		t.Fatal(err)
	}
	requests := harness.Subscribe(t, hub, "$JS.edge.API.>", "") // so no server sees that the requests are lost
	names := []string{"A", "B", "C"}
	for _, name := range names {
		api(t, hub, "STREAM.CREATE."+name, `{"name":"`+name+`","sources":[{"name":"OUT","external":{"api":"$JS.edge.API"}}]}`)
	}
	for range names {
		if _, err := requests.NextMsg(harness.Patience); err != nil {
			t.Fatal(err)
		}
	}
	line.Move(c.Servers[0].Await(`Listening for leafnode connections on (\S+)$`)[1])
	poll.Until(t, 25*time.Second, "all streams have the message", func() bool { // a lost request is repeated after 40 s
		return !slices.ContainsFunc(names, func(name string) bool { return api(t, hub, "STREAM.INFO."+name, "").State.Messages == 0 })
	})
}

// A source goes on soon after a new link, also if the link belongs to an account from which it imports the API.
func TestSourceBehindImportGoesOn(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: `jetstream { domain: hub, store_dir: "STORE" }
		accounts {
			A { users: [{user: a, password: x}], exports: [{service: "$JS.edge.API.>"}, {service: "$JS.FC.>"}, {stream: "to.>"}] }
			B { users: [{user: b, password: x}], jetstream: enabled, imports: [
				{service: {account: A, subject: "$JS.edge.API.>"}, to: "EDGE.>"},
				{service: {account: A, subject: "$JS.FC.>"}}, {stream: {account: A, subject: "to.>"}}] } }`})
	line := harness.NewWire(t, "", false)
	line.Move("")
	edge := harness.Connect(t, startLeaf(t, harness.Peregrine, "edge",
		settings{remote: `url: "nats://a:x@HUB"`, leaf: `jetstream { domain: edge, store_dir: "STORE" }`}, line.Addr))
	api(t, edge, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
	if _, err := edge.Request("out", nil, harness.Patience); err != nil {
		t.Fatal(err)
	}
	b := harness.Connect(t, hub.Server, nats.UserInfo("b", "x"))
	api(t, b, "STREAM.CREATE.ALL", `{"name":"ALL","sources":[{"name":"OUT","external":{"api":"EDGE","deliver":"to"}}]}`)
	time.Sleep(500 * time.Millisecond) // the length of the outage, in which the first request is lost
	line.Move(hub.leaf)
	poll.Until(t, 25*time.Second, "the hub has the message", func() bool { // a lost request is repeated after 40 s
		return api(t, b, "STREAM.INFO.ALL", "").State.Messages == 1
	})
}

// The answers to flow control for one edge do not go to the others.
func TestCopyIsSilentOnOtherLinks(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: `jetstream { domain: hub, store_dir: "STORE" }`})
	edge := func(name string) *site {
		s := open(t, harness.Peregrine, name, plan{hubs: []string{hub.remote("")}, top: `jetstream { store_dir: "STORE", domain: ` + name + "}"})
		api(t, harness.Connect(t, s.Server), "STREAM.CREATE.S", `{"name":"S","subjects":["`+name+`"]}`)
		return s
	}
	busy, idle := edge("busy"), edge("idle")
	centre, near, other := harness.Connect(t, hub.Server), harness.Connect(t, busy.Server), harness.Connect(t, idle.Server)
	for range 20 {
		if _, err := near.Request("busy", make([]byte, 50_000), harness.Patience); err != nil {
			t.Fatal(err)
		}
	}
	settled(t, []*nats.Conn{centre, near, other})
	last := harness.Subscribe(t, other, "last", "")
	harness.Heard(t, centre, other)
	received := func() float64 { // after all that the hub has sent
		if err := centre.Publish("last", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := last.NextMsg(harness.Patience); err != nil {
			t.Fatal(err)
		}
		return harness.Page(t, idle.Server, "/leafz")["leafs"].([]any)[0].(map[string]any)["in_bytes"].(float64)
	}
	before := received()
	api(t, centre, "STREAM.CREATE.ALL", `{"name":"ALL","sources":[{"name":"S","external":{"api":"$JS.busy.API"}},
		{"name":"S","external":{"api":"$JS.nowhere.API"}}]}`)
	harness.Poll(t, "the hub has all messages", func() bool { return api(t, centre, "STREAM.INFO.ALL", "").State.Messages == 20 })
	if got := received() - before; got > 0 {
		t.Errorf("the idle edge has got %v bytes", got)
	}
}
