package harness

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// SubscribeAndDiscard subscribes p to subject count times, and discards its input until the test ends.
func SubscribeAndDiscard(t *testing.T, p *Peer, subject string, count int) {
	t.Helper()
	var lines strings.Builder
	for sid := range count {
		fmt.Fprintf(&lines, "SUB %s %d\r\n", subject, sid)
	}
	p.Send("%sPING\r\n", lines.String())
	p.Await("PONG")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, p)
	}()
	t.Cleanup(func() {
		p.Close()
		<-ended
	})
}
