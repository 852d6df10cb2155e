package leafnodes

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Two domains have a work queue and a consumer of the same names. The answers of the hub's worker cross the link, and must not
// settle the jobs of the leaf node.
func TestAnswersOfAnotherDomainSettleNothing(t *testing.T) {
	t.Parallel()
	for _, neighbour := range []harness.Seat{harness.Peregrine, harness.Reference} {
		t.Run(fmt.Sprint(neighbour), func(t *testing.T) {
			t.Parallel()
			s := settings{hub: `jetstream { domain: hub, store_dir: "STORE" }`, leaf: `jetstream { domain: leaf, store_dir: "STORE" }`}
			server, port := startHub(t, neighbour, s)
			hub, leaf := harness.Connect(t, server), harness.Connect(t, startLeaf(t, harness.Peregrine, "leaf", s, port))
			verbs, replies := []string{"+ACK", "+TERM", "+NXT", "-NAK"}, map[*nats.Conn][]string{}
			for i, nc := range []*nats.Conn{hub, leaf} {
				api(t, nc, "STREAM.CREATE.JOBS", fmt.Sprintf(`{"name":"JOBS","subjects":["job%d"],"retention":"workqueue"}`, i))
				api(t, nc, "CONSUMER.CREATE.JOBS.C",
					`{"stream_name":"JOBS","config":{"durable_name":"C","ack_policy":"explicit","ack_wait":3600000000000}}`)
				for range verbs {
					answerTo(t, nc, fmt.Sprint("job", i), "")
					replies[nc] = append(replies[nc], answerTo(t, nc, "$JS.API.CONSUMER.MSG.NEXT.JOBS.C", "").Reply)
				}
			}
			harness.Heard(t, leaf, hub)
			for i, verb := range verbs {
				if err := hub.Publish(replies[hub][i], []byte(verb)); err != nil {
					t.Fatal(err)
				}
			}
			if n := pendingOnLeaf(t, hub, "JOBS"); n != len(verbs) {
				t.Fatalf("the leaf node has %d pending jobs, want %d", n, len(verbs))
			}
			if m := answerTo(t, leaf, "$JS.API.CONSUMER.MSG.NEXT.JOBS.C", `{"batch":1,"no_wait":true}`); m.Header.Get("Status") != "404" {
				t.Fatalf("a job of the leaf node comes again: %s", m.Reply)
			}
			if err := hub.Publish(replies[leaf][0], nil); err != nil { // a worker may be on the other side
				t.Fatal(err)
			}
			if n := pendingOnLeaf(t, hub, "JOBS"); n != len(verbs)-1 {
				t.Fatalf("after its own answer, the leaf node has %d pending jobs", n)
			}
		})
	}
}

// A mirror has the sequences and times of its origin, so only the domain distinguishes their acknowledgements.
func TestAnswersToTheOriginSettleNothingInItsMirror(t *testing.T) {
	t.Parallel()
	s := settings{hub: `jetstream { domain: hub, store_dir: "STORE" }`, leaf: `jetstream { domain: leaf, store_dir: "STORE" }`}
	server, port := startHub(t, harness.Peregrine, s)
	hub, leaf := harness.Connect(t, server), harness.Connect(t, startLeaf(t, harness.Peregrine, "leaf", s, port))
	const consumer = `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","ack_wait":3600000000000}}`
	api(t, hub, "STREAM.CREATE.S", `{"name":"S","subjects":["job"]}`)
	harness.Heard(t, hub, leaf)
	harness.Heard(t, leaf, hub)
	api(t, leaf, "STREAM.CREATE.S", `{"name":"S","mirror":{"name":"S","external":{"api":"$JS.hub.API"}}}`)
	api(t, hub, "CONSUMER.CREATE.S.C", consumer)
	api(t, leaf, "CONSUMER.CREATE.S.C", consumer)
	answerTo(t, hub, "job", "")
	answerTo(t, leaf, "$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	harness.Heard(t, leaf, hub)
	answerTo(t, hub, answerTo(t, hub, "$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
	if n := pendingOnLeaf(t, hub, "S"); n != 1 {
		t.Fatalf("the mirror has %d pending messages, want 1", n)
	}
	answerTo(t, hub, "job", "")
	if err := hub.Publish(answerTo(t, hub, "$JS.leaf.API.CONSUMER.MSG.NEXT.S.C", "").Reply, nil); err != nil {
		t.Fatal(err)
	}
	if n := pendingOnLeaf(t, hub, "S"); n != 1 {
		t.Fatalf("after the answer of its worker on the hub, the mirror has %d pending messages, want 1", n)
	}
}

// The origin and its mirror have consumers of one name. Workers of the hub must not settle the leaf node's messages, whichever
// form their own subjects have.
func TestAnswersToAMirrorSettleNothingInItsOrigin(t *testing.T) {
	t.Parallel()
	for _, hubDomain := range []string{"domain: hub,", ""} {
		s := settings{hub: `jetstream { ` + hubDomain + ` store_dir: "STORE" }`, leaf: `jetstream { domain: leaf, store_dir: "STORE" }`}
		server, port := startHub(t, harness.Peregrine, s)
		hub, leaf := harness.Connect(t, server), harness.Connect(t, startLeaf(t, harness.Peregrine, "leaf", s, port))
		const consumer = `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","ack_wait":3600000000000}}`
		api(t, leaf, "STREAM.CREATE.S", `{"name":"S","subjects":["job"]}`)
		harness.Heard(t, hub, leaf)
		harness.Heard(t, leaf, hub)
		api(t, hub, "STREAM.CREATE.S", `{"name":"S","mirror":{"name":"S","external":{"api":"$JS.leaf.API"}}}`)
		api(t, hub, "CONSUMER.CREATE.S.C", consumer)
		api(t, leaf, "CONSUMER.CREATE.S.C", consumer)
		answerTo(t, leaf, "job", "")
		answerTo(t, leaf, "$JS.API.CONSUMER.MSG.NEXT.S.C", "")
		answerTo(t, hub, answerTo(t, hub, "$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
		if n := pendingOnLeaf(t, hub, "S"); n != 1 {
			t.Fatalf("hub with %q: the origin has %d pending messages, want 1", hubDomain, n)
		}
	}
}

func TestPermissionsAndImportsOfShortAcksWorkInADomain(t *testing.T) {
	t.Parallel()
	server := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server", fmt.Sprintf(`
		jetstream { domain: hub, store_dir: %q }
		accounts {
			A { jetstream: on, exports: [{service: "$JS.ACK.S.C.>"}], users: [{user: owner, password: x},
				{user: allowed, password: x, permissions: {publish: "$JS.ACK.S.C.>"}}] }
			B { imports: [{service: {account: A, subject: "$JS.ACK.S.C.>"}}], users: [{user: importer, password: x}] }
		}`, t.TempDir())))
	owner := harness.Connect(t, server, nats.UserInfo("owner", "x"))
	api(t, owner, "STREAM.CREATE.S", `{"name":"S","subjects":["job"]}`)
	api(t, owner, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
	for _, user := range []string{"allowed", "importer"} {
		answerTo(t, owner, "job", "")
		reply := answerTo(t, owner, "$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply
		if !strings.HasPrefix(reply, "$JS.ACK.hub.") {
			t.Fatalf("the reply subject is %s", reply)
		}
		answerTo(t, harness.Connect(t, server, nats.UserInfo(user, "x")), reply, "+ACK")
	}
}

// nats-server enforces the permissions that its hub has sent, and knows no long forms of them.
func TestPermissionsOfShortAcksReachALeafNode(t *testing.T) {
	t.Parallel()
	server := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "hub", fmt.Sprintf(`
		jetstream { domain: hub, store_dir: %q }
		leafnodes { listen: "127.0.0.1:-1" }
		accounts { A { jetstream: on, users: [{user: owner, password: x}, {user: edge, password: x, permissions: {
			publish: {allow: ["$JS.ACK.S.>", "$JS.FC.S.>", "_INBOX.>", "probe.>"], deny: "$JS.ACK.S.denied.>"}}}] } }`, t.TempDir())))
	leaf := harness.Connect(t, harness.Start(t, harness.Reference, "-c", harness.File(t, "leaf", fmt.Sprintf(
		`leafnodes { remotes: [{url: "nats://edge:x@%s"}] }`, server.Await(`Listening for leafnode connections on (\S+)`)[1]))))
	owner := harness.Connect(t, server, nats.UserInfo("owner", "x"))
	api(t, owner, "STREAM.CREATE.S", `{"name":"S","subjects":["job"]}`)
	answerTo(t, owner, "job", "")
	arrived := harness.Subscribe(t, owner, "$JS.*.hub.>", "")
	harness.Heard(t, owner, leaf)
	harness.Heard(t, leaf, owner)
	var want []string
	for _, name := range []string{"denied", "allowed"} {
		api(t, owner, "CONSUMER.CREATE.S."+name, `{"stream_name":"S","config":{"durable_name":"`+name+`","ack_policy":"explicit"}}`)
		reply := answerTo(t, owner, "$JS.API.CONSUMER.MSG.NEXT.S."+name, "").Reply
		harness.Must(t, leaf.Publish(reply, nil))
		want = []string{reply, "$JS.FC." + strings.Join(strings.Split(reply, ".")[2:7], ".")}
	}
	harness.Must(t, leaf.Publish(want[1], nil))
	harness.Heard(t, leaf, owner)
	for _, subject := range want {
		if m, err := arrived.NextMsg(time.Second); err != nil || m.Subject != subject {
			t.Fatalf("got %v, %v, want %s", m, err, subject)
		}
	}
}

// pendingOnLeaf asks about the consumer C. The request follows the earlier messages of nc through the link.
func pendingOnLeaf(t *testing.T, nc *nats.Conn, stream string) int {
	t.Helper()
	var info nats.ConsumerInfo
	if err := json.Unmarshal(answerTo(t, nc, "$JS.leaf.API.CONSUMER.INFO."+stream+".C", "").Data, &info); err != nil {
		t.Fatal(err)
	}
	return info.NumAckPending
}

func answerTo(t *testing.T, nc *nats.Conn, subject, body string) *nats.Msg {
	t.Helper()
	m, err := nc.Request(subject, []byte(body), harness.Patience)
	if err != nil {
		t.Fatal(subject, err)
	}
	return m
}
