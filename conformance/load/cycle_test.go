package load

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// TestCycles lets clients receive what they cause themselves, more slowly than they
// send: that slows them, it does not cut them off, and every message arrives.
func TestCycles(t *testing.T) {
	const size = 1 << 10
	count := scaled(100_000) // beyond pendingMax
	for _, c := range []struct {
		name string
		// sub and answer are the subscriptions of the client that publishes to "out"
		// and of another one, which sends back what it gets, if it is set.
		sub, answer string
	}{
		{"a client gets what it sends", "SUB out 1\r\n", ""},
		{"its queue group has no other member", "SUB out workers 1\r\n", ""},
		{"two clients answer each other", "SUB back 1\r\n", "SUB out 1\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			each(t, peers(), func(t *testing.T, seat harness.Seat) {
				server := start(t, seat)
				asker := open(t, server).wide()
				if err := asker.sync(c.sub); err != nil {
					t.Fatal(err)
				}
				var all sync.WaitGroup
				if c.answer != "" {
					echo := open(t, server).wide()
					if err := echo.sync(c.answer); err != nil {
						t.Fatal(err)
					}
					all.Go(func() { echoAll(t, echo, count) })
				}
				all.Go(func() {
					data := bytes.Repeat([]byte("x"), size)
					for range count {
						asker.publish("out", data)
					}
					if err := asker.out.Flush(); err != nil {
						t.Errorf("cut off while publishing: %v", err)
					}
				})
				readSlowly(t, server, asker, count)
				all.Wait()
			})
		})
	}
}

// TestCycleThroughImport is like TestCycles for requests to a service of another account.
func TestCycleThroughImport(t *testing.T) {
	count := scaled(100_000)
	conf := harness.File(t, "server", `
		accounts {
			ASKER { users: [{user: asker, password: a}], imports: [{service: {account: SERVICE, subject: out}}] }
			SERVICE { users: [{user: service, password: s}], exports: [{service: out}] }
		}`)
	each(t, peers(), func(t *testing.T, seat harness.Seat) {
		server := start(t, seat, "-c", conf)
		asker, service := openAs(t, server, "asker", "a").wide(), openAs(t, server, "service", "s").wide()
		if err := errors.Join(asker.sync("SUB back 1\r\n"), service.sync("SUB out 1\r\n")); err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		all.Go(func() { echoAll(t, service, count) })
		all.Go(func() {
			request := "PUB out back 1024\r\n" + strings.Repeat("x", 1024) + "\r\n"
			for range count {
				asker.write(request)
			}
			if err := asker.out.Flush(); err != nil {
				t.Errorf("cut off while asking: %v", err)
			}
		})
		readSlowly(t, server, asker, count)
		all.Wait()
	})
}

// readSlowly reads count messages at 60 MB/s.
func readSlowly(t *testing.T, server *harness.Server, c *client, count int) {
	t.Helper()
	c.in.Reset(&paced{r: io.MultiReader(bytes.NewReader(buffered(c.in)), c.conn), rate: 60e6, start: time.Now()})
	for i := range count {
		if _, err := c.next(); err != nil {
			t.Fatalf("cut off after %d of %d messages: %v\n%s", i, count, err, server.Log.Tail(5))
		}
	}
}

// echoAll sends count messages to their reply subjects, or else to "back".
func echoAll(t *testing.T, c *client, count int) {
	for i := range count {
		m, err := c.next()
		if err != nil {
			t.Errorf("the answering client was cut off after %d messages: %v", i, err)
			return
		}
		c.publish(cmp.Or(string(m.Reply), "back"), m.Data)
		if c.in.Buffered() == 0 {
			if err := c.out.Flush(); err != nil {
				t.Errorf("the answering client: %v", err)
				return
			}
		}
	}
	if err := c.out.Flush(); err != nil {
		t.Errorf("the answering client: %v", err)
	}
}

// paced reads no faster than rate bytes a second.
type paced struct {
	r     io.Reader
	rate  float64
	start time.Time
	n     int
}

func (p *paced) Read(b []byte) (int, error) {
	time.Sleep(time.Duration(float64(p.n)/p.rate*1e9) - time.Since(p.start))
	n, err := p.r.Read(b)
	p.n += n
	return n, err
}
