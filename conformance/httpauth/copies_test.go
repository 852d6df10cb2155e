package httpauth

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// In SHOP, alice sends the payload "SECRET" on secret.>, which guest and narrow may not receive. BILLING may have the payload, but
// must not learn who has sent it.
const copyAccounts = `accounts {
		SHOP { jetstream: true
			users: [ { user: admin, password: p }, { user: alice, password: p }
				{ user: all, password: p, permissions { publish: ">", subscribe: ">" } }
				{ user: guest, password: p, permissions {
					publish { deny: ["secret.>", "$JS.API.*.*.S", "$JS.API.*.*.S.>", "$JS.API.*.*.GET.S"] }, subscribe { deny: ["secret.>", "admin.>"] } } }
				{ user: narrow, password: p, permissions { publish: ["open.>", "$MQTT.>", "$DLQ.>"], subscribe: ["open.>", "$MQTT.>", "$JS.>", "$JSC.>"] } }
				{ user: worker, password: p, permissions { subscribe { deny: "secret.>" } } } ]
			exports: [ { stream: "secret.>" }, { stream: "$DLQ.>" }, { stream: "copied.>" }, { stream: "deliver.>" }, { service: "$JS.FC.>" }
				{ service: "$JS.API.>", response_type: stream } ] }
		BILLING { jetstream: true, users: [ { user: bob, password: p } ]
			imports: [ { stream { account: SHOP, subject: "secret.>" } }, { stream { account: SHOP, subject: "$DLQ.>" } }
				{ stream { account: SHOP, subject: "copied.>" } }, { stream { account: SHOP, subject: "deliver.>" } }
				{ service { account: SHOP, subject: "$JS.FC.>" } }, { service { account: SHOP, subject: "$JS.API.>" }, to: "shop.API.>" } ] }
	}
	leafnodes { listen: "127.0.0.1:-1" }
	peregrine { ` + api + `, sender_info: [ { account: SHOP, subjects: ["secret.>"] } ] }
	`

// shop is a server with copyAccounts and the stream S.
type shop struct {
	*site
	admin, alice, bob *nats.Conn
	js, foreign       jetstream.JetStream // of admin and bob
	exported          jetstream.JetStream // the API of SHOP, for bob
	stream            jetstream.Stream
}

func openShop(t *testing.T) *shop {
	x := &shop{site: start(t, otherListeners+copyAccounts)}
	x.admin = x.connect(nats.UserInfo("admin", "p"), nats.CustomInboxPrefix("admin"))
	x.alice = x.as("alice")
	x.bob = x.as("bob")
	x.js = jetStream(x.admin)
	x.foreign = jetStream(x.bob)
	x.exported = harness.Value(jetstream.NewWithAPIPrefix(x.bob, "shop.API", jetstream.WithDefaultTimeout(harness.Patience)))
	x.stream = x.create(x.js, jetstream.StreamConfig{
		Name: "S", Subjects: []string{"secret.*"}, AllowDirect: true,
		RePublish: &jetstream.RePublish{Source: "secret.republished", Destination: "copied.a"},
	})
	x.create(x.js, jetstream.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}, Discard: jetstream.DiscardNew})
	return x
}

func (x *shop) as(user string) *nats.Conn {
	return x.connect(nats.UserInfo(user, "p"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
}

func (x *shop) create(js jetstream.JetStream, c jetstream.StreamConfig) jetstream.Stream {
	return harness.Value(js.CreateStream(x.t.Context(), c))
}

func (x *shop) send(subject string) {
	harness.Value(x.alice.Request(subject, []byte("SECRET"), harness.Patience))
}

func (x *shop) ask(nc *nats.Conn, subject, body string) *nats.Msg {
	return harness.Value(nc.Request(subject, []byte(body), harness.Patience))
}

func (x *shop) consumer(stream string) jetstream.Consumer {
	return harness.Value(x.js.CreateConsumer(x.t.Context(), stream, jetstream.ConsumerConfig{
		Durable: "C", Metadata: map[string]string{"peregrine.dead_letters": fmt.Sprint(stream == "S")},
	}))
}

func (x *shop) deadLetter() {
	x.send("secret.a")
	harness.Must(x.t, harness.Value(x.consumer("S").Next()).Term())
	x.stored(x.js, "DLQ")
}

// stored waits for the first message of a stream, and returns its header and payload.
func (x *shop) stored(js jetstream.JetStream, name string) string {
	stream := harness.Value(js.Stream(x.t.Context(), name))
	harness.Poll(x.t, "a message in "+name, func() bool { return harness.Value(stream.Info(x.t.Context())).State.Msgs > 0 })
	m := harness.Value(stream.GetMsg(x.t.Context(), 1))
	return fmt.Sprint(m.Header, string(m.Data))
}

// copy lets both accounts copy S, and returns what BILLING has stored.
func (x *shop) copy(config func(*jetstream.StreamSource) jetstream.StreamConfig) string {
	x.send("secret.a")
	x.create(x.js, config(&jetstream.StreamSource{Name: "S"}))
	contains(x.t, x.stored(x.js, "COPY"), "alice")
	x.create(x.foreign, config(&jetstream.StreamSource{
		Name: "S", External: &jetstream.ExternalStream{APIPrefix: "shop.API", DeliverPrefix: "deliver"},
	}))
	return x.stored(x.foreign, "COPY")
}

// device publishes over MQTT, to a session of admin that is offline.
func (x *shop) device(topic string, retain bool) {
	o := paho.NewClientOptions().AddBroker(x.Await(`Listening for MQTT clients on (\S+)`)[1]).SetProtocolVersion(4)
	reader := paho.NewClient(o.SetUsername("admin").SetPassword("p").SetClientID("reader").SetCleanSession(false))
	reader.Connect().Wait()
	reader.Subscribe("secret/#", 1, nil).Wait()
	reader.Disconnect(1000)
	harness.Value(mqttConnect(x.site, as("alice"), func() {})).Publish(topic, 1, retain, "SECRET").Wait()
}

// copyWays are the rows of the table in docs/security.md.
var copyWays = []struct {
	name string
	on   string // begins the subject of a copy that the way causes
	// run returns what BILLING gets by its own requests, if anything.
	run func(x *shop) (foreign string)
}{
	{"a publish", "secret.", func(x *shop) string { x.send("secret.a"); return "" }},
	{"an HTTP publish", "secret.", func(x *shop) string {
		harness.Must(x.t, httpPublish(x.site, as("alice"), "secret.a", "SECRET"))
		return ""
	}},
	{"a consumer", "secret.", func(x *shop) string {
		x.send("secret.a")
		harness.Value(x.consumer("S").Next())
		other := harness.Value(x.exported.CreateConsumer(x.t.Context(), "S", jetstream.ConsumerConfig{Durable: "foreign"}))
		m := harness.Value(other.Next())
		return fmt.Sprint(m.Headers(), string(m.Data()))
	}},
	{"a direct get", "admin.", func(x *shop) string {
		x.send("secret.a")
		x.ask(x.admin, "$JS.API.DIRECT.GET.S", `{"seq":1}`)
		return x.answered("DIRECT.GET.S", func(m *nats.Msg) string { return fmt.Sprint(m.Header, string(m.Data)) })
	}},
	{"a get", "secret.", func(x *shop) string {
		x.send("secret.a")
		return x.answered("STREAM.MSG.GET.S", func(m *nats.Msg) string {
			var v struct{ Message struct{ Hdrs, Data []byte } }
			harness.Must(x.t, json.Unmarshal(m.Data, &v))
			return string(v.Message.Hdrs) + string(v.Message.Data)
		})
	}},
	{"a dead letter", "$DLQ.S.C.", func(x *shop) string { x.deadLetter(); return "" }},
	{"a dead letter that outlives sender_info", "$DLQ.S.C.", func(x *shop) string {
		x.send("secret.a")
		harness.Reload(x.t, x.Server, `, sender_info: [ { account: SHOP, subjects: ["secret.>"] } ]`, "")
		// Another server imports the dead letter, and does not know where it comes from.
		edge := start(x.t, onlyAPI+fmt.Sprintf(`accounts {
				SHOP { exports: [ { stream: "$DLQ.>" } ] }
				BILLING { users: [ { user: bob, password: p } ], imports: [ { stream { account: SHOP, subject: "$DLQ.>" } } ] } }
			leafnodes { remotes: [ { url: "nats://all:p@%s", account: SHOP } ] }`, x.Await(`Listening for leafnode connections on (\S+)`)[1]))
		letters := subscribe(x.t, edge.connect(nats.UserInfo("bob", "p")), "$DLQ.>")
		harness.Poll(x.t, "the import", func() bool {
			harness.Must(x.t, x.admin.Publish("$DLQ.probe", nil))
			_, err := letters.NextMsg(0)
			return err == nil
		})
		harness.Must(x.t, harness.Value(x.consumer("S").Next()).Term())
		for {
			if m := next(x.t, letters); len(m.Data) > 0 {
				return fmt.Sprint(m.Header, string(m.Data))
			}
		}
	}},
	{"a redrive", "$JSC.R.", func(x *shop) string {
		x.deadLetter()
		contains(x.t, string(x.ask(x.admin, "$JS.API.CONSUMER.REDRIVE.S.C", "{}").Data), `"redriven":1`)
		return ""
	}},
	{"an MQTT session", "$MQTT.", func(x *shop) string { x.device("secret/a", false); return "" }},
	{"an MQTT session that a leaf node names", "$MQTT.", func(x *shop) string {
		x.device("secret/a", false)
		queues := harness.Value(x.js.Stream(x.t.Context(), "$MQTT_msgs")).CachedInfo().Config.Subjects[0]
		leaf := leafOf(x.site, "guest").connect()
		sub := subscribe(x.t, leaf, queues)
		harness.Heard(x.t, x.admin, leaf)
		x.device("secret/a", false)
		harness.Heard(x.t, leaf, x.admin)
		harness.Heard(x.t, x.admin, leaf)
		if m, err := sub.NextMsg(0); err == nil {
			x.t.Errorf("the leaf node gets %s", m.Subject)
		}
		return ""
	}},
	{"a retained message", "$MQTT.rmsgs.", func(x *shop) string { x.device("secret/a", true); return "" }},
	{"a mirror", "secret.", func(x *shop) string {
		return x.copy(func(s *jetstream.StreamSource) jetstream.StreamConfig {
			return jetstream.StreamConfig{Name: "COPY", Mirror: s}
		})
	}},
	{"a source", "secret.", func(x *shop) string {
		return x.copy(func(s *jetstream.StreamSource) jetstream.StreamConfig {
			return jetstream.StreamConfig{Name: "COPY", Sources: []*jetstream.StreamSource{s}}
		})
	}},
	{"republish", "copied.", func(x *shop) string { x.send("secret.republished"); return "" }},
	{"a trace", "secret.", func(x *shop) string {
		events := subscribe(x.t, x.admin, "open.trace")
		header := nats.Header{"Nats-Trace-Dest": {"open.trace"}}
		harness.Must(x.t, x.alice.PublishMsg(&nats.Msg{Subject: "secret.a", Data: []byte("SECRET"), Header: header}))
		next(x.t, events)
		return ""
	}},
	{"advisories", "secret.", func(x *shop) string {
		audits := subscribe(x.t, x.admin, "$JS.EVENT.ADVISORY.API")
		x.send("secret.a")
		x.ask(x.admin, "$JS.API.STREAM.MSG.GET.S", `{"seq":1}`)
		x.ask(x.bob, "shop.API.STREAM.INFO.DLQ", "")
		for audit := ""; !strings.Contains(audit, "STREAM.INFO.DLQ"); {
			if audit = string(next(x.t, audits).Data); strings.Contains(audit, "bob") {
				x.t.Errorf("SHOP learns a user of BILLING: %s", audit)
			}
		}
		return ""
	}},
	{"a backup", "secret.", func(x *shop) string {
		x.send("secret.a")
		chunks := subscribe(x.t, x.bob, "secret.backup.a")
		x.ask(x.bob, "shop.API.STREAM.SNAPSHOT.S", `{"deliver_subject":"secret.backup.a"}`)
		return string(harness.Value(io.ReadAll(s2.NewReader(bytes.NewReader(next(x.t, chunks).Data)))))
	}},
	{"a restore of a backup", "$JS.SNAPSHOT.RESTORE.", func(x *shop) string {
		var v struct {
			To string `json:"deliver_subject"`
		}
		harness.Must(x.t, json.Unmarshal(x.ask(x.admin, "$JS.API.STREAM.RESTORE.R", `{"config":{"name":"R"},"state":{}}`).Data, &v))
		harness.Must(x.t, x.admin.PublishRequest(v.To, "admin.restore", []byte("SECRET")))
		return ""
	}},
}

// answered returns what BILLING gets for the first message of S.
func (x *shop) answered(endpoint string, read func(*nats.Msg) string) string {
	return read(x.ask(x.bob, "shop.API."+endpoint, `{"seq":1}`))
}

// overheard returns the messages of a subscription, each as one text, up to the one on the subject end.
func overheard(t *testing.T, sub *nats.Subscription, end string) (all []string) {
	for m := next(t, sub); m.Subject != end; m = next(t, sub) {
		all = append(all, fmt.Sprint(m.Subject, " ", m.Header, " ", string(m.Data)))
	}
	return all
}

func hasSecret(text string) bool {
	return strings.Contains(text, "SECRET") || strings.Contains(text, "U0VDUkVU") // the same in base64
}

// No copy of a message reaches a user to whom its subject is denied, and none tells another account who has sent it.
func TestCopies(t *testing.T) {
	t.Parallel()
	for _, way := range copyWays {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			x := openShop(t)
			leaf := leafOf(x.site, "guest").connect()
			control, foreign := subscribe(t, x.as("all"), ">"), subscribe(t, x.bob, ">")
			denied := map[string]*nats.Subscription{"guest": subscribe(t, x.as("guest"), ">"), "a leaf node": subscribe(t, leaf, ">")}
			harness.Heard(t, x.admin, leaf)
			events := harness.Value(httpSubscribe(x.site, as("guest"), ">"))
			letters := harness.Value(mqttSubscribe(x.site, as("guest"), "$DLQ/#"))
			specific := map[*nats.Conn]*nats.Subscription{} // they overlap no denied subject
			for user, subjects := range map[string][]string{
				"guest":  {"$DLQ.S.C.secret.a", "$MQTT.>", "$JS.>", "$JSC.>"},
				"narrow": {"$MQTT.>", "$JS.>", "$JSC.>"},
			} {
				for _, subject := range subjects {
					nc := x.as(user)
					specific[nc] = subscribe(t, nc, subject)
				}
			}

			got := way.run(x)
			for m := next(t, control); !strings.HasPrefix(m.Subject, way.on) || !hasSecret(string(m.Data)); {
				m = next(t, control)
			}
			const end, letter = "copied.end", "$DLQ.S.C.open.end"
			harness.Must(t, x.admin.Publish(letter, []byte("open.end")))
			harness.Must(t, x.admin.Publish(end, []byte("end")))

			leaks := func(who, text string) {
				// The destination of republish is a subject of its own.
				if hasSecret(text) && way.on != "copied." {
					t.Errorf("%s gets %.200s", who, text)
				}
			}
			for who, sub := range denied {
				for _, text := range overheard(t, sub, end) {
					leaks(who, text)
				}
			}
			leaks("guest over HTTP", until(t, events))
			leaks("guest over MQTT", until(t, letters))
			for nc, sub := range specific {
				harness.Flush(t, nc)
				for m, err := sub.NextMsg(0); err == nil; m, err = sub.NextMsg(0) {
					leaks("a subscriber of "+sub.Subject, m.Subject+" "+string(m.Data))
				}
			}
			all := append(overheard(t, foreign, end), got)
			if got != "" {
				contains(t, got, "SECRET")
			}
			if at := slices.IndexFunc(all, func(text string) bool { return strings.Contains(text, "alice") }); at >= 0 {
				t.Errorf("BILLING gets %s", all[at])
			}
		})
	}
}

// Reading a stream needs permissions for the API, over HTTP too. The deny list applies as in nats-server, and always to dead letters.
func TestConsumersOfDeniedUsers(t *testing.T) {
	t.Parallel()
	x := openShop(t)
	x.deadLetter()
	x.want(403, "GET /v1/streams/S/messages?from=first", "", as("guest").header())
	x.want(403, "POST "+subjects+url.PathEscape("$JS.API.STREAM.SNAPSHOT.S"), "{}", as("guest").header())
	worker := x.as("worker")
	inbox := subscribe(t, worker, "inbox")
	pull := func(stream, name string) string {
		harness.Value(x.js.CreateConsumer(t.Context(), stream, jetstream.ConsumerConfig{Durable: name}))
		harness.Must(t, worker.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+name, "inbox", []byte(`{"batch":5,"no_wait":true}`)))
		got := ""
		for m := next(t, inbox); len(m.Data) > 0; m = next(t, inbox) {
			got += string(m.Data)
		}
		return got
	}
	same(t, "without an overlapping subscription", pull("S", "one"), "SECRET")
	same(t, "dead letters", pull("DLQ", "one"), "")
	subscribe(t, worker, "*.x")
	same(t, "beside an overlapping subscription", pull("S", "two"), "")
}

// A restricted user stores no copy that it could not have caused.
func TestForgedCopies(t *testing.T) {
	t.Parallel()
	x := openShop(t)
	subjects := []string{
		"$DLQ.S.C.secret.a", "$DLQ.DLQ.C.$DLQ.S.C.secret.a", "$MQTT.rmsgs.secret.a", "$MQTT.abcdefgh.sess.key", "$DLQ.S.C.open.a",
		"$MQTT.rmsgs.open.a",
	}
	for user, want := range map[string][]string{"guest": subjects[4:], "narrow": subjects[4:], "all": subjects} {
		nc, sub := x.as(user), subscribe(t, x.admin, ">")
		for _, subject := range append(slices.Clone(subjects), "open.end") {
			harness.Must(t, nc.Publish(subject, nil))
		}
		var got []string
		for _, text := range overheard(t, sub, "open.end") {
			got = append(got, strings.Fields(text)[0])
		}
		same(t, user, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// Each server of a cluster shows a restricted user only its own connections.
func TestRestrictedUsersSeeTheirOwnConnections(t *testing.T) {
	t.Parallel()
	config := strings.ReplaceAll(copyAccounts, "jetstream: true", "") + `system_account: "$SYS"` + "\n"
	config = strings.NewReplacer("accounts {", `accounts { "$SYS" {}`+"\n", "{ , ", "{ ").Replace(config)
	const cluster = `cluster { name: A, listen: "127.0.0.1:-1"%s }` + "\n"
	first := start(t, config+fmt.Sprintf(cluster, ""))
	second := start(t, config+fmt.Sprintf(cluster, `, routes: ["nats://`+first.Await(`Listening for route connections on (\S+)`)[1]+`"]`))
	conns := map[string]*nats.Conn{}
	for _, user := range []string{"all", "guest"} {
		second.connect(nats.UserInfo(user, "p"))
		conns[user] = first.connect(nats.UserInfo(user, "p"))
	}
	list := func(user, subject, options string) string {
		nc := conns[user]
		inbox := subscribe(t, nc, nats.NewInbox())
		answers := map[string][]string{}
		harness.Poll(t, "answers of both servers", func() bool {
			harness.Must(t, nc.PublishRequest(subject, inbox.Subject, []byte(options)))
			var v struct {
				Server struct{ ID string }
				Data   struct{ Connections []map[string]any }
			}
			for m, err := next(t, inbox), error(nil); err == nil; m, err = inbox.NextMsg(0) {
				harness.Must(t, json.Unmarshal(m.Data, &v))
				answers[v.Server.ID] = nil
				for _, c := range v.Data.Connections {
					answers[v.Server.ID] = append(answers[v.Server.ID], fmt.Sprint(c["authorized_user"]))
				}
				v.Data.Connections = nil
			}
			return len(answers) == 2
		})
		var users []string
		for _, some := range answers {
			users = append(users, some...)
		}
		slices.Sort(users)
		return strings.Join(users, " ")
	}
	const account, server = "$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"
	same(t, "an unrestricted user", list("all", account, `{"auth":true}`), "all all guest guest")
	for options, want := range map[string]string{
		`{"auth":true}`: "guest guest", `{"auth":true,"asker":"all","ASKER":null} `: "guest guest", `{"auth":true,"user":"all"}`: "",
		"": "<nil> <nil>", "{ }": "<nil> <nil>", "null": "<nil> <nil>",
	} {
		same(t, options, list("guest", account, options), want)
		same(t, options, list("guest", server, options), want)
	}
}
