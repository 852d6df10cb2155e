package durability

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// counts is what clients may leave behind in a server.
type counts struct {
	Connections   int    `json:"connections"`
	Subscriptions uint32 `json:"subscriptions"`
	Streams       int    `json:"streams"`
	Consumers     int    `json:"consumers"`
	Messages      uint64 `json:"messages"`
	Bytes         uint64 `json:"bytes"`
	Memory        uint64 `json:"memory"`
	Storage       uint64 `json:"storage"`

	Files int `json:"-"` // open ones and sockets, without the log's, which are used again
}

func count(t *testing.T, s *harness.Server) (c counts) {
	t.Helper()
	for _, page := range []string{"/varz", "/jsz"} {
		r, err := http.Get("http://" + s.Monitor + page)
		harness.Must(t, err)
		text, err := io.ReadAll(r.Body)
		r.Body.Close()
		harness.Must(t, err)
		harness.Must(t, json.Unmarshal(text, &c))
	}
	http.DefaultClient.CloseIdleConnections()
	links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.PID()))
	harness.Must(t, err)
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil && !strings.Contains(to, "/jetstream/log/") {
			c.Files++
		}
	}
	return c
}

// returnTo waits until a server holds nothing more than before.
func returnTo(t *testing.T, s *harness.Server, before counts) {
	t.Helper()
	var now counts
	returned := poll.Within(harness.Patience, 0, func() bool {
		now = count(t, s)
		return now.Files <= before.Files && now.same(before)
	})
	if !returned {
		t.Fatalf("left behind: %+v, before %+v", now, before)
	}
}

// same compares all but files: an idle connection of the test may have been counted before.
func (c counts) same(before counts) bool {
	c.Files = before.Files
	return c == before
}

// leaking runs f between two counts.
func leaking(t *testing.T, f func(t *testing.T, s *harness.Server)) {
	s := start(t, t.TempDir())
	nc := open(t, s) // the first stream makes files that stay
	harness.Must(t, api(nc, "STREAM.CREATE.FIRST", object{"name": "FIRST", "subjects": []string{"first"}}, nil))
	harness.Must(t, ask(nc, "first", nil, nil))
	harness.Must(t, api(nc, "STREAM.DELETE.FIRST", nil, nil))
	nc.Close()
	harness.Poll(t, "the first client has gone", func() bool { c := count(t, s); return c.Connections == 0 && c.Storage == 0 })
	before := count(t, s)
	f(t, s)
	returnTo(t, s, before)
}

func fill(t *testing.T, nc *nats.Conn, n int, config object) {
	t.Helper()
	config["name"], config["subjects"] = "S", []string{"s.*"}
	harness.Must(t, api(nc, "STREAM.CREATE.S", config, nil))
	payload := []byte(strings.Repeat("x", 1000))
	harness.Must(t, flood(nc, n, 500, func(i int) (string, []byte) { return fmt.Sprintf("s.%d", i%10), payload }, noError))
}

// TestNeverAcknowledges has consumers whose clients take messages and acknowledge none: they
// get max_ack_pending of them, again and again up to max_deliver, and cost nothing in the end.
func TestNeverAcknowledges(t *testing.T) {
	leaking(t, func(t *testing.T, s *harness.Server) {
		nc := open(t, s)
		fill(t, nc, 2000, object{"retention": "workqueue"})
		harness.Must(t, api(nc, "CONSUMER.CREATE.S.C", object{"stream_name": "S", "config": object{
			"durable_name": "C", "ack_policy": "explicit", "ack_wait": 50 * time.Millisecond, "max_deliver": 3, "max_ack_pending": 100,
		}}, nil))
		came := map[uint64]int{}
		for total := 0; total < 6000; {
			list, err := pull(nc, "S", "C", 100, time.Second)
			harness.Must(t, err)
			for _, m := range list {
				if came[m.seq]++; came[m.seq] > 3 || int(m.deliveries) != came[m.seq] {
					t.Fatalf("message %d came %d times and says %d", m.seq, came[m.seq], m.deliveries)
				}
			}
			total += len(list)
			var info consumerInfo
			harness.Must(t, api(nc, "CONSUMER.INFO.S.C", nil, &info))
			if info.AckPending > 100 {
				t.Fatalf("%d messages are pending", info.AckPending)
			}
		}
		harness.Must(t, api(nc, "STREAM.DELETE.S", nil, nil))
		nc.Close()
	})
}

// TestGoneInMidBatch has clients that disconnect while they get large batches, and while they
// wait: their requests end, and what they did not acknowledge comes to others.
func TestGoneInMidBatch(t *testing.T) {
	leaking(t, func(t *testing.T, s *harness.Server) {
		nc := open(t, s)
		fill(t, nc, 3000, object{"retention": "workqueue"})
		harness.Must(t, api(nc, "CONSUMER.CREATE.S.C", object{"stream_name": "S", "config": object{
			"durable_name": "C", "ack_policy": "explicit", "ack_wait": 300 * time.Millisecond, "max_ack_pending": -1,
		}}, nil))
		var group sync.WaitGroup
		for range 20 {
			group.Go(func() {
				gone, err := connect(s.URL())
				if err != nil {
					t.Error(err)
					return
				}
				defer gone.Close()
				sub, err := gone.SubscribeSync(nats.NewInbox())
				if err == nil {
					err = gone.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", sub.Subject, []byte(`{"batch":100000,"expires":3600000000000}`))
				}
				if err == nil {
					_, err = sub.NextMsg(harness.Patience)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		group.Wait()
		got := map[uint64]bool{}
		for len(got) < 3000 {
			list, err := pull(nc, "S", "C", 500, time.Second)
			harness.Must(t, err)
			for _, m := range list {
				if _, err := nc.Request(m.Reply, []byte("+ACK"), harness.Patience); err != nil {
					t.Fatal(err)
				}
				got[m.seq] = true
			}
		}
		harness.Poll(t, "nothing waits or is pending", func() bool {
			var info consumerInfo
			harness.Must(t, api(nc, "CONSUMER.INFO.S.C", nil, &info))
			return info.AckPending == 0 && info.Pending == 0 && info.Waiting == 0
		})
		harness.Must(t, api(nc, "STREAM.DELETE.S", nil, nil))
		nc.Close()
	})
}

// TestDeletedWhileRead deletes a stream that is being read and written in every way. Readers are
// told or hear nothing more, and nothing of the stream is left.
func TestDeletedWhileRead(t *testing.T) {
	leaking(t, func(t *testing.T, s *harness.Server) {
		nc := open(t, s)
		for round := range 5 {
			fill(t, nc, 2000, object{"allow_direct": true})
			stop := make(chan struct{})
			var group sync.WaitGroup
			client := func(work func(nc *nats.Conn) error) {
				begun := make(chan struct{})
				group.Go(func() {
					nc, err := connect(s.URL())
					if err != nil {
						t.Error(err)
						close(begun)
						return
					}
					defer nc.Close()
					for first := true; ; first = false {
						_ = work(nc) // an error is what it gets when the stream is gone
						if first {
							close(begun)
						}
						select {
						case <-stop:
							return
						default:
						}
					}
				})
				<-begun
			}
			for k := range 3 {
				name := fmt.Sprintf("C%d", k)
				harness.Must(t, api(nc, "CONSUMER.CREATE.S."+name,
					object{"stream_name": "S", "config": object{"durable_name": name, "ack_policy": "explicit"}}, nil))
				client(func(nc *nats.Conn) error { _, err := pull(nc, "S", name, 100, 50*time.Millisecond); return err })
			}
			client(func(nc *nats.Conn) error { return each(nc, "S", 1, 1000, func(uint64, *nats.Msg) error { return nil }) })
			client(func(nc *nats.Conn) error {
				return api(nc, "STREAM.MSG.GET.S", object{"seq": 5}, nil)
			})
			client(func(nc *nats.Conn) error { return ask(nc, "s.1", []byte("x"), nil) })
			client(func(nc *nats.Conn) error { // a push consumer that ends with its client
				sub, err := nc.SubscribeSync(nats.NewInbox())
				if err != nil {
					return err
				}
				defer func() { _ = sub.Unsubscribe() }()
				if err := api(nc, "CONSUMER.CREATE.S", object{"stream_name": "S", "config": object{
					"deliver_subject": sub.Subject, "ack_policy": "none", "inactive_threshold": 100 * time.Millisecond,
				}}, nil); err != nil {
					return err
				}
				_, err = sub.NextMsg(time.Second)
				return err
			})
			harness.Must(t, api(nc, "STREAM.DELETE.S", nil, nil))
			close(stop)
			group.Wait()
			if err := api(nc, "STREAM.INFO.S", nil, nil); !refusedFor(err, 10059) {
				t.Fatalf("round %d: the stream is there: %v", round, err)
			}
		}
		nc.Close()
	})
}

// heap is the memory that a server's objects take after a garbage collection.
func heap(t *testing.T, s *harness.Server) (bytes int) {
	t.Helper()
	port := s.Await(`profiling port: (\d+)$`)[1]
	r, err := http.Get("http://127.0.0.1:" + port + "/debug/pprof/heap?gc=1&debug=1")
	harness.Must(t, err)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	harness.Must(t, err)
	_, after, _ := strings.Cut(string(text), "# HeapAlloc = ")
	if _, err := fmt.Sscan(after, &bytes); err != nil {
		t.Fatalf("no heap size: %v", err)
	}
	return bytes
}

// TestCyclesTakeNoMemory makes, uses and deletes streams and consumers again and again. What a
// deleted one leaves in memory would add up, most clearly with SOAK=1.
func TestCyclesTakeNoMemory(t *testing.T) {
	s := start(t, t.TempDir(), "--profile", "-1")
	nc := open(t, s)
	const assets, warm = 50, 2
	cycles := scaled(4)
	cycle := func() {
		for _, request := range []func(i int) (string, string){
			func(i int) (string, string) {
				return fmt.Sprintf("$JS.API.STREAM.CREATE.S%d", i),
					fmt.Sprintf(`{"name":"S%d","subjects":["s.%d.*"],"retention":%q}`, i, i, [...]string{"limits", "interest", "workqueue"}[i%3])
			},
			func(i int) (string, string) {
				return fmt.Sprintf("$JS.API.CONSUMER.CREATE.S%d.C", i),
					fmt.Sprintf(`{"stream_name":"S%d","config":{"durable_name":"C","ack_policy":"explicit","filter_subject":"s.%d.x"}}`, i, i)
			},
			func(i int) (string, string) {
				return fmt.Sprintf("$JS.API.STREAM.CREATE.M%d", i), fmt.Sprintf(`{"name":"M%d","mirror":{"name":"S%d"}}`, i, 3*(i/3))
			},
			func(i int) (string, string) { return fmt.Sprintf("s.%d.x", i), "hello" },
			func(i int) (string, string) {
				return fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.S%d.C", i), `{"batch":1,"no_wait":true}`
			},
			func(i int) (string, string) { return fmt.Sprintf("$JS.API.STREAM.DELETE.M%d", i), "" },
			func(i int) (string, string) { return fmt.Sprintf("$JS.API.STREAM.DELETE.S%d", i), "" },
		} {
			harness.Must(t, flood(nc, assets, assets, func(i int) (string, []byte) {
				subject, body := request(i)
				return subject, []byte(body)
			}, noError))
		}
	}
	for range warm {
		cycle()
	}
	before := heap(t, s)
	for range cycles {
		cycle()
	}
	more := 0
	harness.Poll(t, "deleted streams take no memory", func() bool { // the last ones may still be being deleted
		more = heap(t, s) - before
		return more < 2<<20+256*2*cycles*assets
	})
	t.Logf("%d KiB before, %d more after %d streams and consumers", before>>10, more>>10, 2*cycles*assets)
}
