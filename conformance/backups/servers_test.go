package backups

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/commands/backups"
)

func connect(t *testing.T, url string) jetstream.JetStream {
	conn := harness.Value(nats.Connect(url, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond)))
	t.Cleanup(conn.Close)
	return harness.Value(jetstream.New(conn, jetstream.WithDefaultTimeout(20*time.Second)))
}

// command runs peregrine backup with --json, and returns its status.
func command(t *testing.T, result any, args ...string) int {
	t.Helper()
	cmd := exec.Command(harness.Binary(t, harness.Peregrine), append([]string{"backup"}, append(args, "--json")...)...)
	out, _ := cmd.Output()
	if err := json.Unmarshal(out, result); err != nil {
		t.Fatalf("%v prints %q: %v", args, out, err)
	}
	return cmd.ProcessState.ExitCode()
}

func run(t *testing.T, args ...string) {
	t.Helper()
	var result any
	if status := command(t, &result, args...); status != 0 {
		t.Fatalf("%v ends with %d: %v", args, status, result)
	}
}

func awaitListed(t *testing.T, want string, from ...string) (l backups.Listing) {
	t.Helper()
	harness.Poll(t, "a backup with "+want, func() bool {
		l = backups.Listing{}
		command(t, &l, append([]string{"list"}, from...)...)
		var got []string
		for _, s := range l.Streams {
			if s.Deleted == nil {
				got = append(got, fmt.Sprint(s.Stream, "=", s.Messages))
			}
		}
		return strings.Join(got, " ") == want
	})
	return l
}

func publish(t *testing.T, js jetstream.JetStream, subject string, from, to int) {
	for i := from; i <= to; i++ {
		harness.Poll(t, "a publish", func() bool {
			_, err := js.Publish(t.Context(), subject, fmt.Append(nil, "message ", i), jetstream.WithMsgID(fmt.Sprint(i)))
			return err == nil
		})
	}
}

func page(s *harness.Server, path string) string {
	r := harness.Value(http.Get("http://" + s.Monitor + path))
	defer r.Body.Close()
	return string(harness.Value(io.ReadAll(r.Body)))
}

func TestServerWithS3(t *testing.T) {
	t.Parallel()
	s3, dir := startS3(t, true), t.TempDir()
	file := func(name, text string) string {
		harness.Value(0, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	base := fmt.Sprintf("jetstream { store_dir: %q, encryption_key: secret }\n", filepath.Join(dir, "data"))
	conf := file("s.conf", base)
	s := harness.Start(t, harness.Peregrine, "-c", conf, "-m", "-1")
	js := connect(t, s.URL())
	harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	publish(t, js, "S", 1, 3)

	s3.fault.Store(new(refusal(403, "InvalidAccessKeyId")))
	harness.Reload(t, s, base, base+fmt.Sprintf(`peregrine { backup { to: "s3://backups/one", endpoint: %q, ca_file: %q, credentials_file: %q
		every: 1s, key_file: %q } }`, s3.URL, file("ca", s3.authorities()),
		file("keys", "aws_access_key_id="+testKey+"\naws_secret_access_key="+testSecret), file("key", "the key of this backup\n")))
	s.Await("the upload has failed.*403 InvalidAccessKeyId")
	harness.Poll(t, "the failure on the pages", func() bool {
		return strings.Contains(page(s, "/metrics"), "peregrine_backup_age_seconds") &&
			strings.Contains(page(s, "/dashboard/api/status"), "The backup")
	})
	s3.fault.Store(nil)
	s.Await("the upload works again")
	awaitListed(t, "S=3", "-c", conf)
	run(t, "check", "-c", conf)
	if text := strings.Join(s.Log.Lines(), "\n") + page(s, "/varz"); strings.Contains(text, testSecret) ||
		strings.Contains(text, "the key of this backup") {
		t.Error("a secret is shown")
	}

	restored := filepath.Join(dir, "restored")
	run(t, "restore", "-c", conf, "--into", restored)
	second := harness.Start(t, harness.Peregrine, "-c", file("second.conf", strings.Replace(base, filepath.Join(dir, "data"), restored, 1)))
	stream := harness.Value(connect(t, second.URL()).Stream(t.Context(), "S"))
	if m := harness.Value(stream.GetMsg(t.Context(), 3)); string(m.Data) != "message 3" {
		t.Errorf("the restored stream has %q", m.Data)
	}

	packs := &gofakes3.Prefix{HasPrefix: true, Prefix: "one/packs/"}
	pack := harness.Value(s3.backend.ListBucket("backups", packs, gofakes3.ListBucketPage{})).Contents[0].Key
	harness.Value(s3.backend.DeleteObject("backups", pack))
	var l backups.Listing
	if status := command(t, &l, "check", "-c", conf); status != 2 ||
		!strings.Contains(fmt.Sprint(l.Damage), strings.TrimPrefix(pack, "one/")) {
		t.Errorf("without %s, check ends with %d: %q", pack, status, l.Damage)
	}
}

func TestClusterIsLostAndComesBack(t *testing.T) {
	t.Parallel()
	repository, ctx := filepath.Join(t.TempDir(), "repository"), t.Context()
	options := harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config: fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository)}
	c := harness.StartCluster(t, options)
	js := connect(t, c.URL(c.All()...))
	orders := harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3}))
	harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "GONE", Replicas: 3}))
	harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Replicas: 3, Retention: jetstream.WorkQueuePolicy}))
	harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "DONE", Replicas: 3, Storage: jetstream.MemoryStorage,
		Sources: []*jetstream.StreamSource{{Name: "JOBS"}}}))
	worker := harness.Value(orders.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker"}))
	large := make([]byte, 200_000)
	rand.Read(large)
	harness.Value(js.Publish(ctx, "ORDERS", large))
	publish(t, js, "JOBS", 1, 5)
	harness.Value(0, harness.Value(worker.Next()).DoubleAck(ctx))
	awaitListed(t, "DONE=5 GONE=0 JOBS=0 ORDERS=1", repository)

	var leader int
	harness.Value(fmt.Sscanf(harness.Value(orders.Info(ctx)).Cluster.Leader, "n%d", &leader))
	publish(t, js, "ORDERS", 2, 5)
	harness.Value(0, js.DeleteStream(ctx, "GONE"))
	c.Kill(leader)
	publish(t, js, "ORDERS", 6, 10)
	if l := awaitListed(t, "DONE=5 JOBS=0 ORDERS=10", repository); l.Streams[3].StoredBytes > 300_000 {
		t.Errorf("the new leader has sent the stream again: %+v", l.Streams[3])
	}
	c.Kill(c.All(leader)...)
	run(t, "check", repository)

	next := harness.NewCluster(t, options)
	run(t, "restore", repository, "--into", next.Dir(0), "--accept-loss") // a kill may have interrupted an upload
	next.Start(next.All()...)
	next.Servers[0].Await("belongs to another server or cluster")
	js = connect(t, next.URL(next.All()...))
	harness.Poll(t, "three replicas", func() bool {
		s, err := js.Stream(ctx, "ORDERS")
		return err == nil && len(s.CachedInfo().Cluster.Replicas) == 2 && s.CachedInfo().State.Msgs == 10
	})
	harness.Poll(t, "the consumer", func() bool {
		c, err := js.Consumer(ctx, "ORDERS", "worker")
		return err == nil && c.CachedInfo().AckFloor.Stream == 1 && c.CachedInfo().NumPending == 9
	})
	harness.Poll(t, "the stream in memory", func() bool {
		s, err := js.Stream(ctx, "DONE")
		return err == nil && len(s.CachedInfo().Cluster.Replicas) == 2 && s.CachedInfo().State.Msgs == 5 &&
			s.CachedInfo().Config.Storage == jetstream.MemoryStorage
	})
	run(t, "adopt", repository)
	publish(t, js, "ORDERS", 11, 12)
	publish(t, js, "JOBS", 6, 7)
	awaitListed(t, "DONE=7 JOBS=0 ORDERS=12", repository)
	run(t, "check", repository)
	run(t, "restore", repository, "--to", next.URL(0), "--stream", "ORDERS", "--as", "COPY", "--replicas", "1")
}
