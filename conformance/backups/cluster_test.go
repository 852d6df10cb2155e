package backups

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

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
		createOn(t, js, tag, jetstream.StreamConfig{Name: name, Mirror: mirror})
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
	dropLaterUploads(repository, arrived)

	dir := t.TempDir()
	var r restoreResult
	if status := command(t, &r, "restore", repository, "--into", dir); status != 2 || !strings.Contains(r.Error, "only its mirror") {
		t.Errorf("without --accept-loss: status %d, %+v", status, r)
	}
	run(t, "restore", repository, "--into", dir, "--accept-loss")
	js = connect(t, harness.Start(t, harness.Peregrine, "-js", "-sd", dir).URL())
	if got := harness.Value(js.Stream(ctx, "MA")).CachedInfo().State.Msgs; got != 2 {
		t.Errorf("MA has %d messages", got)
	}
	for _, name := range []string{"A", "B"} {
		ack := harness.Value(js.Publish(ctx, name, []byte("new")))
		harness.Poll(t, "the new message in the mirror of "+name, func() bool {
			m, err := harness.Value(js.Stream(ctx, "M"+name)).GetMsg(ctx, ack.Sequence)
			return err == nil && string(m.Data) == "new"
		})
	}
}

// dropLaterUploads removes the further indexes and packs of the one writer whose indexes have arrived.
func dropLaterUploads(repository string, arrived []string) {
	writer := strings.Split(filepath.Base(arrived[0]), "-")[1]
	round := func(name string) string { return strings.Split(filepath.Base(name), "-")[2] }
	for _, name := range slices.Concat(filesOf(repository, "*/index-"+writer+"-*"), filesOf(repository, "packs/pack-"+writer+"-*")) {
		if round(name) > round(arrived[len(arrived)-1]) {
			harness.Value(0, os.Remove(name))
		}
	}
}

func createOn(t *testing.T, js jetstream.JetStream, tag string, config jetstream.StreamConfig) {
	config.Placement = &jetstream.Placement{Tags: []string{tag}}
	harness.Poll(t, config.Name, func() bool {
		_, err := js.CreateStream(t.Context(), config)
		return err == nil
	})
}

func withTag(i int, config string) string { return fmt.Sprintf("%s\nserver_tags: [t%d]\n", config, i) }

// The account of the mirror has an unrelated stream with the name of the origin.
func TestRestoredMirrorFollowsAnotherAccount(t *testing.T) {
	t.Parallel()
	const accounts = `accounts {
		A { jetstream: on, users: [{user: a, password: p}]
			exports: [{service: "$JS.API.>", response_type: stream}, {stream: "to.b.>"}] }
		B { jetstream: on, users: [{user: b, password: p}]
			imports: [{service: {account: A, subject: "$JS.API.>"}, to: "a.api.>"}, {stream: {account: A, subject: "to.b.>"}}] }
	}
	`
	as := func(user, url string) jetstream.JetStream {
		return connect(t, strings.Replace(url, "//", "//"+user+":p@", 1))
	}
	repository := t.TempDir()
	c := startTagged(t, accounts+fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository), nil)
	a := as("a", c.URL(0))
	b := as("b", c.URL(0))
	for _, js := range []jetstream.JetStream{a, b} {
		createOn(t, js, "t0", jetstream.StreamConfig{Name: "S"})
		publish(t, js, "S", 1, 1)
	}
	awaitListed(t, "S=1 S=1", repository)
	arrived := filesOf(repository, "points/index-*")
	publish(t, a, "S", 2, 3)
	createOn(t, b, "t1", jetstream.StreamConfig{Name: "M",
		Mirror: &jetstream.StreamSource{Name: "S", External: &jetstream.ExternalStream{APIPrefix: "a.api", DeliverPrefix: "to.b"}}})
	awaitListed(t, "S=3 M=3 S=1", repository)
	c.Kill(c.All()...)
	dropLaterUploads(repository, arrived)

	dir := t.TempDir()
	var r restoreResult
	status := command(t, &r, "restore", repository, "--into", dir, "--accept-loss")
	if status != 0 || r.Streams[1].Last > r.Streams[0].Last || r.Streams[2].Last != 1 {
		t.Fatalf("the restore gives %+v", r)
	}
	url := harness.Start(t, harness.Peregrine, "-js", "-sd", dir, "-c", harness.File(t, "accounts", accounts)).URL()
	ack := harness.Value(as("a", url).Publish(t.Context(), "S", []byte("new")))
	mirror := harness.Value(as("b", url).Stream(t.Context(), "M"))
	harness.Poll(t, "the new message in the mirror", func() bool {
		m, err := mirror.GetMsg(t.Context(), ack.Sequence)
		return err == nil && string(m.Data) == "new"
	})
}

// Each member has room for one file-backed stream, and for one in memory.
func TestClusterIsRestoredInParts(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", repository))
	storage := map[string]jetstream.StorageType{}
	for _, n := range []string{"1", "2", "3"} {
		storage["F"+n] = jetstream.FileStorage
		storage["M"+n] = jetstream.MemoryStorage
	}
	for name := range storage {
		harness.Value(s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Storage: storage[name]}))
		for range 3 {
			harness.Value(s.js.Publish(t.Context(), name, make([]byte, 1_000_000)))
		}
	}
	awaitListed(t, "F1=3 F2=3 F3=3 M1=3 M2=3 M3=3", repository)
	s.Stop()

	at := time.Now().Format(time.RFC3339Nano)
	c := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		JetStream: "max_file_store: 5MB, max_memory_store: 5MB"})
	for i := range 3 {
		run(t, "restore", repository, "--into", c.Dir(i), "--at", at, "--part", fmt.Sprint(i+1, "/3"))
	}
	run(t, "restore", repository, "--into", t.TempDir(), "--at", at, "--part", "4/4") // it is empty
	for _, wrong := range [][]string{{"--part", "1/3"}, {"--part", "1/3", "--at", "1ms"}, {"--part", "4/3", "--at", at}} {
		args := append([]string{"backup", "restore", repository, "--into", t.TempDir()}, wrong...)
		if exec.Command(harness.Binary(t, harness.Peregrine), args...).Run() == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
	c.Start(c.All()...)
	js := connect(t, c.URL(c.All()...))
	for name := range storage {
		publish(t, js, name, 4, 4)
		if info := harness.Value(js.Stream(t.Context(), name)).CachedInfo(); info.State.Msgs != 4 || info.Config.Storage != storage[name] {
			t.Errorf("%s has %d messages in %v", name, info.State.Msgs, info.Config.Storage)
		}
	}
}

// The member with the tag arrives only after all servers have restarted.
func TestNewMetaLeaderGoesOnSpreading(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3})
	single := harness.Start(t, harness.Peregrine, "-js", "-sd", c.Dir(0))
	createOn(t, connect(t, single.URL()), "t2", jetstream.StreamConfig{Name: "S"})
	single.Stop()
	c.Start(c.All()...)
	c.Servers[0].Await("S' has joined the cluster")
	c.AwaitHealth(c.All()...)
	c.Kill(c.All()...)
	c.Edit = withTag
	c.Start(c.All()...)
	js := connect(t, c.URL(c.All()...))
	harness.Poll(t, "the move", func() bool {
		s, err := js.Stream(t.Context(), "S")
		return err == nil && s.CachedInfo().Cluster.Leader == "n2"
	})
}

func TestRestoredStreamsSpreadOverTheCluster(t *testing.T) {
	t.Parallel()
	repository, ctx := t.TempDir(), t.Context()
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", repository))
	names := []string{"A", "B", "C"}
	for _, name := range names {
		harness.Value(s.js.CreateStream(ctx, jetstream.StreamConfig{Name: name}))
		for range 8 {
			harness.Value(s.js.Publish(ctx, name, make([]byte, 1_000_000)))
		}
	}
	harness.Value(s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "TAGGED", Placement: &jetstream.Placement{Tags: []string{"t2"}}}))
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
		Edit: withTag})
	if prepare != nil {
		prepare(c.Dir(0))
	}
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	return c
}
