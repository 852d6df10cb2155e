package httpauth

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// In these tests a client uses up its budget for a quarter of an hour, and sends more. Only a reload or a stop frees those messages.

const (
	waitingCount = 40 // of 1,000 bytes: more than a TLS record, and less than the buffer of a socket
	slowA        = `{ account: WEB, user: a, ` + tiny + ` }`
)

// slowedClient connects, and returns when its messages wait in the server. closed is closed with its connection.
func slowedClient(s *site, address, subject string, options ...nats.Option) (nc *nats.Conn, closed chan struct{}) {
	closed = make(chan struct{})
	nc, err := nats.Connect(address, append(options, nats.NoReconnect(), nats.Timeout(harness.Patience), nats.Name("hasty"),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))...)
	harness.Must(s.t, err)
	s.t.Cleanup(nc.Close)
	subscribe(s.t, nc, "news")
	for i := range waitingCount {
		harness.Must(s.t, nc.Publish(subject, []byte(strconv.Itoa(i)+" "+large)))
	}
	harness.Poll(s.t, "an empty buffer", func() bool { n, _ := nc.Buffered(); return n == 0 })
	awaitSlowed(s, address)
	return nc, closed
}

// awaitSlowed returns when the server slows a client of an address, and all bytes of that client have arrived. While the server
// does not read, its kernel delays acknowledgements, and the rest of a burst stays in the client's socket.
func awaitSlowed(s *site, address string) {
	s.Await("Client is over its rate limit")
	port := fmt.Sprintf(":%04X", harness.Value(strconv.Atoi(address[strings.LastIndex(address, ":")+1:])))
	harness.Poll(s.t, "empty send queues", func() bool {
		const remote, state, queues, established = 2, 3, 4, "01"
		for line := range strings.Lines(string(harness.Value(os.ReadFile("/proc/net/tcp")))) {
			f := strings.Fields(line)
			if strings.HasSuffix(f[remote], port) && f[state] == established && !strings.HasPrefix(f[queues], "00000000:") {
				return false
			}
		}
		return true
	})
}

func awaitClosed(t *testing.T, closed <-chan struct{}) {
	t.Helper()
	harness.Receive(t, closed, shortLife+harness.Patience, "the end of the connection")
}

func wantWaiting(t *testing.T, sub *nats.Subscription, from int) {
	t.Helper()
	for i := from; i < waitingCount; i++ {
		if got, _, _ := strings.Cut(string(next(t, sub).Data), " "); got != strconv.Itoa(i) {
			t.Fatalf("message %s instead of %d", got, i)
		}
	}
}

func TestWaitingMessagesOutliveTheirConnection(t *testing.T) {
	t.Parallel()
	byReload := func(from, to string) func(*site, *nats.Conn, *nats.Conn) {
		return func(s *site, _, _ *nats.Conn) { harness.Reload(s.t, s.Server, from, to) }
	}
	ends := map[string]func(s *site, slowed, admin *nats.Conn){
		"user removed":     byReload("{ user: a, password: p }, ", ""),
		"password changed": byReload("user: a, password: p", "user: a, password: q"),
		"client closes": func(s *site, slowed, admin *nats.Conn) {
			slowed.Close()
			harness.Poll(s.t, "a failed write", func() bool {
				_, err := admin.Request("news", nil, 20*time.Millisecond)
				return err == nats.ErrNoResponders
			})
		},
	}
	cert, key := harness.Certificate(t)
	for name, end := range ends {
		for _, protocol := range []string{"TCP", "TLS", "WebSocket"} {
			t.Run(name+"/"+protocol, func(t *testing.T) {
				t.Parallel()
				s := withRates(t, fmt.Sprintf(`websocket { listen: "127.0.0.1:-1", no_tls: true }
					tls { cert_file: %q, key_file: %q, timeout: 50 }, allow_non_tls: true`, cert, key), slowA)
				admin := s.connect(nats.UserInfo("admin", "p"))
				sub := subscribe(t, admin, "x")
				address, options := s.Addr, []nats.Option{nats.UserInfo("a", "p")}
				if protocol == "TLS" {
					options = append(options, nats.RootCAs(cert))
				} else if protocol == "WebSocket" {
					address = s.Await(`Listening for websocket clients on (\S+)`)[1]
				}
				slowed, closed := slowedClient(s, address, "x", options...)
				next(t, sub)
				end(s, slowed, admin)
				awaitClosed(t, closed)
				harness.Must(t, admin.Publish("x", []byte("overtakes")))
				same(t, "the limit still holds", string(next(t, sub).Data), "overtakes")
				harness.Reload(t, s.Server, tiny, "msgs: 100000")
				wantWaiting(t, sub, 1)
				harness.Poll(t, "the end of the session", func() bool { return harness.Page(t, s.Server, "/connz")["total"] == 1.0 })
				same(t, "lost bytes", s.metric("peregrine_lost_input_bytes_total"), 0)
			})
		}
	}
}

// rawSlowed is slowedClient for a client that neither reads nor closes by itself.
func rawSlowed(s *site) *harness.Peer {
	p := harness.Dial(s.t, s.Addr)
	harness.Must(s.t, p.Conn.(*net.TCPConn).SetReadBuffer(4096))
	p.Connect(`"user":"a","pass":"p"`)
	p.Send("SUB news 1\r\n")
	for i := range waitingCount {
		p.Send("PUB x %d\r\n%d %s\r\n", len(strconv.Itoa(i))+1+len(large), i, large)
	}
	awaitSlowed(s, s.Addr)
	return p
}

func TestNothingIsPublishedThatArrivesAfterTheEnd(t *testing.T) {
	t.Parallel()
	s := withRates(t, "", slowA)
	admin := s.connect(nats.UserInfo("admin", "p"))
	sub, p := subscribe(t, admin, "x"), rawSlowed(s)
	harness.Reload(t, s.Server, "{ user: a, password: p }, ", "")
	p.End()
	p.Send("PUB x 4\r\nlate\r\n")
	harness.Reload(t, s.Server, tiny, "msgs: 100000")
	wantWaiting(t, sub, 0)
	harness.Poll(t, "the end of the session", func() bool { return harness.Page(t, s.Server, "/connz")["total"] == 1.0 })
	harness.Must(t, admin.Publish("x", []byte("last")))
	same(t, "the next message", string(next(t, sub).Data), "last")
}

func TestWaitingMessagesOfASlowConsumer(t *testing.T) {
	t.Parallel()
	s := withRates(t, "max_pending: 1MB, no_fast_producer_stall: true", slowA)
	admin := s.connect(nats.UserInfo("admin", "p"))
	sub := subscribe(t, admin, "x")
	rawSlowed(s)
	harness.Poll(t, "the end of the subscription", func() bool {
		_, err := admin.Request("news", make([]byte, 900_000), 10*time.Millisecond)
		return err == nats.ErrNoResponders
	})
	harness.Reload(t, s.Server, tiny, "msgs: 100000")
	wantWaiting(t, sub, 0)
	s.Await("Slow Consumer Detected")
}

func TestWaitingMessagesOutliveTheirToken(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	s := a.start(t, "oidc:", `rate_limits: [ { account: SHOP, user: "*", `+tiny+` } ], oidc:`)
	sub := subscribe(t, s.connect(nats.UserInfo("admin", "p")), "open.web")
	nc, closed := slowedClient(s, s.Addr, "open.web", nats.Token(a.token(claims{"exp": time.Now().Add(shortLife).Unix()}).token))
	awaitClosed(t, closed)
	same(t, "the client's error", nc.LastError() != nil, true)
	harness.Reload(t, s.Server, tiny, "msgs: 100000")
	wantWaiting(t, sub, 0)
}

func TestWaitingMessagesOfMQTT(t *testing.T) {
	t.Parallel()
	s := withRates(t, otherListeners, slowA)
	sub, closed := subscribe(t, s.connect(nats.UserInfo("admin", "p")), "x"), make(chan struct{})
	c, err := mqttConnect(s, as("a"), func() { close(closed) })
	harness.Must(t, err)
	for i := range waitingCount {
		c.Publish("x", 0, false, strconv.Itoa(i)+" "+large).Wait()
	}
	awaitSlowed(s, s.Await(`Listening for MQTT clients on (\S+)`)[1])
	harness.Reload(t, s.Server, "{ user: a, password: p }, ", "")
	awaitClosed(t, closed)
	harness.Reload(t, s.Server, tiny, "msgs: 100000")
	wantWaiting(t, sub, 0)
}

func TestStopPublishesWaitingMessages(t *testing.T) {
	t.Parallel()
	s := withRates(t, withStore, slowA)
	admin := s.connect(nats.UserInfo("admin", "p"), nats.NoReconnect())
	harness.Value(harness.Value(admin.JetStream(nats.MaxWait(harness.Patience))).
		AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"x"}}))
	slowedClient(s, s.Addr, "x", nats.UserInfo("a", "p"))
	same(t, "exit code", s.Stop(), 0)
	s = siteOf(t, harness.Start(t, harness.Peregrine, "-c", s.ConfigFile()))
	js := harness.Value(s.connect(nats.UserInfo("admin", "p")).JetStream(nats.MaxWait(harness.Patience)))
	same(t, "stored messages", harness.Value(js.StreamInfo("S")).State.Msgs, waitingCount)
}

func TestSlowedClientIsNamedAndAKickCountsItsLoss(t *testing.T) {
	t.Parallel()
	s := withRates(t, "", slowA)
	sys := s.connect(nats.UserInfo("sys", "p"))
	nc, closed := slowedClient(s, s.Addr, "x", nats.UserInfo("a", "p"))
	cid := harness.Value(nc.GetClientID())
	for _, entry := range harness.Page(t, s.Server, "/connz")["connections"].([]any) {
		c := entry.(map[string]any)
		same(t, fmt.Sprint("slowed in ", c), c["slowed"] == true && c["rate_pauses"] == 1.0, c["name"] == "hasty")
	}
	series := fmt.Sprintf(`peregrine_slowed_client_pauses_total{account="WEB",cid="%d",name="hasty",user="a"}`, cid)
	harness.Poll(t, series, func() bool { return s.metric(series) == 1 })
	harness.Value(sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".KICK", fmt.Appendf(nil, `{"cid":%d}`, cid), harness.Patience))
	awaitClosed(t, closed)
	s.Await(`At least \d+ bytes that the client has sent are lost.*Kicked`)
	harness.Poll(t, "the count of lost bytes", func() bool { return s.metric("peregrine_lost_input_bytes_total") > 0 })
}
