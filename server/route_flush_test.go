package server

import (
	"net/url"
	"testing"
	"time"

	"peregrine/internal/testworld/poll"
)

func startRouted(t *testing.T, routes ...*url.URL) *Server {
	s, _ := startServer(t, func(o *Options) {
		o.Cluster = &ClusterOptions{Name: "c", Host: "127.0.0.1", Port: -1, Routes: routes, AuthTimeout: clientTimeout}
	})
	return s
}

// joinRouted starts a second server, and waits for its routes to the first.
func joinRouted(t *testing.T, first *Server) *Server {
	second := startRouted(t, &url.URL{Scheme: "nats", Host: first.Routes().Addr().String()})
	poll.Until(t, clientTimeout, "all routes exist", func() bool {
		all := second.options().Cluster.PoolSize + len(second.options().Cluster.Accounts)
		return len(second.RouteInfos(false)) == all && len(first.RouteInfos(false)) == all
	})
	return second
}

// A loop that stands still may have matched a message with the earlier subscriptions. A hand-over would lose that message if the flush
// ended before that loop's turn. The other server needs no JetStream, gateway or leaf node for that.
func TestFlushWaitsForLoopsOfOtherServer(t *testing.T) {
	t.Parallel()
	other := startRouted(t)
	own := joinRouted(t, other)

	release := blockLoop(t, other, 0)
	flushed, late := make(chan struct{}), time.After(clientTimeout)
	own.links.Flush(own.Routes(), "$G", false, func() { close(flushed) })
	for range 100 { // the route itself goes on answering
		answered := make(chan struct{})
		own.links.Fence(own.Routes(), "$G", func() { close(answered) })
		select {
		case <-answered:
		case <-flushed:
			t.Fatal("the flush has ended while a loop of the other server stood still")
		case <-late:
			t.Fatal("the route does not answer")
		}
	}
	release()
	select {
	case <-flushed:
	case <-late:
		t.Fatal("the flush does not end after the loop has gone on")
	}
}

// A hand-over starts again if this number changes, so a new route must change it, and a new subscription must not.
func TestOnlyANewRouteCountsAsAnInterestSync(t *testing.T) {
	t.Parallel()
	own := startRouted(t)
	c := connect(t, own)
	syncsAfterSubscribing := func(subject string) uint64 {
		c.send("SUB " + subject + " " + subject + "\r\n")
		c.sync()
		flushed := make(chan struct{})
		own.links.Flush(own.Routes(), "$G", false, func() { close(flushed) })
		select {
		case <-flushed:
		case <-time.After(clientTimeout):
			t.Fatal("the flush does not end")
		}
		return own.links.InterestSyncs("$G")
	}
	alone := syncsAfterSubscribing("a")
	joinRouted(t, own)
	joined := syncsAfterSubscribing("b")
	if later := syncsAfterSubscribing("c"); joined == alone || later != joined {
		t.Errorf("%d syncs without a route, %d with one, and %d after another subscription", alone, joined, later)
	}
}
