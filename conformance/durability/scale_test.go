package durability

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// scaled is n, ten times as much with SOAK=1.
func scaled(n int) int {
	if os.Getenv("SOAK") != "" {
		return 10 * n
	}
	return n
}

// flood sends requests as fast as a window lets it and counts answers; check looks at each.
func flood(nc *nats.Conn, n, window int, request func(i int) (subject string, body []byte), check func(i int, m *nats.Msg) error) error {
	answers := make(chan *nats.Msg, 2*window)
	inbox := nats.NewInbox()
	sub, err := nc.ChanSubscribe(inbox, answers)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()
	timer := time.NewTimer(harness.Patience)
	defer timer.Stop()
	for sent, got := 0, 0; got < n; got++ {
		for ; sent < n && sent-got < window; sent++ {
			subject, body := request(sent)
			if err := nc.PublishRequest(subject, inbox, body); err != nil {
				return err
			}
		}
		select {
		case m := <-answers:
			if err := check(got, m); err != nil {
				return err
			}
			timer.Reset(harness.Patience)
		case <-timer.C:
			return fmt.Errorf("%d of %d answers came", got, n)
		}
	}
	return nil
}

func noError(_ int, m *nats.Msg) error {
	if bytes.Contains(m.Data, []byte(`"error"`)) || m.Header.Get("Status") != "" {
		return fmt.Errorf("answer %s %v", m.Data, m.Header)
	}
	return nil
}

// witness is a client with a stream of its own, which is served whatever others do. Its
// longest wait is logged.
type witness struct {
	nc   *nats.Conn
	stop chan struct{}
	done sync.WaitGroup
	err  error
	n    int
	most time.Duration
}

func newWitness(t *testing.T, s *harness.Server) *witness {
	w := &witness{nc: open(t, s), stop: make(chan struct{})}
	harness.Must(t, api(w.nc, "STREAM.CREATE.WITNESS", object{"name": "WITNESS", "subjects": []string{"witness"}, "max_msgs": 100}, nil))
	w.done.Go(func() {
		for w.err == nil {
			select {
			case <-w.stop:
				return
			default:
			}
			begun := time.Now()
			w.err = ask(w.nc, "witness", []byte("here"), nil)
			w.n, w.most = w.n+1, max(w.most, time.Since(begun))
		}
	})
	return w
}

func (w *witness) end(t *testing.T) {
	t.Helper()
	close(w.stop)
	w.done.Wait()
	if w.err != nil || w.n == 0 {
		t.Errorf("another client was served %d times, then: %v", w.n, w.err)
	}
	t.Logf("another client was served %d times, it waited %v at most", w.n, w.most)
}

// TestManyAssets makes 1,000 streams and 10,000 consumers on one of them (SOAK=1: ten times as
// many), uses them, and starts again.
func TestManyAssets(t *testing.T) {
	streams, consumers := scaled(1000), scaled(10_000)
	dir := t.TempDir()
	config := filepath.Join(t.TempDir(), "server.conf")
	harness.Must(t, os.WriteFile(config, fmt.Appendf(nil, "jetstream { store_dir: %q, limits { default_max_consumers: -1 } }", dir), 0o600))
	s := harness.Start(t, harness.Peregrine, "-c", config)
	w := newWitness(t, s)
	nc := open(t, s)
	begun := time.Now()
	step := func(what string) {
		t.Logf("%s: %v, %d MiB", what, time.Since(begun).Round(time.Millisecond), s.RSS()>>20)
		begun = time.Now()
	}
	harness.Must(t, flood(nc, streams, 500, func(i int) (string, []byte) {
		return fmt.Sprintf("$JS.API.STREAM.CREATE.S%d", i), fmt.Appendf(nil, `{"name":"S%d","subjects":["s.%d.*"]}`, i, i)
	}, noError))
	step(fmt.Sprintf("%d streams", streams))
	harness.Must(t, flood(nc, consumers, 500, func(i int) (string, []byte) {
		return fmt.Sprintf("$JS.API.CONSUMER.CREATE.S0.C%d.s.0.%d", i, i),
			fmt.Appendf(nil, `{"stream_name":"S0","config":{"durable_name":"C%d","ack_policy":"explicit","filter_subject":"s.0.%d"}}`, i, i)
	}, noError))
	step(fmt.Sprintf("%d consumers", consumers))
	harness.Must(t, flood(nc, streams, 500, func(i int) (string, []byte) { return fmt.Sprintf("s.%d.%d", i, i), []byte("hello") }, noError))
	harness.Must(t, flood(nc, consumers, 500, func(i int) (string, []byte) { return fmt.Sprintf("s.0.%d", i), []byte("hello") }, noError))
	step("a message for each")
	w.end(t)
	s.Kill()

	begun = time.Now()
	s = harness.Start(t, harness.Peregrine, "-c", config)
	step("start after a kill")
	nc = open(t, s)
	var info streamInfo
	harness.Must(t, api(nc, "STREAM.INFO.S0", nil, &info))
	if info.State.Consumers != consumers || info.State.Messages != uint64(consumers)+1 {
		t.Errorf("after a kill %+v", info.State)
	}
	harness.Must(t, flood(nc, consumers, 500, func(i int) (string, []byte) {
		return fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.S0.C%d", i), []byte(`{"batch":1,"no_wait":true}`)
	}, noError))
	step("a message from each consumer")
	names := map[string]bool{}
	for len(names) < consumers {
		var page struct{ Consumers []string }
		harness.Must(t, api(nc, "CONSUMER.NAMES.S0", object{"offset": len(names)}, &page))
		if len(page.Consumers) == 0 {
			t.Fatalf("%d names of %d consumers", len(names), consumers)
		}
		for _, name := range page.Consumers {
			names[name] = true
		}
	}
	step("all names")
	var all struct{ Streams int }
	harness.Must(t, api(nc, "INFO", nil, &all))
	if all.Streams != streams+1 {
		t.Errorf("%d streams are there", all.Streams)
	}
	w = newWitness(t, s)
	harness.Must(t, flood(nc, consumers/2, 500, func(i int) (string, []byte) { return fmt.Sprintf("$JS.API.CONSUMER.DELETE.S0.C%d", i), nil },
		noError))
	step("half of the consumers deleted")
	harness.Must(t, flood(nc, streams, 500, func(i int) (string, []byte) { return fmt.Sprintf("$JS.API.STREAM.DELETE.S%d", i), nil }, noError))
	step("all streams deleted")
	w.end(t)
}

// TestTooMuch sends requests that no honest client sends. Each gets an error that says what is
// wrong, memory stays bounded, and another client is served meanwhile.
func TestTooMuch(t *testing.T) {
	s := start(t, t.TempDir())
	w := newWitness(t, s)
	nc := open(t, s)
	harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s.>"}}, nil))
	const limit = 1 << 20
	fill := func(head, unit, tail string) []byte {
		return []byte(head + strings.Repeat(unit, (limit-len(head)-len(tail))/len(unit)) + tail)
	}
	for _, c := range []struct {
		what, endpoint string
		body           []byte
		fine           bool // nats-server takes it, too
	}{
		{"arrays without end", "STREAM.CREATE.T", fill("", "[", ""), false},
		{"objects without end", "STREAM.CREATE.T", fill("", `{"a":`, ""), false},
		{"nested in a member that nobody knows", "STREAM.CREATE.T", fill(`{"name":"T","x":`, "[", ""), false},
		{"a nested request that is whole", "STREAM.CREATE.T",
			[]byte(`{"name":"T","metadata":` + strings.Repeat("[", 500_000) + strings.Repeat("]", 500_000) + `}`), false},
		{"no JSON", "STREAM.CREATE.T", fill("", "x", ""), false},
		{"a name without end", "STREAM.CREATE.T", fill(`{"name":"`, "x", `"}`), false},
		{"a description without end", "STREAM.CREATE.T", fill(`{"name":"T","description":"`, "x", `"}`), false},
		{"metadata without end", "STREAM.CREATE.T", fill(`{"name":"T","metadata":{"a":"`, "x", `"}}`), false},
		{"the same subject again and again", "STREAM.CREATE.T", fill(`{"name":"T","subjects":["t"`, `,"t"`, `]}`), false},
		{"sources without end", "STREAM.CREATE.T", fill(`{"name":"T","sources":[{"name":"S"}`, `,{"name":"S"}`, `]}`), false},
		{"a filter without end", "CONSUMER.CREATE.S.C",
			fill(`{"stream_name":"S","config":{"durable_name":"C","filter_subject":"s.`, "x", `"}}`), true},
		{"filters without end", "CONSUMER.CREATE.S.C",
			fill(`{"stream_name":"S","config":{"durable_name":"C","filter_subjects":["s.1"`, `,"s.1"`, `]}}`), false},
		{"a backoff without end", "CONSUMER.CREATE.S.C", fill(`{"stream_name":"S","config":{"durable_name":"C","backoff":[1`, `,1`, `]}}`), true},
		{"a purge filter without end", "STREAM.PURGE.S", fill(`{"filter":"`, "x.", `"}`), true},
		{"a number without end", "STREAM.MSG.GET.S", fill(`{"seq":`, "9", `}`), false},
		{"subjects without end", "STREAM.MSG.GET.S", fill(`{"multi_last":["s.1"`, `,"s.1"`, `],"batch":5}`), false},
	} {
		begun := time.Now()
		err := api(nc, c.endpoint, c.body, nil)
		var refused *apiError
		if !((errors.As(err, &refused) && refused.Description != "") || (c.fine && err == nil)) {
			t.Errorf("%s: %v", c.what, err)
		}
		t.Logf("%s: %v, %.150v", c.what, time.Since(begun).Round(time.Microsecond), err)
	}
	// Requests that are as large as they may be, from many clients at once.
	var failed atomic.Pointer[error]
	var group sync.WaitGroup
	for k := range 8 {
		group.Go(func() {
			nc, err := connect(s.URL())
			if err == nil {
				defer nc.Close()
				body := fill(fmt.Sprintf(`{"name":"T%d","metadata":{"a":"`, k), "x", `"}}`)
				err = flood(nc, 40, 20, func(int) (string, []byte) { return fmt.Sprintf("$JS.API.STREAM.CREATE.T%d", k), body },
					func(_ int, m *nats.Msg) error {
						if !bytes.Contains(m.Data, []byte("metadata exceeds maximum size")) {
							return fmt.Errorf("answer %.200s", m.Data)
						}
						return nil
					})
			}
			if err != nil {
				failed.Store(&err)
			}
		})
	}
	// Small ones, as many as they can.
	for range 8 {
		group.Go(func() {
			nc, err := connect(s.URL())
			if err == nil {
				defer nc.Close()
				err = flood(nc, scaled(5000), 2000, func(i int) (string, []byte) { return "$JS.API.STREAM.INFO." + [...]string{"S", "T"}[i%2], nil },
					func(int, *nats.Msg) error { return nil })
			}
			if err != nil {
				failed.Store(&err)
			}
		})
	}
	group.Wait()
	if err := failed.Load(); err != nil {
		t.Error(*err)
	}
	if peak := s.PeakRSS(); peak > 600<<20 {
		t.Errorf("the server took %d MiB", peak>>20)
	}
	t.Logf("the server took %d MiB", s.PeakRSS()>>20)
	w.end(t)
}

// TestLongestNames uses names and subjects of the greatest length that is allowed, and one more.
func TestLongestNames(t *testing.T) {
	s := start(t, t.TempDir())
	nc := open(t, s)
	name, subject := strings.Repeat("n", 255), strings.Repeat("s.", 1000)+"s"
	harness.Must(t, api(nc, "STREAM.CREATE."+name, object{"name": name, "subjects": []string{subject}}, nil))
	harness.Must(t, ask(nc, subject, []byte("far"), nil))
	harness.Must(t, api(nc, "CONSUMER.CREATE."+name+"."+name,
		object{"stream_name": name, "config": object{"durable_name": name, "ack_policy": "explicit", "filter_subject": subject}}, nil))
	list, err := pull(nc, name, name, 1, 0)
	if err != nil || len(list) != 1 || string(list[0].Data) != "far" {
		t.Fatalf("%d messages, %v", len(list), err)
	}
	if _, err := nc.Request(list[0].Reply, []byte("+ACK"), harness.Patience); err != nil {
		t.Fatal(err)
	}
	var refused *apiError
	if err := api(nc, "STREAM.CREATE."+name+"n", object{"name": name + "n"}, nil); !errors.As(err, &refused) {
		t.Errorf("a longer stream name: %v", err)
	}
	if err := api(nc, "CONSUMER.CREATE."+name+"."+name+"n", object{"stream_name": name, "config": object{"durable_name": name + "n"}},
		nil); !errors.As(err, &refused) {
		t.Errorf("a longer consumer name: %v", err)
	}
	s.Kill()
}
