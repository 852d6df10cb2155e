package backups

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/commands/backups"
)

// No interval ends in this test. If the members stop together, a publisher works until its connection ends.
func TestStopOfAClusterLeavesNoMessageBehind(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"together", "in turn", "lame duck"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			repository := t.TempDir()
			c := startTagged(t, fmt.Sprintf(`peregrine { backup { to: %q, every: "1000h" } }
				system_account: SYS, no_auth_user: a
				accounts { A { jetstream: on, users: [{user: a}] }, SYS { users: [{user: s, password: s}] } }`,
				repository), nil)
			js := connect(t, c.URL(c.All()...))
			acknowledged := map[string]uint64{}
			for i := range c.Size {
				single := fmt.Sprint("ONE", i)
				replicated := fmt.Sprint("THREE", i)
				createOn(t, js, fmt.Sprint("t", i), jetstream.StreamConfig{Name: single})
				harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: replicated, Replicas: 3}))
				for _, name := range []string{single, replicated} {
					publish(t, js, name, 1, 5)
					acknowledged[name] = 5
				}
			}
			js.Conn().Close()
			switch how {
			case "together":
				busy := harness.Value(jetstream.New(harness.Value(nats.Connect(c.URL(0), nats.NoReconnect()))))
				var publisher sync.WaitGroup
				publisher.Go(func() {
					for !busy.Conn().IsClosed() {
						if ack, err := busy.Publish(t.Context(), "THREE0", nil); err == nil {
							acknowledged["THREE0"] = ack.Sequence
						}
					}
				})
				c.Stop(c.All()...)
				publisher.Wait()
			case "in turn":
				c.StopInTurn()
			default:
				for _, s := range c.Servers {
					s.Signal(syscall.SIGUSR2)
					s.Exit()
				}
			}
			var r restoreResult
			if status := command(t, &r, "restore", repository, "--into", t.TempDir()); status != 0 || len(r.Streams) != len(acknowledged) {
				t.Fatalf("the restore ends with %d: %+v", status, r)
			}
			for _, s := range r.Streams {
				if s.Messages < acknowledged[s.Stream] {
					t.Errorf("%s has %d of %d messages", s.Stream, s.Messages, acknowledged[s.Stream])
				}
			}
			for _, s := range c.Servers {
				if status := s.Exit(); status != 0 {
					t.Errorf("a member exits with %d:\n%s", status, s.Log.Tail(10))
				}
			}
		})
	}
}

// load publishes through several servers, and remembers the highest acknowledged sequence of each stream.
type load struct {
	mu           sync.Mutex // guards the maps
	acknowledged map[string]uint64
	served       map[string]bool // by server and stream
	publishers   sync.WaitGroup
	conns        []*nats.Conn
}

// startLoad returns when each stream has acknowledged a message through each server.
func startLoad(t *testing.T, streams []string, servers ...*harness.Server) *load {
	l := &load{acknowledged: map[string]uint64{}, served: map[string]bool{}}
	t.Cleanup(l.end)
	for _, s := range servers {
		nc := harness.Value(nats.Connect(s.URL(), nats.NoReconnect()))
		l.conns = append(l.conns, nc)
		inbox := nats.NewInbox()
		harness.Value(nc.Subscribe(inbox, func(m *nats.Msg) {
			var ack jetstream.PubAck
			if json.Unmarshal(m.Data, &ack) == nil && ack.Sequence > 0 {
				l.mu.Lock()
				defer l.mu.Unlock()
				l.acknowledged[ack.Stream] = max(l.acknowledged[ack.Stream], ack.Sequence)
				l.served[s.Addr+ack.Stream] = true
			}
		}))
		l.publishers.Go(func() {
			pace := time.NewTicker(2 * time.Millisecond)
			defer pace.Stop()
			for ; !nc.IsClosed(); <-pace.C {
				for _, stream := range streams {
					_ = nc.PublishRequest(stream, inbox, nil) // the connection may end
				}
			}
		})
	}
	harness.Poll(t, "acknowledgements", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.served) == len(servers)*len(streams)
	})
	return l
}

func (l *load) end() {
	for _, nc := range l.conns {
		nc.Close()
	}
	l.publishers.Wait()
}

// missing restores the repository, and describes the acknowledged messages that it lacks.
func (l *load) missing(t *testing.T, repository string) (text string) {
	l.end()
	var r restoreResult
	// The origin of a source may outlast its target, and a restore would then go back to before the target's end.
	if status := command(t, &r, "restore", repository, "--into", t.TempDir(), "--no-rollback", "--accept-loss"); status != 0 {
		t.Fatalf("the restore ends with %d: %+v", status, r)
	}
	saved := map[string]uint64{}
	for _, s := range r.Streams {
		saved[s.Stream] = s.Messages
	}
	saved["JOBS"] += saved["SUM"] // a job is in one of them
	l.mu.Lock()
	defer l.mu.Unlock()
	for stream, last := range l.acknowledged {
		if saved[stream] < last {
			text += fmt.Sprintf("%s has %d of %d messages. ", stream, saved[stream], last)
		}
	}
	return text
}

const withLinks = `peregrine { backup { to: %q, every: "1000h" } }
	leafnodes { listen: "127.0.0.1:-1" }`

func startLeafOf(t *testing.T, hub *harness.Server) *harness.Server {
	address := hub.Await(`Listening for leafnode connections on (\S+)`)[1]
	config := fmt.Sprintf(`leafnodes { remotes: [{url: "nats://%s"}] }`, address)
	return harness.Start(t, harness.Peregrine, "-c", harness.File(t, "leaf", config))
}

// Publishes arrive over routes and a leaf link, and a source copies, while one member stops after the other.
func TestMembersThatStopUnderLoadLeaveNoMessageBehind(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGUSR2} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			repository := t.TempDir()
			c := startTagged(t, fmt.Sprintf(withLinks, repository), nil)
			js := connect(t, c.URL(2))
			createOn(t, js, "t0", jetstream.StreamConfig{Name: "ONE"})
			createOn(t, js, "t1", jetstream.StreamConfig{Name: "MEMORY", Storage: jetstream.MemoryStorage})
			createOn(t, js, "t2", jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.WorkQueuePolicy})
			createOn(t, js, "t0", jetstream.StreamConfig{Name: "SUM", Sources: []*jetstream.StreamSource{{Name: "JOBS"}}})
			harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "THREE", Replicas: 3}))
			js.Conn().Close()
			l := startLoad(t, []string{"ONE", "MEMORY", "JOBS", "THREE"}, c.Servers[2], startLeafOf(t, c.Servers[2]))
			for i, s := range c.Servers {
				if i < 2 {
					s.Signal(signal)
				} else {
					s.Signal(syscall.SIGTERM) // in lame duck mode, it would wait for its clients
				}
				if status := s.Exit(); status != 0 {
					t.Errorf("n%d exits with %d:\n%s", i, status, s.Log.Tail(10))
				}
			}
			if text := l.missing(t, repository); text != "" {
				t.Error(text)
			}
		})
	}
}

func TestServerThatStopsUnderLoadLeavesNoMessageBehind(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	s := harness.Start(t, harness.Peregrine, "-js", "-c", harness.File(t, "s", fmt.Sprintf(withLinks, repository)))
	harness.Value(connect(t, s.URL()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "ONE"}))
	l := startLoad(t, []string{"ONE"}, s, startLeafOf(t, s))
	status := s.Stop()
	if text := l.missing(t, repository); text != "" || status != 0 {
		t.Errorf("%sThe server exits with %d", text, status)
	}
}

func TestStopWithoutAQuorumReportsUnsavedMessages(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	c := startTagged(t, fmt.Sprintf(withLinks, repository), nil)
	js := connect(t, c.URL(c.All()...))
	stream := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3}))
	var leader int
	harness.Value(fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "n%d", &leader))
	survivor := c.Servers[c.All(leader)[0]]
	l := startLoad(t, []string{"S"}, survivor)
	harness.Poll(t, "a message on the follower", func() bool { return harness.Page(t, survivor, "/jsz")["messages"].(float64) > 0 })
	c.Kill(c.All(c.All(leader)[0])...)
	l.end()
	var listing backups.Listing
	command(t, &listing, "list", repository)
	harness.Poll(t, "the end of the leadership", func() bool { return !strings.Contains(page(survivor, "/jsz?streams=1"), `"leader"`) })
	held := uint64(harness.Page(t, survivor, "/jsz")["messages"].(float64))
	complete := len(listing.Streams) == 1 && listing.Streams[0].Messages >= held
	if status := survivor.Stop(); (status == 0) != complete {
		t.Errorf("the member exits with %d; it has %d messages, and the backup %+v", status, held, listing.Streams)
	}
}

func TestStopWithoutARepositoryFails(t *testing.T) {
	t.Parallel()
	obstacle := filepath.Join(t.TempDir(), "file")
	harness.Value(0, os.WriteFile(obstacle, nil, 0o600))
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", filepath.Join(obstacle, "backup")))
	harness.Value(s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	if status := s.Stop(); status != 1 {
		t.Errorf("the server exits with %d", status)
	}
	s.Await("The last backup before the shutdown has failed")
}
