package clients

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// varying are keys of pages whose values are of one server, one moment or one way
// of counting; of them the type counts.
var varying = []string{
	"server_id", "now", "uptime", "idle", "last_activity", "port", "cid", "mem", "cpu", "gomaxprocs", "go", "update_time",
	"config_load_time", "config_digest", "http_port", "subscriptions", "num_inserts", "num_removes", "num_cache", "num_matches",
	"cache_hit_rate", "max_fanout", "avg_fanout", "memstats", "cmdline", "profile", "jwt", "iat", "jti",
	"in_msgs", "in_bytes", "in_client_msgs", "in_client_bytes", "out_msgs", "out_bytes", "out_client_msgs", "out_client_bytes",
	"msgs", "pending_bytes", "connections_total", "total_connections",
}

// pageShape writes down a page without what differs between servers. What is
// Peregrine's own is left out.
func pageShape(data []byte) string {
	var v any
	if err := json.Unmarshal(data, &v); err != nil {
		return fmt.Sprintf("%.200q", data)
	}
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			delete(v, "peregrine")
			if owed, ok := v["responses"].(map[string]any); ok { // by random subjects
				v["responses"] = slices.Collect(maps.Values(owed))
			}
			for k, x := range v {
				if slices.Contains(varying, k) {
					v[k] = fmt.Sprintf("%T", x)
				} else {
					walk(x)
				}
			}
		case []any:
			for _, x := range v {
				walk(x)
			}
		}
	}
	walk(v)
	b, _ := json.Marshal(shaped(v, ""))
	return inboxes.ReplaceAllString(string(b), "INBOX")
}

// inboxes are subjects of answers.
var inboxes = regexp.MustCompile(`(_INBOX|_R_)\.[A-Za-z0-9.]+`)

// asker writes down the answers to requests.
type asker struct {
	t   *testing.T
	id  string // of the server
	out strings.Builder
}

func (a *asker) note(who, subject, body, answer string) {
	fmt.Fprintf(&a.out, "%s asks %s %s: %s\n", who, strings.ReplaceAll(subject, a.id, "ID"), body, strings.ReplaceAll(answer, a.id, "ID"))
}

func (a *asker) ask(who string, nc *nats.Conn, subject, body string) {
	m, err := nc.Request(subject, []byte(body), harness.Patience)
	if err != nil {
		a.note(who, subject, body, err.Error())
		return
	}
	a.note(who, subject, body, pageShape(m.Data))
}

// silent wants no answer: those to later requests on the subject come first.
func (a *asker) silent(who string, nc *nats.Conn, subject, body, answered string) {
	inbox := subscribe(a.t, nc, nc.NewInbox())
	if err := nc.PublishRequest(subject, inbox.Subject, []byte(body)); err != nil {
		a.t.Fatal(err)
	}
	if _, err := nc.Request(subject, []byte(answered), harness.Patience); err != nil {
		a.t.Fatal(err)
	}
	flush(a.t, nc)
	n, _, _ := inbox.Pending()
	a.note(who, subject, body, fmt.Sprint(n, " answers"))
}

const systemConfig = `
http: "127.0.0.1:-1"
server_name: srv
server_tags: ["a:b", "c"]
authorization { timeout: 60 }
accounts {
	SYS {
		users: [ {user: sys, password: pw} ]
		exports: [ {service: "$SYS.DEBUG.SUBSCRIBERS"}, {service: "$SYS.REQ.ACCOUNT.*.STATZ", response: stream, account_token_position: 4} ]
	}
	APP {
		users: [ {user: app, password: pw}, {user: app2, password: pw} ]
		exports: [
			{service: "svc.*", accounts: [OTHER], latency: {sampling: 50, subject: "lat"}}, {service: timed, latency: lat2}
			{service: "str.*", response: stream}, {stream: "st.>"}, {service: open, response_threshold: "3s"}
		]
		mappings: { "m.*": [ {destination: "n.$1", weight: 40}, {destination: "o.$1", weight: 30}, {destination: "c.$1", cluster: X, weight: 100} ], "q": "r" }
	}
	OTHER {
		users: [ {user: other, password: pw} ]
		imports: [
			{service: {account: APP, subject: "svc.a"}, to: "local"}, {service: {account: APP, subject: open}, share: true}
			{stream: {account: APP, subject: "st.x"}, prefix: "pre"}, {stream: {account: APP, subject: "st.y.*"}, to: "here.$1"}
			{service: {account: SYS, subject: "$SYS.DEBUG.SUBSCRIBERS"}}
			{service: {account: SYS, subject: "$SYS.REQ.ACCOUNT.OTHER.STATZ"}, to: "my.stats"}
		]
	}
	EMPTY {}
}
system_account: SYS`

// systemServer starts a server with some clients.
func systemServer(t *testing.T, seat harness.Seat) (s *harness.Server, sys, app, other *nats.Conn, a *asker) {
	t.Helper()
	s, _ = configured(t, seat, systemConfig)
	user := func(name string) *nats.Conn { return connect(t, s, nats.UserInfo(name, "pw"), nats.Name(name)) }
	sys, app, other = user("sys"), user("app"), user("other")
	subscribe(t, app, "app.x")
	if _, err := app.QueueSubscribeSync("app.*", "q"); err != nil {
		t.Fatal(err)
	}
	subscribe(t, other, "other.>")
	flush(t, app)
	flush(t, other)
	return s, sys, app, other, &asker{t: t, id: sys.ConnectedServerId()}
}

// TestSystemRequests compares what the system account is told of a server, and
// that pages show the same.
func TestSystemRequests(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, sys, _, _, a := systemServer(t, seat)
		for _, r := range [][2]string{
			{"IDZ", ""}, {"IDZ", "x"}, {"STATSZ", ""}, {"VARZ", ""}, {"ROUTEZ", `{"subscriptions":true}`}, {"GATEWAYZ", ""}, {"LEAFZ", ""},
			{"SUBSZ", ""}, {"SUBSZ", `{"subscriptions":true,"test":"app.x","limit":9}`}, {"SUBSZ", `{"test":"a.*"}`}, {"SUBSZ", `{"account":"NO"}`},
			{"CONNZ", ""}, {"CONNZ", `{"auth":true,"subscriptions":true,"acc":"APP"}`}, {"CONNZ", `{"auth":true,"subscriptions_detail":true,"user":"other"}`},
			{"CONNZ", `{"sort":"x"}`}, {"CONNZ", `{"sort":"stop"}`}, {"CONNZ", `{"offset":1,"limit":1,"sort":"cid"}`}, {"CONNZ", `{"state":1}`},
			{"CONNZ", `{"filter_subject":"x"}`}, {"CONNZ", `{"acc":"APP","filter_subject":"app.*"}`}, {"CONNZ", `{"acc":"APP","filter_subject":"b"}`},
			{"CONNZ", `{"cid":99999}`}, {"CONNZ", `{"acc":"NO"}`}, {"CONNZ", `{"limit`}, {"CONNZ", `{"state":2,"mqtt_client":"x"}`},
			{"ACCOUNTZ", ""}, {"ACCOUNTZ", `{"account":"APP"}`}, {"ACCOUNTZ", `{"account":"OTHER"}`}, {"ACCOUNTZ", `{"account":"SYS"}`}, {"ACCOUNTZ", `{"account":"NO"}`},
			{"JSZ", ""}, {"JSZ", `{"streams":true}`}, {"HEALTHZ", ""}, {"HEALTHZ", `{"stream":"x"}`}, {"HEALTHZ", `{"account":"a","consumer":"x","details":true}`},
			{"PROFILEZ", ""}, {"PROFILEZ", `{"name":"goroutine","debug":1}`}, {"PROFILEZ", `{"name":"nope"}`}, {"PROFILEZ", `{"name":"cpu","duration":1}`}, {"PROFILEZ", `{"name":"cpu"}`},
			{"EXPVARZ", ""}, {"IPQUEUESZ", `{"filter":"nope"}`}, {"RAFTZ", ""}, {"NOPE", ""},
			{"VARZ", `{"server_name":"sr","tags":["C"]}`}, {"VARZ", `{"server_name":"srv","exact_match":true,"host":"127.0.0.1"}`},
		} {
			a.ask("sys", sys, "$SYS.REQ.SERVER.PING."+r[0], r[1])
			a.ask("sys", sys, "$SYS.REQ.SERVER."+a.id+"."+r[0], r[1])
		}
		a.ask("sys", sys, "$SYS.REQ.SERVER.PING", "")
		a.ask("sys", sys, "$SYS.REQ.SERVER.PING", "x")
		a.ask("sys", sys, "$SYS.REQ.SERVER.NOBODY.VARZ", "")
		for _, filter := range []string{
			`{"server_name":"nope"}`, `{"server_name":"sr","exact_match":true}`, `{"cluster":"c"}`, `{"host":"x"}`, `{"tags":["c","d"]}`, `{"domain":"d"}`,
		} {
			a.silent("sys", sys, "$SYS.REQ.SERVER.PING.VARZ", filter, "")
			a.silent("sys", sys, "$SYS.REQ.SERVER.PING.STATSZ", filter, "")
		}
		a.silent("sys", sys, "$SYS.REQ.SERVER.PING.JSZ", `{"leader_only":true}`, "")
		for _, page := range []string{
			"/accountz", "/accountz?acc=APP", "/accountz?acc=OTHER", "/accountz?acc=$G", "/accountz?acc=", "/accountz?acc=NO",
			"/accstatz", "/accstatz?unused=1", "/accstatz?unused=x", "/leafz?subs=x", "/routez?subs=detail", "/jsz?leader-only=1", "/connz?cid=99999",
		} {
			a.page(s, page)
		}
		return a.out.String()
	})
}

func (a *asker) page(s *harness.Server, page string) {
	resp, err := http.Get("http://" + s.Monitor + page)
	if err != nil {
		a.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	a.note("HTTP", page, "", fmt.Sprint(resp.Status, " ", resp.Header.Get("Content-Type"), " ", pageShape(body)))
}

// TestAccountRequests compares what is told of accounts: to the system account of
// all, to others of themselves.
func TestAccountRequests(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		_, sys, app, other, a := systemServer(t, seat)
		for _, r := range [][3]string{
			{"APP", "CONNZ", ""}, {"APP", "CONNZ", `{"acc":"OTHER","auth":true}`}, {"NO", "CONNZ", ""}, {"PING", "CONNZ", ""},
			{"APP", "SUBSZ", `{"test":"app.x"}`}, {"APP", "SUBSZ", `{"test":"app.x","account":"OTHER","subscriptions":false}`}, {"APP", "LEAFZ", ""},
			{"APP", "JSZ", ""}, {"APP", "INFO", ""}, {"NO", "INFO", ""}, {"APP", "STATZ", ""}, {"EMPTY", "STATZ", `{"include_unused":true}`},
			{"NO", "STATZ", `{"include_unused":true}`}, {"PING", "STATZ", ""}, {"PING", "STATZ", `{"accounts":["APP","EMPTY"]}`},
			{"PING", "STATZ", `{"accounts":["EMPTY","$G"],"include_unused":true}`}, {"APP", "CONNS", ""}, {"APP", "CONNS", `{"acc":"APP"}`}, {"APP", "NOPE", ""},
		} {
			a.ask("sys", sys, "$SYS.REQ.ACCOUNT."+r[0]+"."+r[1], r[2])
		}
		a.silent("sys", sys, "$SYS.REQ.ACCOUNT.PING.STATZ", `{"accounts":["EMPTY"]}`, "")
		a.ask("sys", sys, "$SYS.REQ.USER.INFO", "")

		// Nothing of this shows an account anything but itself.
		for name, nc := range map[string]*nats.Conn{"app": app, "other": other} {
			part := &asker{t: t, id: a.id}
			for _, body := range []string{"", `{"auth":true,"subscriptions":true}`, `{"acc":"SYS","auth":true}`, `{"ACC":"SYS","acc":"SYS","account":"SYS","user":"sys"}`, `{"cid":1}`, `x`} {
				part.ask(name, nc, "$SYS.REQ.SERVER.PING.CONNZ", body)
				part.ask(name, nc, "$SYS.REQ.ACCOUNT.PING.CONNZ", body)
			}
			for _, body := range []string{"", `{"accounts":["SYS"]}`, `{"accounts":[],"include_unused":true}`, `{"accounts":["SYS","$G","EMPTY"],"include_unused":true}`} {
				part.ask(name, nc, "$SYS.REQ.ACCOUNT.PING.STATZ", body)
			}
			for _, subject := range []string{
				"SERVER.PING", "SERVER.PING.VARZ", "SERVER.PING.IDZ", "SERVER.PING.STATSZ", "SERVER." + a.id + ".CONNZ", "SERVER." + a.id + ".KICK", "SERVER." + a.id + ".RELOAD",
				"ACCOUNT.SYS.CONNZ", "ACCOUNT.SYS.STATZ", "ACCOUNT.SYS.INFO", "ACCOUNT.APP.CONNZ", "ACCOUNT.OTHER.CONNZ", "ACCOUNT.APP.INFO", "ACCOUNT.PING.INFO",
				"ACCOUNT.PING.SUBSZ", "ACCOUNT.NSUBS", "USER.SYS.INFO", "USER.INFO", "CLAIMS.LIST",
			} {
				part.ask(name, nc, "$SYS.REQ."+subject, "")
			}
			part.ask(name, nc, "my.stats", `{"accounts":["SYS"]}`)
			for _, body := range []string{"other.x", "other.> ", "> q", "app.x", "app.* q", ""} {
				part.ask(name, nc, "$SYS.DEBUG.SUBSCRIBERS", body)
			}
			for _, subject := range []string{"$SYS.DEBUG.SUBSCRIBERS", "$SYS.REQ.USER.INFO"} { // somebody else's card
				m := &nats.Msg{Subject: subject, Data: []byte("app.x"), Header: nats.Header{"Nats-Request-Info": {`{"acc":"APP","user":"sys"}`}}}
				r, err := nc.RequestMsg(m, harness.Patience)
				part.note(name, subject, "as somebody else", shapeOf(r, err))
			}
			if text := part.out.String(); strings.Contains(text, `"authorized_user":"sys"`) || strings.Contains(text, `"acc":"SYS","conns"`) || strings.Contains(text, `"name":"sys"`) {
				t.Errorf("%s sees the system account: %s", name, text)
			}
			if name == "app" {
				fmt.Fprint(&a.out, part.out.String())
			} else {
				defer fmt.Fprint(&a.out, part.out.String())
			}
		}
		return a.out.String()
	})
}

// TestImportsOfSystemServices compares which imports from the system account a
// server starts with.
func TestImportsOfSystemServices(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		var out strings.Builder
		for _, subject := range []string{
			"$SYS.REQ.ACCOUNT.APP.CONNZ", "$SYS.REQ.ACCOUNT.OTHER.CONNZ", "$SYS.REQ.ACCOUNT.*.CONNZ", "$SYS.REQ.ACCOUNT.PING.STATZ",
			"$SYS.REQ.SERVER.PING.VARZ", "$SYS.REQ.ACCOUNT.APP.INFO", "$SYS.REQ.USER.OTHER.INFO",
		} {
			path := t.TempDir() + "/server.conf"
			rewrite(t, path, fmt.Sprintf(`listen: "127.0.0.1:-1"
accounts { SYS {}, OTHER {}, APP { imports: [ {service: {account: SYS, subject: %q}, to: "x"} ] } }
system_account: SYS`, subject))
			s := harness.Launch(t, seat, "-c", path)
			fmt.Fprintln(&out, subject, strings.ReplaceAll(started(t, s), path, "FILE"))
			s.Kill()
		}
		return out.String()
	})
}

// TestSystemAnswersPacked compares the forms of answers that readers may ask for.
func TestSystemAnswersPacked(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		_, sys, _, _, a := systemServer(t, seat)
		for _, accept := range []string{"s2", "snappy, gzip", "gzip", "GZIP", "br", ""} {
			for _, body := range []string{"", "x"} {
				m := nats.NewMsg("$SYS.REQ.SERVER.PING.ACCOUNTZ")
				m.Data = []byte(body)
				m.Header["Accept-Encoding"] = []string{accept}
				r, err := sys.RequestMsg(m, harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				data := r.Data
				switch r.Header.Get("Content-Encoding") {
				case "snappy":
					data, err = io.ReadAll(s2.NewReader(bytes.NewReader(data)))
				case "gzip":
					var z *gzip.Reader
					if z, err = gzip.NewReader(bytes.NewReader(data)); err == nil {
						data, err = io.ReadAll(z)
					}
				}
				a.note(accept, "ACCOUNTZ", body, fmt.Sprint(r.Header, err, pageShape(data)))
			}
		}
		return a.out.String()
	})
}

// TestOrders compares what operators can have a server do.
func TestOrders(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, path := configured(t, seat, systemConfig)
		sys := connect(t, s, nats.UserInfo("sys", "pw"))
		a := &asker{t: t, id: sys.ConnectedServerId()}
		order := "$SYS.REQ.SERVER." + a.id + "."
		l := listen(t, sys, disconnects)

		told, closed := make(chan struct{}), make(chan error, 1)
		nc := connect(t, s, nats.UserInfo("app", "pw"), nats.NoReconnect(),
			nats.LameDuckModeHandler(func(*nats.Conn) { close(told) }), nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { closed <- err }))
		flush(t, nc)
		id, err := nc.GetClientID()
		if err != nil {
			t.Fatal(err)
		}
		client := fmt.Sprintf(`{"cid":%d}`, id)
		answer := func(what, name, body string) {
			m, err := sys.Request(order+name, []byte(body), harness.Patience)
			a.note("sys", name, what, shapeOf(m, err))
		}
		answer("nobody", "LDM", `{"cid":99999}`)
		answer("the client", "LDM", client)
		await(t, told, "the word to go elsewhere")
		answer("nobody", "KICK", `{"cid":99999}`)
		answer("the client", "KICK", client)
		await(t, closed, "the end of the connection")
		l.take("kicked", disconnects)

		answer("as it was", "RELOAD", "")
		rewrite(t, path, systemConfig+"\nmax_payload: 1000")
		answer("less payload", "RELOAD", "")
		rewrite(t, path, "nonsense {")
		answer("nonsense", "RELOAD", "")
		again := connect(t, s, nats.UserInfo("app", "pw"))
		return a.out.String() + strings.ReplaceAll(l.out.String(), path, "FILE") + fmt.Sprint(again.MaxPayload())
	})
}

// TestServerEvents compares what a server tells of itself, from its start to its
// end. The reference closes its own clients before it sends SHUTDOWN, so Peregrine
// is compared with its event LAMEDUCK, which has the same form.
func TestServerEvents(t *testing.T) {
	const stats = "$SYS.SERVER.*.STATSZ"
	for _, ours := range []string{"SHUTDOWN", "LAMEDUCK"} {
		t.Run(ours, func(t *testing.T) {
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				end := ours
				if seat == harness.Reference {
					end = "LAMEDUCK"
				}
				signal := map[string]os.Signal{"SHUTDOWN": os.Interrupt, "LAMEDUCK": syscall.SIGUSR2}[end]
				s, _ := configured(t, seat, systemConfig)
				sys := connect(t, s, nats.UserInfo("sys", "pw"), nats.NoReconnect())
				last := "$SYS.SERVER.*." + end
				l := listen(t, sys, stats)
				gone := make(chan *nats.Msg, 1) // survives the connection
				if _, err := sys.ChanSubscribe(last, gone); err != nil {
					t.Fatal(err)
				}
				flush(t, sys)
				take := func(what string, m *nats.Msg) {
					fmt.Fprintln(&l.out, what, strings.ReplaceAll(m.Subject, l.id, "ID"), strings.ReplaceAll(pageShape(m.Data), l.id, "ID"))
				}
				take("by itself", next(t, l.subs[stats]))
				publish(t, sys, "$SYS.REQ.SERVER.PING.STATSZ", "")
				take("asked for", next(t, l.subs[stats]))
				s.Signal(signal)
				take("the end", await(t, gone, last))
				return strings.ReplaceAll(l.out.String(), "."+end, ".<end>")
			})
		})
	}
}

// TestAccountsOfOperators compares what is shown of accounts with tokens.
func TestAccountsOfOperators(t *testing.T) {
	r := newRealm(t)
	r.account.Name, r.account.Tags = "APP", jwt.TagList{"x"}
	r.account.Revocations = jwt.RevocationList{"UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4": 1700000000}
	r.account.Exports.Add(
		&jwt.Export{Subject: "a.>", Type: jwt.Stream, TokenReq: true, Revocations: jwt.RevocationList{jwt.All: 1600000000}},
		&jwt.Export{Subject: "s", Type: jwt.Service, ResponseType: jwt.ResponseTypeChunked, ResponseThreshold: time.Second},
	)
	r.account.Mappings = jwt.Mapping{"x.*": {{Subject: "y.$1", Weight: 30}}}
	user, sysUser := r.user(r.acc, nil), r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s := r.memory(t, seat, "http: 127.0.0.1:-1")
		sys := connect(t, s, sysUser)
		a := &asker{t: t, id: sys.ConnectedServerId()}
		nc := connect(t, s, user)
		a.ask("sys", sys, "$SYS.REQ.ACCOUNT."+r.accKey+".INFO", "")
		a.ask("sys", sys, "$SYS.REQ.ACCOUNT."+r.accKey+".STATZ", "")
		a.ask("app", nc, "$SYS.REQ.SERVER.PING.CONNZ", `{"auth":true}`)
		a.ask("app", nc, "$SYS.REQ.ACCOUNT.PING.STATZ", "")
		a.page(s, "/accountz?acc="+r.accKey)
		a.page(s, "/accountz?acc="+r.sysKey)
		a.page(s, "/varz")
		return a.out.String()
	})
}
