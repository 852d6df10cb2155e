//go:build overload && linux

package overload

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// The publisher stays at most one round ahead of the healthy subscriber.
func subscribersThatDoNotRead(t *testing.T) {
	const subscribers, rounds, each = 1000, 50, 50
	s := startSite(t, layout{servers: 1, mib: 128})
	healthy := s.logIn("a")
	sub := harness.Subscribe(t, healthy, "s", "")
	harness.Flush(t, healthy)
	a := &actor{site: s, ctx: t.Context(), user: "a"}
	a.times(subscribers, func(int) {
		c := a.nats(idle, "SUB s 1\r\nPING\r\n")
		if c == nil {
			t.Fatal("a subscriber cannot connect")
		}
		harness.NewPeer(t, c).Await("PONG")
	})
	t.Log("all subscribers are connected")
	received := 0
	for round := 0; round < rounds && received == round*each && s.dead() == 0; round++ {
		for range each {
			harness.Must(t, s.admins["a"].Publish("s", filler[:16_000]))
		}
		for range each {
			if _, err := sub.NextMsg(3 * time.Minute); err != nil {
				t.Logf("%v, after %d reconnects", err, healthy.Stats().Reconnects)
				break
			}
			received++
		}
		if round%10 == 0 {
			t.Logf("%d messages have arrived; MiB: %v", received, memoryOf(s.Servers[0]))
		}
	}
	s.requireAlive()
	atLeast(t, "messages of the healthy subscriber", received, rounds*each)
}

// The server has read all requests before their responses fill its memory. Idle connections make the search for slow readers expensive.
// In a cluster, the responses arrive over a route.
func getsThatNobodyReads(t *testing.T) {
	t.Run("1", func(t *testing.T) { getWithoutReading(t, 1) })
	t.Run("3", func(t *testing.T) { getWithoutReading(t, 3) })
}

func getWithoutReading(t *testing.T, servers int) {
	const get = "$JS.API.DIRECT.GET.S"
	s := startSite(t, layout{servers: servers, mib: 128})
	send := func(a *actor, server int, commands string) {
		harness.NewPeer(t, a.dial(s.clients[server:][:1], idle, []byte(a.login()+commands+"PING\r\n"))).Await("PONG")
	}
	a := &actor{site: s, ctx: t.Context(), name: "S", user: "a"}
	a.stream(`"allow_direct":true,"storage":"memory"`)
	a.request("S.x", "%s", filler[:900_000])
	var requests []byte
	a.times(2000, func(i int) {
		send(a, servers-1, fmt.Sprintf("SUB in.%d 1\r\n", i))
		if i < 600 {
			requests = fmt.Appendf(requests, "PUB %s in.%d 19\r\n{\"seq\":1,\"batch\":1}\r\n", get, i)
		}
	})
	send(a, 0, string(requests))
	served := poll.Within(harness.Patience, pollPause, func() bool {
		_, err := s.admins[a.user].Request(get, []byte(`{"seq":2,"batch":1}`), 5*time.Second)
		return err == nil || s.dead() > 0
	})
	poll.Within(3*time.Second, pollPause, func() bool { return s.dead() > 0 })
	s.requireAlive()
	judge(t, "a later get has a response", fmt.Sprint(served), "true", served)
}

// A reader that is slower than the disk pulls more than fits into memory.
func largeBatchForASteadyReader(t *testing.T) {
	const messages = 100
	s := startSite(t, layout{servers: 1, mib: 128})
	a := &actor{site: s, ctx: t.Context(), name: "S", user: "a"}
	a.stream(`"storage":"file"`)
	a.times(messages, func(int) { a.request("S.x", "%s", filler) })
	a.request("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`)
	c := a.nats(idle, "SUB in 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.c in 3\r\n%d\r\n", messages)
	harness.Must(t, c.SetReadDeadline(time.Now().Add(harness.Patience)))
	received := 0
	for ; received < messages; received++ {
		if _, err := io.CopyN(io.Discard, c, int64(len(filler))); err != nil {
			t.Log(err)
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.requireAlive()
	atLeast(t, "received MB", received, messages)
}

// Many stalled readers share one large message. The shorter queues of stalled leaf nodes hold the memory, and their producer cannot wait.
func copiesBehindASharedMessage(t *testing.T) {
	s := startSite(t, layout{servers: 1, mib: 160})
	s.mayPause = true
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	floods := make(chan struct{})
	a := &actor{site: s, ctx: ctx, name: "g", user: "a", workers: new(sync.WaitGroup), floods: floods}
	a.times(300, func(int) { a.leaf(idle, "") })
	tail := strings.Repeat(".t", 100)
	a.times(5, func(int) {
		a.repeat(a.leaf(fast, ""), func(b []byte, n int) []byte { return fmt.Appendf(b, "LS+ g.%d%s\r\n", n, tail) })
	})
	a.flood(1, func(b []byte, _ int) []byte { return a.appendPublish(b, "s", "", filler[:900_000]) })
	a.times(3000, func(int) { a.secure(idle, "SUB s 1\r\n") })
	close(floods)
	peak := s.watchPeak(20*time.Second, nil, func(int) {})
	stop()
	a.workers.Wait()
	t.Logf("MiB at the peak: %v", peak)
	s.requireAlive()
}

// The server ends the sessions of these HTTP readers one after the other. Their socket pairs stay full while the handlers wait.
func streamReadersThatKeepStalling(t *testing.T) {
	s := startSite(t, layout{servers: 1, mib: 160})
	a := &actor{site: s, ctx: t.Context(), name: "S", user: "a"}
	a.stream(`"storage":"file"`)
	a.times(40, func(int) { a.request("S.x", "%s", filler[:250_000]) })
	most := 0
	pace := time.Tick(20 * time.Millisecond)
	a.times(1000, func(int) {
		<-pace
		a.http(idle, "GET /v1/streams/S/messages?from=first", 0)
		most = max(most, s.groups[0].kernelMiB())
	})
	s.requireAlive()
	atMost(t, "MiB of kernel memory", most, 24)
}
