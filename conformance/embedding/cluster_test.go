package embedding

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine"
	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// A trio is three embedded servers with replicated JetStream.
type trio struct {
	t       *testing.T
	ports   [3]int
	dirs    [3]string
	servers [3]*peregrine.Server
	// settings are added to the block jetstream of each server, and extra to the top of its configuration.
	settings, extra [3]string
	routes          string // to further servers, each followed by a comma

	mu  sync.Mutex // guards log
	log strings.Builder
}

func newTrio(t *testing.T) *trio {
	c := &trio{t: t}
	for i := range c.ports {
		c.ports[i], c.dirs[i] = harness.FreePort(t), t.TempDir()
	}
	t.Cleanup(func() {
		for i := range c.servers {
			c.stop(i)
		}
		if t.Failed() || testing.Verbose() {
			t.Log(c.logged())
		}
	})
	return c
}

func (c *trio) config(i int) string {
	return c.extra[i] + "\n" + fmt.Sprintf(`server_name: n%d
		listen: 127.0.0.1:-1
		jetstream { store_dir: %q, max_file_store: 256MB, max_memory_store: 64MB, %s }
		cluster { name: C, listen: 127.0.0.1:%d, routes: [%snats://127.0.0.1:%d, nats://127.0.0.1:%d, nats://127.0.0.1:%d] }`,
		i, c.dirs[i], c.settings[i], c.ports[i], c.routes, c.ports[0], c.ports[1], c.ports[2])
}

// prefixed writes the log of one server.
type prefixed struct {
	*trio
	server int
}

func (p prefixed) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for line := range strings.Lines(string(b)) {
		fmt.Fprintf(&p.log, "n%d %s", p.server, line)
	}
	return len(b), nil
}

func (c *trio) logged() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.String()
}

func (c *trio) start(servers ...int) {
	c.t.Helper()
	for _, i := range servers {
		var err error
		if c.servers[i], err = peregrine.Start(peregrine.Options{Config: c.config(i), Log: prefixed{c, i}}); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *trio) stop(servers ...int) {
	for _, i := range servers {
		if c.servers[i] != nil {
			c.servers[i].Shutdown()
			c.servers[i] = nil
		}
	}
}

// retry runs f with a client of server i until f succeeds.
func (c *trio) retry(i int, what string, f func(ctx context.Context, js jetstream.JetStream) error) {
	c.t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(c.servers[i]))
	if err != nil {
		c.t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		c.t.Fatal(err)
	}
	c.await(what, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return f(ctx, js)
	})
}

func (c *trio) await(what string, f func() error) {
	c.t.Helper()
	if err := poll.Retry(time.Minute, 20*time.Millisecond, f); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

func (c *trio) create(i int) {
	c.t.Helper()
	c.retry(i, "create", func(ctx context.Context, js jetstream.JetStream) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err
	})
}

// publish stores message seq through server i.
func (c *trio) publish(i int, seq uint64) {
	c.t.Helper()
	c.retry(i, "publish", func(ctx context.Context, js jetstream.JetStream) error {
		ack, err := js.Publish(ctx, "s", fmt.Append(nil, seq), jetstream.WithMsgID(fmt.Sprint(seq)))
		if err == nil && ack.Sequence != seq {
			c.t.Fatalf("message %d has sequence %d", seq, ack.Sequence)
		}
		return err
	})
}

// consume takes message seq from a durable consumer through server i, and acknowledges it.
func (c *trio) consume(i int, seq uint64) {
	c.t.Helper()
	c.retry(i, "consume", func(ctx context.Context, js jetstream.JetStream) error {
		consumer, err := js.CreateOrUpdateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "D", MaxAckPending: 1, AckWait: 3 * time.Second})
		if err != nil {
			return err
		}
		if consumer.CachedInfo().AckFloor.Stream == seq {
			return nil // only the answer to the acknowledgement was lost
		}
		m, err := consumer.Next(jetstream.FetchMaxWait(2 * time.Second))
		if err != nil {
			return err
		}
		if string(m.Data()) != fmt.Sprint(seq) {
			c.t.Fatalf("got message %s, want %d", m.Data(), seq)
		}
		return m.DoubleAck(ctx)
	})
}

// awaitReplicas waits until all three servers have the whole stream.
func (c *trio) awaitReplicas(i int) {
	c.t.Helper()
	c.retry(i, "current replicas", func(ctx context.Context, js jetstream.JetStream) error {
		s, err := js.Stream(ctx, "S")
		if err != nil {
			return err
		}
		info := s.CachedInfo().Cluster
		if info == nil || len(info.Replicas) != 2 || !info.Replicas[0].Current || !info.Replicas[1].Current {
			return fmt.Errorf("cluster %+v", info)
		}
		return nil
	})
}

func TestThreeServersKeepAStream(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	c.create(0)
	c.publish(1, 1)
	for i := range 3 { // one of them leads
		c.awaitReplicas(i)
		c.stop(i)
		c.publish((i+1)%3, uint64(i+2))
		c.consume((i+2)%3, uint64(i+1))
		c.start(i)
	}
	c.stop(0, 1, 2)
	c.start(0, 1, 2)
	c.publish(0, 5)
	c.consume(1, 4)
	c.consume(2, 5)
	if log := c.logged(); strings.Contains(log, "outdated") || strings.Contains(log, "lost state") {
		t.Error("a clean restart has lost state")
	}
}

func TestDirectoryFromABackupIsRefused(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	c.create(0)
	c.publish(0, 1)
	c.awaitReplicas(0)
	c.stop(2)
	backup := filepath.Join(t.TempDir(), "backup")
	if err := os.CopyFS(backup, os.DirFS(c.dirs[2])); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.publish(0, 2)
	c.awaitReplicas(0)
	c.stop(2)
	c.dirs[2] = backup
	c.start(2)
	c.await("the refusal", func() error {
		if !strings.Contains(c.logged(), "the data directory is outdated") {
			return errors.New("no such log line")
		}
		return nil
	})
	c.publish(0, 3)
	c.stop(2)
	if s, err := peregrine.Start(peregrine.Options{Config: c.config(2), Log: prefixed{c, 2}}); err == nil {
		s.Shutdown()
		t.Fatal("a restart accepts the directory")
	}
	if err := os.WriteFile(filepath.Join(backup, "jetstream", "accept-outdated"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.awaitReplicas(0)
	c.stop(1) // so the refused server must have a new replica
	c.publish(2, 4)
}

func TestDirectoriesOfMembersAndSingleServersDiffer(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	c.create(0)
	c.stop(0, 1, 2)
	refused := func(o peregrine.Options, want string) {
		t.Helper()
		s, err := peregrine.Start(o)
		if err == nil {
			s.Shutdown()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	before := fingerprint(t, c.dirs[0])
	refused(peregrine.Options{StoreDir: c.dirs[0]}, "belongs to a member of a JetStream cluster")
	if after := fingerprint(t, c.dirs[0]); after != before {
		t.Errorf("the refusal has changed the directory from\n%s\nto\n%s", before, after)
	}

	// A single server may return as long as it has found no cluster.
	c.dirs[0] = t.TempDir()
	for _, o := range []peregrine.Options{{StoreDir: c.dirs[0]}, {Config: c.config(0)}, {StoreDir: c.dirs[0]}} {
		var err error
		if c.servers[0], err = peregrine.Start(o); err != nil {
			t.Fatal(err)
		}
		if o.Config == "" {
			c.retry(0, "create and publish", func(ctx context.Context, js jetstream.JetStream) error {
				if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "OLD"}); err != nil {
					return err
				}
				_, err := js.Publish(ctx, "OLD", nil)
				return err
			})
		}
		c.stop(0)
	}

	refused(peregrine.Options{Config: strings.Replace(c.config(1), "routes: [", "}\n#", 1)}, "requires configured routes")
}
