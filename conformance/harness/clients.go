package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/internal/testworld/stall"
)

// Connect connects a client until the test ends. If a stall makes the client miss the authentication timeout, it tries again.
func Connect(t *testing.T, s *Server, options ...nats.Option) *nats.Conn {
	t.Helper()
	options = append([]nats.Option{nats.Timeout(Patience)}, options...)
	var nc *nats.Conn
	err := stall.Retry(t, time.Second, func(int) (err error) {
		nc, err = nats.Connect(s.URL(), options...)
		return err
	})
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// Subscribe subscribes without a limit for waiting messages. It returns when the client's server has registered the subscription.
func Subscribe(t *testing.T, nc *nats.Conn, subject, queue string) *nats.Subscription {
	t.Helper()
	sub, err := nc.QueueSubscribeSync(subject, queue)
	if err == nil {
		err = sub.SetPendingLimits(-1, -1)
	}
	if err != nil {
		t.Fatal(err)
	}
	Flush(t, nc)
	return sub
}

// Flush waits until the server has handled everything that the client has sent.
func Flush(t *testing.T, nc *nats.Conn) {
	t.Helper()
	if err := nc.FlushTimeout(Patience); err != nil {
		t.Fatal(err)
	}
}

// probeTime is how long the answer to a probe may take. An answer can get lost while links begin.
const probeTime = time.Second

// answerProbes subscribes to a new subject, and answers each request to it.
func answerProbes(t *testing.T, nc *nats.Conn) *nats.Subscription {
	t.Helper()
	sub, err := nc.Subscribe("probe."+nats.NewInbox(), func(m *nats.Msg) { _ = m.Respond(nil) })
	if err != nil {
		t.Fatal(err)
	}
	// If a message arrives over a link while nats-server adds a subscription, the link can cache the receivers without that
	// subscription. So the first probe waits for it. A client that loses its connection here subscribes again.
	if err := nc.FlushTimeout(Patience); err != nil {
		t.Logf("flush before the first probe: %v", err)
	}
	return sub
}

// Heard waits until the server of from knows all that to has subscribed to so far.
func Heard(t *testing.T, from, to *nats.Conn) {
	t.Helper()
	sub := answerProbes(t, to)
	// The number of members of a queue group may follow the first answer, but not the second one.
	for range 2 {
		Poll(t, "interest crosses the link", func() bool {
			_, err := from.Request(sub.Subject, nil, probeTime)
			return err == nil
		})
	}
	if err := sub.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	Flush(t, to)
}

// Forgotten waits until the server of from knows what to has unsubscribed from so far.
func Forgotten(t *testing.T, from, to *nats.Conn) {
	t.Helper()
	sub := answerProbes(t, to)
	ask := func(want error) func() bool {
		return func() bool {
			_, err := from.Request(sub.Subject, nil, probeTime)
			return err == want
		}
	}
	Poll(t, "interest crosses the link", ask(nil))
	if err := sub.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	Flush(t, to)
	Poll(t, "the end of interest crosses the link", ask(nats.ErrNoResponders))
}

// Take returns the messages up to the one with the data "end". Long data are shortened, with a checksum.
func Take(t *testing.T, sub *nats.Subscription) (all []string) {
	t.Helper()
	for {
		m, err := sub.NextMsg(Patience)
		if err != nil {
			t.Fatalf("%s after %d messages: %v", sub.Subject, len(all), err)
		}
		if string(m.Data) == "end" {
			return all
		}
		data := string(m.Data)
		if len(data) > 100 {
			data = fmt.Sprintf("%.20s… (%d bytes, %x)", data, len(data), crc32.ChecksumIEEE(m.Data))
		}
		text := m.Subject + " " + m.Reply + " " + data
		if len(m.Header) > 0 {
			text += fmt.Sprint(" ", m.Header)
		}
		all = append(all, text)
	}
}

// Page returns a monitoring page.
func Page(t *testing.T, s *Server, path string) (body map[string]any) {
	t.Helper()
	c := http.Client{Timeout: Patience}
	r, err := c.Get("http://" + s.Monitor + path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return body
}

// File writes a configuration file. STORE in text stands for a new folder.
func File(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name+".conf")
	text = strings.ReplaceAll(text, "STORE", t.TempDir())
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Quiet is a time in which a message that must not come would come.
const Quiet = 100 * time.Millisecond

// Ending describes how a connection has ended. A server that closes before it has read everything resets the
// connection, or makes a write of the client fail. Whether that happens is chance, so it is EOF, too.
func Ending(err error) string {
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return io.EOF.Error()
	}
	return fmt.Sprint(err)
}
