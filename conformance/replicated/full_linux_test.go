package replicated

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
)

const (
	volumeBytes = 40 << 20 // the reserve of such a disk is 4 MiB
	noResources = 10023
)

var bulk = strings.Repeat("x", 100_000)

// onVolumes starts servers, of which the first few have small volumes. One server has no cluster.
func onVolumes(t *testing.T, size, small int, limits string) (*harness.Cluster, []*harness.Volume) {
	if *reference {
		t.Skip("nats-server does not recover from a full disk")
	}
	o := options(size)
	o.JetStream = limits
	cluster := harness.NewCluster(t, o)
	var volumes []*harness.Volume
	for i := range small {
		volumes = append(volumes, harness.NewVolume(t, cluster.Dir(i), volumeBytes))
	}
	cluster.Command = func(i int) (command []string) {
		if i < small {
			command = volumes[i].Enter()
		}
		return append(command, harness.Binary(t, harness.Peregrine))
	}
	if size == 1 {
		cluster.Edit = func(_ int, config string) string {
			return regexp.MustCompile(`cluster \{[^}]*\}`).ReplaceAllString(config, "")
		}
	}
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	return cluster, volumes
}

// offer publishes a large message, and reports whether the stream has had room for it.
func (c *client) offer() bool {
	c.Helper()
	a, err := c.request(c.entry("a", bulk))
	c.must(err)
	if a.Error.Code != 0 && a.Error.Code != noResources {
		c.Fatal(a.Error)
	}
	return a.Error.Code == 0
}

// awaitRoom publishes n large messages, and waits while they are refused.
func (c *client) awaitRoom(n int) {
	c.Helper()
	for range n {
		c.await("room for a message", func() error {
			if !c.offer() {
				return errors.New("it is refused")
			}
			return nil
		})
	}
}

// TestFullDisks fills some disks, by the servers' own messages or by another program. All kinds of removals work, and
// they alone bring the servers back.
func TestFullDisks(t *testing.T) {
	t.Parallel()
	sample := []string{"1_of_3/foreign=false/restart=false", "2_of_3/foreign=false/restart=true", "3_of_3/foreign=true/restart=true"}
	for _, size := range [][2]int{{1, 1}, {3, 1}, {3, 2}, {3, 3}} {
		for _, foreign := range []bool{false, true} {
			for _, restart := range []bool{false, true} {
				name := fmt.Sprintf("%d_of_%d/foreign=%t/restart=%t", size[1], size[0], foreign, restart)
				if os.Getenv("SOAK") != "" || slices.Contains(sample, name) {
					t.Run(name, func(t *testing.T) {
						t.Parallel()
						fullDisks(t, size[0], size[1], foreign, restart)
					})
				}
			}
		}
	}
}

func fullDisks(t *testing.T, size, small int, foreign, restart bool) {
	cluster, volumes := onVolumes(t, size, small, "max_file_store: 4GB")
	full, replicas := cluster.All()[:small], fmt.Sprintf(`"num_replicas":%d`, size)
	c := connect(t, cluster)
	work, gone, aged := c.sibling("work"), c.sibling("gone"), c.sibling("aged")
	c.create(replicas)
	work.create(replicas + `,"retention":"workqueue"`)
	gone.create(replicas)
	aged.create(replicas)
	for _, s := range []*client{work, gone, aged} {
		s.durable("C", `"ack_wait":5000000000`) // a route that is still being set up may lose a delivery
		s.fill(4, "a")
	}
	c.awaitRoom(120)
	if size > 1 {
		c.lead(theStream, 0)
	}
	for _, v := range volumes {
		if foreign {
			v.Fill()
		}
	}
	for i, server := range cluster.Servers[:small] {
		c.await(fmt.Sprint("a full disk of server ", i), func() error {
			for range 10 {
				c.offer()
			}
			return c.differs("true", server.Log.Count(`Disk is (almost )?full`) > 0)
		})
	}
	if 2*small < size {
		c.awaitRoom(100)
		// The server gets some room back when it trims its log, and may lead until that room is used up.
		c.await("a leader with room", func() error {
			c.offer()
			return c.differs("true", c.leader(theStream) != 0)
		})
	} else {
		c.await("a refusal", func() error { return c.differs("false", c.offer()) })
	}
	for _, v := range volumes {
		var space syscall.Statfs_t
		c.must(syscall.Statfs(v.Path, &space))
		if free := int64(space.Bavail) * int64(space.Bsize); !foreign && free < 1<<20 {
			t.Errorf("a server has used its reserve: %d bytes are free", free)
		}
	}
	if restart {
		cluster.Kill(full[0])
		cluster.Stop(full[1:]...)
		for _, v := range volumes {
			if foreign {
				v.Fill()
			}
		}
		cluster.Start(full...)
		c = c.via(cluster.All()...)
		work.nc, gone.nc, aged.nc = c.nc, c.nc, c.nc
	}

	for taken := map[uint64]bool{}; len(taken) < 4; {
		taken[work.take("C", 1)[0]] = true
	}
	work.holds(extent{messages: 0, first: 5, last: 4})
	gone.deletes("STREAM.MSG.DELETE.§", `{"seq":2}`)
	gone.deletes("CONSUMER.DELETE.§.C", "")
	gone.deletes("STREAM.DELETE.§", "")
	aged.update(replicas + `,"max_age":100000000,"duplicate_window":100000000`)
	aged.holds(extent{messages: 0, first: 5, last: 4})
	c.api("STREAM.PURGE.§", "")
	cluster.AwaitHealth(cluster.All()...)
	c.awaitRoom(5)
	for i, v := range volumes {
		c.await(fmt.Sprint("the space of the purged messages on server ", i), func() error {
			total := int64(0)
			for name, bytes := range files(v.Path + "/jetstream/") {
				if strings.Contains(name, "quarantine") {
					t.Fatalf("%s is there", name)
				}
				if strings.Contains(name, "/streams/") {
					total += bytes
				}
			}
			return c.differs("true", total > 0 && total < 3<<20)
		})
	}
}

// The other program takes all that the server releases, again and again.
func TestStartsOnADiskThatStaysFull(t *testing.T) {
	t.Parallel()
	cluster, volumes := onVolumes(t, 1, 1, "")
	c := connect(t, cluster)
	c.create(`"num_replicas":1`)
	c.awaitRoom(50)
	for range 8 { // so often that the spare file is gone
		cluster.Kill(0)
		volumes[0].Fill()
		cluster.Start(0)
	}
	c = c.via(0)
	c.holds(extent{messages: 50, first: 1, last: 50})
	c.await("a refusal", func() error { return c.differs("false", c.offer()) })

	// The start has derived the limit for streams from a disk without free space.
	volumes[0].Release()
	c.awaitRoom(50)
	cluster.AwaitHealth(0)
}

// A leader at its max_file_store hands over, and a follower stops soon after its own.
func TestServerWithASmallLimit(t *testing.T) {
	t.Parallel()
	if *reference {
		t.Skip("nats-server resets such a replica")
	}
	cluster := harness.NewCluster(t, options(3))
	cluster.Edit = func(i int, config string) string {
		if i > 0 {
			return config
		}
		return strings.Replace(config, "max_file_store: 4GB", "max_file_store: 1MB", 1)
	}
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	c := connect(t, cluster)
	c.create("")
	c.lead(theStream, 0)
	c.awaitRoom(60)
	c.await("a follower that lags", func() error {
		c.offer()
		return c.differs("true", cluster.Servers[0].Log.Count(`lags until its disk has room`) > 0)
	})
	c.api("STREAM.PURGE.§", "")
	cluster.AwaitHealth(cluster.All()...)
}

func TestLimitThatDoesNotFitTheDisk(t *testing.T) {
	t.Parallel()
	for limit, warnings := range map[string]int{"max_file_store: 40MB": 1, "max_file_store: 18MB": 0, "": 0} {
		cluster, _ := onVolumes(t, 1, 1, limit)
		if got := cluster.Servers[0].Log.Count(`max_file_store of .* does not fit the disk`); got != warnings {
			t.Errorf("%q causes %d warnings", limit, got)
		}
	}
}
