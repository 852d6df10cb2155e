package route

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/loop/gnet"
)

const (
	clientLoops, linkLoops = 5, 3
	bundlePatience         = time.Minute
)

// liveServer has real loops and routes, and one account.
type liveServer struct {
	t        *testing.T
	hub      *delivery.Hub
	registry *link.Registry
	routes   *Routes
	acc      *delivery.Account
	bundled  chan struct{} // closed when the route has its data connections
}

func (s *liveServer) Errorf(format string, args ...any) { s.t.Errorf(format, args...) }
func (s *liveServer) Warnf(format string, args ...any)  { s.t.Errorf(format, args...) }
func (s *liveServer) Debugf(string, ...any)             {}
func (s *liveServer) Tracef(string, ...any)             {}

func (s *liveServer) Noticef(format string, _ ...any) {
	if strings.Contains(format, "connections for messages") {
		close(s.bundled)
	}
}

func startLive(t *testing.T, name string, others ...*url.URL) *liveServer {
	s := &liveServer{t: t, registry: link.NewRegistry(), bundled: make(chan struct{})}
	quit, line := make(chan struct{}), codec.LinkControlLineFor(4096)
	s.hub = delivery.NewHub(delivery.HubConfig{Loops: clientLoops + linkLoops, LinkLoops: linkLoops, Log: s, Quit: quit,
		NewLedger: s.registry.NewInterestTable})
	group, err := loop.NewGroup(loop.Config{Loops: clientLoops + linkLoops, LinkLoops: linkLoops, NewEngine: gnet.New, NoPolling: true,
		PartialMax: int(line) + 1<<10, Start: func(l *loop.Loop) { s.hub.NewDispatcher(l) }})
	if err != nil {
		t.Fatal(err)
	}
	s.hub.Start()
	s.acc = s.hub.NewAccount(&account.Definition{Name: "A"})
	s.registry.Set(link.Config{Hub: s.hub, Log: s, MaxControlLine: line, WriteDeadline: bundlePatience,
		Account: func(string) *delivery.Account { return s.acc }, Accounts: func() []*delivery.Account { return []*delivery.Account{s.acc} }})
	s.routes, err = Listen(s.registry, Options{
		Host: "127.0.0.1", Port: -1, AuthTimeout: bundlePatience, PingInterval: bundlePatience, MaxPingsOut: 2, WriteDeadline: bundlePatience,
		Servers: func([]string) {}, URLs: func(_, _ []string) {},
		Name: "C", Routes: others, Compression: compress.Fast,
		Self: wire.RouteInfo{ServerInfo: wire.ServerInfo{ID: name, Name: name}},
	}, group)
	if err == nil {
		err = s.routes.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		close(quit)
		s.routes.Stop()
		group.Stop()
		s.hub.Wait()
	})
	return s
}

type receiverFunc func(d *delivery.Dispatcher, m *delivery.Message)

func (f receiverFunc) Receive(d *delivery.Dispatcher, m *delivery.Message, _ *delivery.Subscription) bool {
	f(d, m)
	return true
}

// listen returns when the links have got the interest.
func (s *liveServer) listen(subject string, f receiverFunc) *delivery.Listener {
	l, err := delivery.Listen(s.acc, subject, "", f)
	if err != nil {
		s.t.Fatal(err)
	}
	s.await(s.registry.AfterTurns)
	return l
}

func (s *liveServer) await(start func(done func())) {
	ended := make(chan struct{})
	start(func() { close(ended) })
	select {
	case <-ended:
	case <-time.After(bundlePatience):
		panic("the server does not answer")
	}
}

// publish returns when a loop has flushed the message.
func (s *liveServer) publish(loop int, subject, data string) {
	var b delivery.Batch
	b.Add(&delivery.Outgoing{Account: s.acc, Subject: []byte(subject), Payload: []byte(data)})
	s.await(func(done func()) { s.hub.Dispatchers()[loop].Deliver(&b, done) })
}

// Each loop publishes while the route gets its data connections, and while the other server makes round trips and sets fences.
func TestBundleUnderLoad(t *testing.T) {
	t.Parallel()
	a := startLive(t, "a")
	var sent, got [clientLoops]atomic.Int64
	var used [clientLoops + linkLoops]atomic.Bool
	var ids sync.Map
	for i := range clientLoops {
		a.listen(fmt.Sprint("count.", i), func(d *delivery.Dispatcher, m *delivery.Message) {
			used[d.Index].Store(true)
			ids.Store(m.From.Neighbour.ID, true)
			if want := strconv.FormatInt(got[i].Add(1), 10); string(m.Payload) != want {
				t.Errorf("loop %d: message %s instead of %s", i, m.Payload, want)
			}
		})
	}
	a.listen("ask", func(_ *delivery.Dispatcher, m *delivery.Message) {
		if !delivery.Interested(a.acc, m.Payload) {
			t.Errorf("a message has overtaken the interest in %s", m.Payload)
		}
	})
	b := startLive(t, "b", &url.URL{Host: a.routes.Addr().String()})
	for begin := time.Now(); !delivery.Interested(b.acc, []byte("ask")); time.Sleep(time.Millisecond) {
		if time.Since(begin) > bundlePatience {
			t.Fatal("no route")
		}
	}
	b.await(func(done func()) { b.routes.Flush("A", done) })

	var round atomic.Int64
	var publishers sync.WaitGroup
	for i := range clientLoops {
		publishers.Go(func() {
			for ; round.Load() >= 0; time.Sleep(time.Millisecond) { // the pause only saves CPU time
				b.publish(i, fmt.Sprint("count.", i), strconv.FormatInt(sent[i].Load()+1, 10))
				sent[i].Add(1)
				b.publish(i, fmt.Sprint("fenced.", round.Load()), "")
			}
		})
	}
	defer publishers.Wait()
	defer round.Store(-1)
	for left, begin := 30, time.Now(); left > 0 && !t.Failed(); {
		select {
		case <-a.bundled:
			left--
		default:
			if time.Since(begin) > bundlePatience {
				t.Fatal("no data connections")
			}
		}
		n := round.Add(1)
		var before [clientLoops]int64
		for i := range before {
			before[i] = sent[i].Load()
		}
		arrived := make(chan struct{}, 1)
		fence := Fence(a.registry, a.routes, "A", func() {
			for i := range before {
				if got[i].Load() < before[i] {
					t.Errorf("loop %d: the answer to a fence has overtaken message %d", i, before[i])
				}
			}
		})
		a.await(a.registry.AfterTurns)
		fenced := a.listen(fmt.Sprint("fenced.", n), func(_ *delivery.Dispatcher, m *delivery.Message) {
			if open := link.Of(m.From).OpenFence(); open != 0 && open <= fence {
				t.Errorf("a message for interest behind fence %d precedes fence %d", fence, open)
			}
			select {
			case arrived <- struct{}{}:
			default:
			}
		})
		inbox := fmt.Sprint("inbox.", n)
		b.listen(inbox, func(*delivery.Dispatcher, *delivery.Message) {})
		b.publish(int(n%clientLoops), "ask", inbox)
		a.await(func(done func()) { go func() { <-arrived; done() }() })
		fenced.Close()
	}
	for i := clientLoops; i < len(used); i++ {
		if !used[i].Load() {
			t.Errorf("loop %d has got no message", i)
		}
	}
	routes := 0
	ids.Range(func(_, _ any) bool { routes++; return true })
	if routes != 1 || len(a.routes.Status(false)) != 1 {
		t.Errorf("the messages have come over %d routes of %d", routes, len(a.routes.Status(false)))
	}
}

// Flush calls done when each route of an account has made a round trip, has ended or is silent. Any goroutine may call it, and done
// may run on any goroutine.
func (r *Routes) Flush(account string, done func()) { Flush(r, []string{account}, false, done) }
