package server

import (
	"net/url"
	"testing"
	"time"
)

// A loop that stands still may have matched a message with the earlier subscriptions. A hand-over would lose that message if the flush
// ended before that loop's turn. The other server needs no JetStream, gateway or leaf node for that.
func TestFlushWaitsForLoopsOfOtherServer(t *testing.T) {
	t.Parallel()
	start := func(routes ...*url.URL) *Server {
		s, _ := startServer(t, func(o *Options) {
			o.Cluster = &ClusterOptions{Name: "c", Host: "127.0.0.1", Port: -1, Routes: routes, AuthTimeout: clientTimeout}
		})
		return s
	}
	other := start()
	own := start(&url.URL{Scheme: "nats", Host: other.Routes().Addr().String()})
	eventually(t, "all routes exist", nil, func() bool {
		all := own.options().Cluster.PoolSize + len(own.options().Cluster.Accounts)
		return len(own.RouteInfos(false)) == all && len(other.RouteInfos(false)) == all
	})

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
