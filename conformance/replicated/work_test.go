package replicated

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// bucket creates a bucket with three replicas, and makes its stream the client's.
func (c *client) bucket() (kv jetstream.KeyValue) {
	c.Helper()
	c.await("a bucket", func() (err error) {
		kv, err = c.js().CreateKeyValue(c.Context(), jetstream.KeyValueConfig{Bucket: c.name, Replicas: 3, Storage: c.storageType()})
		return err
	})
	c.name = "KV_" + c.name
	c.current()
	return kv
}

// TestGetAfterPut counts the gets that miss the client's own put, on each server.
// With -reference the test shows the figures of nats-server.
func TestGetAfterPut(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	name, rounds, stale := c.bucket().Bucket(), sized(300, 3000), 0
	for _, i := range cluster.All() {
		near := c.via(i)
		var kv jetstream.KeyValue
		c.await("the bucket", func() (err error) { kv, err = near.js().KeyValue(c.Context(), name); return err })
		before := stale
		for range rounds {
			c.await("a put and a get", func() error {
				for range 20 { // other writers keep the followers busy
					c.must(c.nc.Publish("$KV."+name+".other", nil))
				}
				revision, err := kv.Put(c.Context(), "key", nil)
				if err != nil {
					return err
				}
				e, err := kv.Get(c.Context(), "key")
				if errors.Is(err, jetstream.ErrKeyNotFound) || (err == nil && e.Revision() < revision) {
					stale, err = stale+1, nil
				}
				return err
			})
		}
		t.Logf("n%d: %d of %d gets are stale; n%d leads", i, stale-before, rounds, c.leader(theStream))
	}
	if stale > 0 {
		t.Errorf("%d of %d gets are stale", stale, 3*rounds)
	}
}

// TestLongSnapshotCausesNoElection copies a large stream to an empty server while clients publish. It is for a quiet
// machine, like TestFloodCausesNoElection.
func TestLongSnapshotCausesNoElection(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("it needs a quiet machine; make kill runs it")
	}
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	small := c.sibling("small")
	c.create("")
	small.create("")
	cluster.Kill(2)
	cluster.Wipe(2)
	body := strings.Repeat("x", 16<<10)
	c.publishMany(1<<30/len(body), func(int) *nats.Msg { return c.entry("a", body) })
	elections := func() int {
		return cluster.Servers[0].Log.Count("new .* leader") + cluster.Servers[1].Log.Count("new .* leader")
	}
	before, begun := elections(), time.Now()
	cluster.Start(2)
	c.await("the end of the snapshot", func() error {
		c.fill(1, "a")
		small.fill(1, "a")
		return c.differs("1", cluster.Servers[2].Log.Count(c.name+"' has caught up"))
	})
	c.current()
	t.Logf("1 GiB in %v", time.Since(begun))
	c.equal(fmt.Sprint(before), elections())
}

// TestUsersWork does the work of users on servers with small disks, and looks at disks and memory afterwards.
func TestUsersWork(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.JetStream = fmt.Sprintf("max_file_store: %dMB, max_memory_store: 16MB", sized(32, 256))
	cluster := harness.StartCluster(t, o)
	for _, work := range []behaviour{
		{"a bucket with many keys and watchers", manyKeys}, {"a large object", largeObject}, {"a full stream", fullStream},
		{"idle pulls and skipped messages", idlePulls}, {"churn", churn},
	} {
		t.Run(work.name, func(t *testing.T) {
			c := connect(t, cluster, 0)
			work.run(c)
			t.Logf("n%d leads; %s", c.leader(theStream), footprint(cluster))
			c.api("STREAM.DELETE.§", "")
		})
	}
	c := connect(t, cluster)
	c.await("free disks", func() error {
		for _, i := range cluster.All() {
			if size := diskUse(cluster.Dir(i)); size > 24<<20 {
				return errors.New(footprint(cluster))
			}
		}
		return nil
	})
	t.Log("at the end:", footprint(cluster))
	for _, s := range cluster.Servers {
		if n := s.Log.Count(`\[ERR\] JetStream`); n > 0 || (s.PeakRSS() > int64(sized(400, 1024))<<20 && !harness.IsRaceBuild(t, o.Seat)) {
			first, _ := s.Log.Await(`\[ERR\] JetStream.*`, 0)
			t.Errorf("%d errors in the log, such as %q; %s", n, first, footprint(cluster))
		}
	}
}

func diskUse(dir string) (size int64) {
	for _, n := range files(dir) {
		size += n
	}
	return size
}

func footprint(cluster *harness.Cluster) (text string) {
	for i, s := range cluster.Servers {
		text += fmt.Sprintf("n%d has %d MiB of files, and %d MiB of memory (peak %d); ", i, diskUse(cluster.Dir(i))>>20, s.RSS()>>20,
			s.PeakRSS()>>20)
	}
	return text
}

func manyKeys(c *client) {
	kv, keys := c.bucket(), sized(5000, 1_000_000)
	write := func(n int) {
		c.equal(fmt.Sprint(map[int]int{0: n}), c.publishMany(n, func(i int) *nats.Msg {
			return c.message(fmt.Sprintf("$KV.%s.%d.%d", kv.Bucket(), i%100, i), "value")
		}))
	}
	write(keys)
	var watchers []jetstream.KeyWatcher
	for i := range sized(10, 100) {
		c.await("a watcher", func() error {
			w, err := kv.Watch(c.Context(), fmt.Sprint(i, ".*"))
			if err == nil {
				watchers = append(watchers, w)
			}
			return err
		})
	}
	see := func(w jetstream.KeyWatcher, n int) {
		for seen := map[string]bool{}; len(seen) < n; {
			select {
			case e := <-w.Updates():
				if e != nil {
					seen[e.Key()] = true
				}
			case <-time.After(*patience):
				c.Fatalf("a watcher has seen %d of %d keys", len(seen), n)
			}
		}
	}
	for _, w := range watchers {
		see(w, keys/100)
	}
	c.move(theStream)
	write(1000)
	for _, w := range watchers {
		see(w, 10)
		c.must(w.Stop())
	}
	c.onEach(func() { c.equal(fmt.Sprint(keys), c.info().State.Msgs) })
}

func largeObject(c *client) {
	size := int64(sized(8, 200)) << 20
	content := func() io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }
	sum := func(r io.Reader) ([]byte, error) {
		h := sha256.New()
		_, err := io.Copy(h, r)
		return h.Sum(nil), err
	}
	want, _ := sum(content())
	var objects jetstream.ObjectStore
	js, err := jetstream.New(c.nc, jetstream.WithDefaultTimeout(*patience/4))
	c.must(err)
	c.await("an object", func() (err error) {
		if objects, err = js.CreateObjectStore(c.Context(), jetstream.ObjectStoreConfig{Bucket: c.name, Replicas: 3}); err == nil {
			_, err = objects.Put(c.Context(), jetstream.ObjectMeta{Name: "large"}, content())
		}
		return err
	})
	c.name = "OBJ_" + c.name
	c.move(theStream)
	c.await("the object", func() error {
		object, err := objects.Get(c.Context(), "large")
		if err != nil {
			return err
		}
		defer object.Close()
		got, err := sum(object)
		c.equal("true", err != nil || bytes.Equal(got, want))
		return err
	})
}

// fullStream passes three times the servers' limit through a stream that has half of it.
func fullStream(c *client) {
	limit, body := sized(32, 256)<<20, strings.Repeat("x", 8<<10)
	c.await("room for the stream", func() error { // servers report the end of earlier streams a little later
		a, err := c.request(c.stream("CREATE", fmt.Sprint(`"max_bytes":`, limit/2)))
		return errors.Join(err, c.differs("0", a.Error.Code))
	})
	n := 3 * limit / len(body)
	c.equal(fmt.Sprint(map[int]int{0: n}), c.publishMany(n, func(int) *nats.Msg { return c.entry("a", body) }))
	want := c.info().State
	c.onEach(func() { c.equal(fmt.Sprint(want), c.info().State) })
	c.await("disks within max_file_store, and 30 % and 16 MiB for the log", func() error {
		for _, i := range c.cluster.All() {
			if diskUse(c.cluster.Dir(i)) > int64(limit)*13/10+16<<20 {
				return errors.New(footprint(c.cluster))
			}
		}
		return nil
	})
}

// idlePulls checks that a consumer without deliveries has no growing files.
func idlePulls(c *client) {
	c.create(`"max_msgs":10`)
	c.durable("C", `"filter_subject":"§.never"`)
	for range sized(2, 100) {
		c.publishMany(500, func(int) *nats.Msg { return c.entry("a", "") })
		for range 50 {
			c.dry("C")
		}
	}
	c.await("small streams", func() error {
		for _, i := range c.cluster.All() {
			if size := diskUse(c.cluster.Dir(i)); size > 24<<20 {
				return fmt.Errorf("n%d has %d bytes", i, size)
			}
		}
		return nil
	})
}

// churn creates and deletes consumers of a work queue, which each take one job.
func churn(c *client) {
	c.create(`"retention":"workqueue"`)
	n := sized(30, 1000)
	for i := range n {
		name := fmt.Sprint("C", i)
		c.fill(1, name)
		c.durable(name, `"filter_subject":"§.`+name+`"`)
		c.take(name, 1)
		c.api("CONSUMER.DELETE.§."+name, "")
	}
	c.agree(extent{messages: 0, first: n + 1, last: n})
	c.hasConsumers(0)
}
