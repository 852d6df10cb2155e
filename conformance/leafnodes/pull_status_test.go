package leafnodes

import (
	"bufio"
	"fmt"
	"net"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// An inbound gateway link carries a reader's interest, and another link its pull requests. The stream drops a request that overtakes the
// interest, so the reader must not be told to pull again before the other server has confirmed it.
func TestPullStatusWaitsForTheInterestOfAGateway(t *testing.T) {
	t.Parallel()
	far := open(t, harness.Peregrine, "far", plan{top: patient, cluster: "far", gateway: true})
	near := open(t, harness.Peregrine, "near", plan{top: patient, cluster: "near", gateway: true, to: []*site{far}})
	reader := harness.Connect(t, near.Server)
	stream := harness.Connect(t, far.Server)
	const next = "$JS.API.CONSUMER.MSG.NEXT.S.C"
	requests := harness.Subscribe(t, stream, next, "")
	inbox := harness.Subscribe(t, reader, "inbox", "")
	harness.Heard(t, reader, stream)
	if err := reader.PublishRequest(next, inbox.Subject, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := requests.NextMsg(harness.Patience); err != nil {
		t.Fatal(err)
	}

	// A further server of the far cluster connects, and then replaces its link.
	var link net.Conn
	var lines *bufio.Scanner
	awaitPing := func() bool {
		for lines.Scan() {
			if lines.Text() == "PING" {
				return true
			}
		}
		return false
	}
	for range 2 {
		c, err := net.Dial("tcp", near.gateway)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		link = c
		lines = bufio.NewScanner(link)
		_ = link.SetDeadline(time.Now().Add(harness.Patience))
		fmt.Fprint(link, `CONNECT {"gateway":"far","name":"OTHER"}`+"\r\n")
		fmt.Fprint(link, `INFO {"server_id":"OTHER","server_name":"other","gateway":"far"}`+"\r\n")
		if !awaitPing() {
			t.Fatalf("the link has ended: %v", lines.Err())
		}
	}
	harness.Flush(t, reader)
	if statuses, _, _ := inbox.Pending(); statuses > 0 {
		t.Fatal("the status precedes the confirmation")
	}
	go func() {
		for pinged := true; pinged; pinged = awaitPing() {
			fmt.Fprint(link, "PONG\r\n")
		}
	}()
	if m, err := inbox.NextMsg(harness.Patience); err != nil || m.Header.Get("Status") != "409" {
		t.Fatalf("got %+v and %v, want the status 409", m, err)
	}
}
