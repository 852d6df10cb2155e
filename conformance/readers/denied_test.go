package readers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The server checks the subject of each message, because the denied patterns overlap the reader's wildcard inbox.
func TestDeniedSubjects(t *testing.T) {
	const before, after = `["*.secret"]`, `["*.secret", "*.job"]`
	server := startSingle(t).servers[0]
	harness.Reload(t, server, `["nothing"]`, before)
	q := &queue{nc: harness.Connect(t, server, nats.UserInfo("admin", "p"))}
	q.request(t, "STREAM.CREATE.S", `{"name":"S","subjects":["s.*"]}`)
	q.request(t, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"none"}}`)
	publish := func(subjects ...string) {
		for _, subject := range subjects {
			if _, err := q.nc.Request(subject, nil, harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
	}
	var received []delivery
	w := connectWorker(t, server, "own", false, &received)
	want := func(seq int) {
		t.Helper()
		w.awaitMessage("1")
		if got := received[len(received)-1]; got.stream != seq {
			t.Fatalf("got %+v, want message %d", got, seq)
		}
	}
	w.Send("SUB in.* 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C in.1 3\r\n100\r\n")
	publish("s.secret", "s.job")
	want(2)

	harness.Reload(t, server, before, after)
	w.flush()
	publish("s.secret", "s.other", "s.job", "s.other")
	want(4)
	server.Await("cannot deliver message 5")
	harness.Reload(t, server, after, before)
	want(5)
	want(6)
}

// A stream keeps a message that its reader may not get, and another reader gets it as its first delivery.
func TestDeniedMessageIsNotDeleted(t *testing.T) {
	t.Parallel()
	config := strings.Replace(accounts, `["nothing"]`, `["*.secret"]`, 1)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: config})
	linked := startLinked(t, config)
	for i, c := range []struct{ retention, consumer, behind string }{
		{"interest", `"ack_policy":"none"`, ""},
		{"interest", `"ack_policy":"none"`, "route"},
		{"interest", `"ack_policy":"none"`, "gateway"},
		{"interest", `"ack_policy":"none"`, "leaf"},
		{"interest", `"ack_policy":"all"`, ""},
		{"interest", `"ack_policy":"all"`, "route"},
		{"interest", `"ack_policy":"all"`, "gateway"},
		{"interest", `"ack_policy":"all"`, "leaf"},
		{"interest", `"ack_policy":"explicit","max_deliver":1`, "gateway"},
		{"interest", `"ack_policy":"explicit","max_deliver":1`, "leaf"},
		{"workqueue", `"ack_policy":"explicit","max_deliver":1`, ""},
		{"workqueue", `"ack_policy":"explicit","max_deliver":1`, "route"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			name := fmt.Sprint("S", i)
			home, replicas := cluster.Servers[0], 3
			at := linked[c.behind]
			if at != nil {
				home, replicas = linked["hub"], 1
			}
			q := &queue{nc: harness.Connect(t, home, nats.UserInfo("admin", "p"))}
			q.request(t, "STREAM.CREATE."+name,
				fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"retention":%q,"num_replicas":%d}`, name, c.retention, replicas))
			info := q.request(t, "CONSUMER.CREATE."+name+".C", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C",%s}}`, name, c.consumer))
			api := "$JS.API"
			if c.behind == "leaf" {
				api = "$JS.hub.API"
			}
			if at != nil {
				other := harness.Connect(t, at, nats.UserInfo("admin", "p"))
				harness.Heard(t, other, q.nc)
				harness.Heard(t, q.nc, other)
			} else {
				_, leader, _ := strings.Cut(info, `"leader":"n`)
				index := number(t, leader[:1])
				if c.behind == "route" {
					index = (index + 1) % 3
				}
				at = cluster.Servers[index]
			}
			for _, subject := range []string{".secret", ".job"} {
				if _, err := q.nc.Request(name+subject, nil, harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
			var denied, allowed []delivery
			const pull = "SUB %s.* 1\r\nPUB %s.CONSUMER.MSG.NEXT.%s.C %[1]s.1 1\r\n2\r\n"
			w := connectWorker(t, at, "own", true, &denied)
			w.Send(pull, "in", api, name)
			if c.behind != "" {
				w.awaitMessage("1") // the job was in flight, and its acknowledgement must not cover the denied message
			} else {
				at.Await(name + ".*cannot deliver message 1")
			}
			w.Send("UNSUB 1\r\n")
			w.flush()
			harness.Poll(t, "the stream removes the job that was delivered", func() bool {
				return c.behind == "" || !strings.Contains(q.request(t, "STREAM.INFO."+name, ""), `"messages":2,`)
			})
			if info := q.request(t, "STREAM.INFO."+name, ""); !strings.Contains(info, `"first_seq":1,`) {
				t.Fatal("the denied message is gone: ", info)
			}
			w = connectWorker(t, at, "admin", true, &allowed)
			w.Send(pull, "other"+name, api, name)
			w.awaitMessage("1")
			if got := allowed[0]; got.stream != 1 || got.count != 1 {
				t.Errorf("got %+v, want the first delivery of message 1", got)
			}
		})
	}
}

// The worker is two links away from the stream, which removes what the worker has got, and keeps what it is denied.
func TestDeliveryCountsWhenTheLastServerHasPassedItOn(t *testing.T) {
	t.Parallel()
	const n = 50
	config := strings.Replace(accounts, `["nothing"]`, `["*.secret"]`, 1)
	linked := startLinked(t, config)
	config = fmt.Sprintf(`%sleafnodes { remotes: [{url: "nats://admin:p@%s", account: A}] }`,
		strings.Replace(config, "jetstream: enabled", "", 1), linked["leaf"].Await(`Listening for leafnode connections on (\S+)`)[1])
	config = strings.Replace(config, "accounts {", "system_account: SYS\naccounts { SYS {}", 1)
	for _, seat := range []harness.Seat{harness.Peregrine, harness.Reference} {
		outer := harness.Start(t, seat, "-c", harness.File(t, "server.conf", config))
		name := fmt.Sprint("S", int(seat))
		q := &queue{nc: harness.Connect(t, linked["hub"], nats.UserInfo("admin", "p"))}
		q.request(t, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"retention":"interest"}`, name))
		q.request(t, "CONSUMER.CREATE."+name+".C",
			fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"C","ack_policy":"none","deliver_subject":"to.%[1]s"}}`, name))
		subjects, kept := []string{".job"}, 0
		if seat == harness.Peregrine { // nats-server reports nothing
			subjects, kept = []string{".secret", ".job"}, n
		}
		for range n {
			for _, subject := range subjects {
				_, err := q.nc.Request(name+subject, nil, harness.Patience)
				harness.Must(t, err)
			}
		}
		worker := harness.Connect(t, outer, nats.UserInfo("own", "p"))
		harness.Subscribe(t, worker, "overlap.*", "")
		jobs := harness.Subscribe(t, worker, "to."+name, "")
		for range n {
			m, err := jobs.NextMsg(harness.Patience)
			harness.Must(t, err)
			if m.Subject != name+".job" {
				t.Fatalf("got a message on %q", m.Subject)
			}
		}
		harness.Heard(t, worker, q.nc)
		harness.Poll(t, "the stream removes the jobs", func() bool {
			return !strings.Contains(q.request(t, "STREAM.INFO."+name, `{"subjects_filter":">"}`), name+`.job":`)
		})
		if info := q.request(t, "STREAM.INFO."+name, ""); !strings.Contains(info, fmt.Sprintf(`"messages":%d,`, kept)) {
			t.Errorf("want %d messages: %s", kept, info)
		}
	}
}

// The link's user is denied a stored subject. As for a client, an overlapping subscription decides whether deliveries are checked.
func TestDeniedToLink(t *testing.T) {
	t.Parallel()
	config := strings.Replace(accounts, `["nothing"]`, `["S.secret"]`, 1)
	for _, c := range []struct {
		other, inbox, retention string
		first                   int // the message that the worker gets; 0: the consumer blocks
	}{
		{"S.job", "in.1", "limits", 1},
		{">", "in.1", "limits", 1},
		{"S.*", "mirrors.M.x", "limits", 1},
		{"S.*", "in.1", "limits", 2},
		{"S.*", "in.1", "workqueue", 0},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			hub := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", fmt.Sprintf(
				"%sjetstream { store_dir: %q, domain: hub }\nleafnodes { listen: \"127.0.0.1:-1\" }", config, t.TempDir())))
			leaf := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", fmt.Sprintf(
				`%sleafnodes { remotes: [{url: "nats://own:p@%s", account: A}] }`, strings.Replace(config, "jetstream: enabled", "", 1),
				hub.Await(`Listening for leafnode connections on (\S+)`)[1])))
			q := &queue{nc: harness.Connect(t, hub, nats.UserInfo("admin", "p"))}
			q.request(t, "STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["S.*"],"retention":%q}`, c.retention))
			q.request(t, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","max_deliver":1}}`)
			for _, subject := range []string{"S.secret", "S.job"} {
				if _, err := q.nc.Request(subject, nil, harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
			other := harness.Connect(t, leaf, nats.UserInfo("admin", "p"))
			harness.Heard(t, q.nc, other)
			harness.Subscribe(t, other, c.other, "")
			harness.Heard(t, other, q.nc)
			harness.Heard(t, q.nc, other)
			var got []delivery
			w := connectWorker(t, leaf, "admin", false, &got)
			w.Send("SUB %s 1\r\nPUB $JS.hub.API.CONSUMER.MSG.NEXT.S.C %[1]s 1\r\n2\r\n", c.inbox)
			if c.first == 0 {
				hub.Await("cannot deliver message 1")
				return
			}
			w.awaitMessage("1")
			if got[0].stream != c.first {
				t.Errorf("got %+v, want message %d", got, c.first)
			}
		})
	}
}

// A push consumer slows down and warns if another server keeps withholding a message.
func TestDeniedBehindLinkIsReported(t *testing.T) {
	t.Parallel()
	linked := startLinked(t, strings.Replace(accounts, `["nothing"]`, `["*.secret"]`, 1))
	q := &queue{nc: harness.Connect(t, linked["hub"], nats.UserInfo("admin", "p"))}
	for _, name := range []string{"leaf", "gateway"} {
		worker := harness.Connect(t, linked[name], nats.UserInfo("own", "p"))
		harness.Subscribe(t, worker, "overlap.*", "")
		harness.Subscribe(t, worker, "to"+name+".1", "")
		harness.Heard(t, q.nc, worker)
		harness.Heard(t, worker, q.nc)
		q.request(t, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"retention":"workqueue"}`, name))
		q.request(t, "CONSUMER.CREATE."+name+".C", fmt.Sprintf(
			`{"stream_name":%q,"config":{"durable_name":"C","ack_policy":"explicit","max_deliver":1,"deliver_subject":"to%[1]s.1"}}`, name))
		if _, err := q.nc.Request(name+".secret", nil, harness.Patience); err != nil {
			t.Fatal(err)
		}
		linked["hub"].Await(`cannot deliver message 1: no subscriber of "to` + name)
	}
}

// The hub cannot know to how many servers the worker's server has passed the message on.
func TestDeniedBystanderCausesNoSecondDelivery(t *testing.T) {
	t.Parallel()
	config := strings.Replace(accounts, `["nothing"]`, `["*.secret"]`, 1)
	linked := startLinked(t, config)
	config = fmt.Sprintf(`%sleafnodes { remotes: [{url: "nats://admin:p@%s", account: A}] }`,
		strings.Replace(config, "jetstream: enabled", "", 1), linked["leaf"].Await(`Listening for leafnode connections on (\S+)`)[1])
	q := &queue{nc: harness.Connect(t, linked["hub"], nats.UserInfo("admin", "p"))}
	q.request(t, "STREAM.CREATE.S", `{"name":"S","subjects":["S.*"],"retention":"interest"}`)
	q.request(t, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","max_deliver":1}}`)
	var barriers []*nats.Conn
	for range 2 {
		outer := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", config))
		harness.Subscribe(t, harness.Connect(t, outer, nats.UserInfo("own", "p")), "*.*", "")
		barrier := harness.Connect(t, outer, nats.UserInfo("admin", "p"))
		harness.Heard(t, q.nc, barrier)
		barriers = append(barriers, barrier)
	}
	var got []delivery
	w := connectWorker(t, linked["leaf"], "admin", false, &got)
	w.Send("SUB in.1 1\r\nPUB $JS.hub.API.CONSUMER.MSG.NEXT.S.C in.1 1\r\n2\r\n")
	for i, subject := range []string{"S.secret", "S.job"} {
		if _, err := q.nc.Request(subject, nil, harness.Patience); err != nil {
			t.Fatal(err)
		}
		for len(got) <= i {
			w.read()
		}
		for _, barrier := range barriers {
			harness.Heard(t, q.nc, barrier)
			harness.Heard(t, barrier, q.nc) // a report would precede this
		}
	}
	if got[1].stream != 2 {
		t.Errorf("the worker has got %+v", got)
	}
}

// startLinked starts a hub with the JetStream domain "hub", and a server without JetStream behind a gateway and behind a leaf link.
func startLinked(t *testing.T, config string) map[string]*harness.Server {
	start := func(name, more string) *harness.Server {
		return harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", "server_name: "+name+"\n"+more))
	}
	config = strings.Replace(config, "accounts {", "system_account: SYS\naccounts { SYS {}", 1)
	const listen = `listen: "127.0.0.1:-1"`
	hub := start("hub", fmt.Sprintf("%sjetstream { store_dir: %q, domain: hub }\ngateway { name: hub, %s }\nleafnodes { %[3]s }",
		config, t.TempDir(), listen))
	config = strings.Replace(config, "jetstream: enabled", "", 1)
	servers := map[string]*harness.Server{
		"hub": hub,
		"gateway": start("far", fmt.Sprintf(`%sgateway { name: far, %s, gateways: [{name: hub, url: "nats://%s"}] }`,
			config, listen, hub.Await(`Listening for gateways connections on (\S+)`)[1])),
		"leaf": start("edge", fmt.Sprintf(`%sleafnodes { %s, remotes: [{url: "nats://admin:p@%s", account: A}] }`,
			config, listen, hub.Await(`Listening for leafnode connections on (\S+)`)[1])),
	}
	nc := harness.Connect(t, hub, nats.UserInfo("admin", "p"))
	harness.Poll(t, "JetStream on the hub", func() bool {
		answer, err := nc.Request("$JS.API.STREAM.CREATE.READY", []byte(`{"name":"READY"}`), harness.Patience)
		return err == nil && !strings.Contains(string(answer.Data), `"error"`)
	})
	return servers
}
