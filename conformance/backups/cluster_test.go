package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The site is lost before the last upload of the origin's server has arrived. MB is created after that upload.
func TestRestoredMirrorsFollowTheirOrigin(t *testing.T) {
	t.Parallel()
	repository, ctx := t.TempDir(), t.Context()
	c := startTagged(t, fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository), nil)
	js := connect(t, c.URL(c.All()...))
	create := func(name, tag string, mirror *jetstream.StreamSource) {
		harness.Poll(t, name, func() bool {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Mirror: mirror, Placement: &jetstream.Placement{Tags: []string{tag}}})
			return err == nil
		})
	}
	for _, name := range []string{"A", "B"} {
		create(name, "t0", nil)
		publish(t, js, name, 1, 1)
	}
	awaitListed(t, "A=1 B=1", repository)
	arrived := filesOf(repository, "points/index-*")
	create("MA", "t1", &jetstream.StreamSource{Name: "A"})
	awaitListed(t, "A=1 B=1 MA=1", repository)
	publish(t, js, "A", 2, 2)
	publish(t, js, "B", 2, 2)
	create("MB", "t1", &jetstream.StreamSource{Name: "B"})
	awaitListed(t, "A=2 B=2 MA=2 MB=2", repository)
	c.Kill(c.All()...)
	writer := strings.Split(filepath.Base(arrived[0]), "-")[1]
	for _, name := range filesOf(repository, "points/index-"+writer+"-*")[len(arrived):] {
		must(0, os.Remove(name))
	}

	dir := t.TempDir()
	run(t, "restore", repository, "--into", dir)
	js = connect(t, harness.Start(t, harness.Peregrine, "-js", "-sd", dir).URL())
	for _, name := range []string{"A", "B"} {
		ack := must(js.Publish(ctx, name, []byte("new")))
		harness.Poll(t, "the new message in the mirror of "+name, func() bool {
			m, err := must(js.Stream(ctx, "M"+name)).GetMsg(ctx, ack.Sequence)
			return err == nil && string(m.Data) == "new"
		})
	}
}

func TestRestoredStreamsSpreadOverTheCluster(t *testing.T) {
	t.Parallel()
	repository, ctx := t.TempDir(), t.Context()
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", repository))
	names := []string{"A", "B", "C"}
	for _, name := range names {
		must(s.js.CreateStream(ctx, jetstream.StreamConfig{Name: name}))
		for range 8 {
			must(s.js.Publish(ctx, name, make([]byte, 1_000_000)))
		}
	}
	must(s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "TAGGED", Placement: &jetstream.Placement{Tags: []string{"t2"}}}))
	awaitListed(t, "A=8 B=8 C=8 TAGGED=0", repository)
	s.Stop()

	c := startTagged(t, "", func(dir string) {
		var r restoreResult
		command(t, &r, "restore", repository, "--into", dir, "-c", harness.File(t, "limits", "jetstream { "+memberLimit+" }"))
		if !strings.Contains(fmt.Sprint(r.Warnings), "max_file_store") {
			t.Errorf("the restore does not warn: %+v", r)
		}
	})
	js := connect(t, c.URL(c.All()...))
	for _, name := range names {
		publish(t, js, name, 9, 9)
	}
	awaitLeader := func(name, leader string, msgs uint64) {
		harness.Poll(t, name+" on "+leader, func() bool {
			s, err := js.Stream(ctx, name)
			return err == nil && strings.HasPrefix(s.CachedInfo().Cluster.Leader, leader) && s.CachedInfo().State.Msgs == msgs
		})
	}
	for _, name := range names {
		awaitLeader(name, "n", 9)
	}
	awaitLeader("TAGGED", "n2", 0)
}

const memberLimit = "max_file_store: 20MB"

// startTagged starts three members with the tags t0 to t2. prepare, if set, fills the store_dir of the first one.
func startTagged(t *testing.T, config string, prepare func(dir string)) *harness.Cluster {
	c := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: config, JetStream: memberLimit,
		Edit: func(i int, config string) string { return fmt.Sprintf("%s\nserver_tags: [t%d]\n", config, i) }})
	if prepare != nil {
		prepare(c.Dir(0))
	}
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	return c
}
