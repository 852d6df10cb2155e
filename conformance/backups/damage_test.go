package backups

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/commands/backups"
)

// backedUp is a single server with a block backup.
type backedUp struct {
	*harness.Server
	t    *testing.T
	js   jetstream.JetStream
	conf string
}

func startBackedUp(t *testing.T, dir, block string) *backedUp {
	conf := harness.File(t, "s", fmt.Sprintf("jetstream { store_dir: %q }\nperegrine { backup { every: 1s, %s } }", dir, block))
	s := harness.Start(t, harness.Peregrine, "-c", conf, "-m", "-1")
	return &backedUp{Server: s, t: t, js: connect(t, s.URL()), conf: conf}
}

// add publishes a message that does not compress, and waits for a listing.
func (s *backedUp) add(stream string, size int, listed string) []byte {
	payload := make([]byte, size)
	rand.Read(payload)
	harness.Value(s.js.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: stream}))
	harness.Value(s.js.Publish(s.t.Context(), stream, payload))
	awaitListed(s.t, listed, "-c", s.conf)
	return payload
}

type restoreResult struct {
	backups.Result
	Error string
}

func (s *backedUp) restore(args ...string) (r restoreResult, status int) {
	status = command(s.t, &r, append([]string{"restore", "-c", s.conf, "--into", s.t.TempDir()}, args...)...)
	return r, status
}

func (s *fakeS3) block(t *testing.T) string {
	keys := harness.File(t, "keys", "aws_access_key_id="+testKey+"\naws_secret_access_key="+testSecret)
	return fmt.Sprintf(`to: "s3://backups", endpoint: %q, credentials_file: %q`, s.URL, keys)
}

func filesOf(repository, pattern string) []string {
	return harness.Value(filepath.Glob(filepath.Join(repository, filepath.FromSlash(pattern))))
}

// flip changes one bit of a payload in the packs.
func flip(repository string, payload []byte) {
	for _, name := range filesOf(repository, "packs/pack-*") {
		data := harness.Value(os.ReadFile(name))
		if at := bytes.Index(data, payload[20:40]); at >= 0 {
			data[at] ^= 1
			harness.Value(0, os.WriteFile(name, data, 0o600))
		}
	}
}

func TestServerFindsAndHealsDamage(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(repository string){
		"missing pack":  func(repository string) { harness.Value(0, os.Remove(filesOf(repository, "packs/pack-*")[0])) },
		"damaged index": func(repository string) { harness.Value(0, os.Truncate(filesOf(repository, "points/index-*")[0], 30)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			repository := t.TempDir()
			s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q, keep: 30s", repository))
			s.add("S", 100, "S=1")
			harm(repository)
			harness.Poll(t, "the damage in the metrics", func() bool {
				_, rest, _ := strings.Cut(page(s.Server, "/metrics"), "\nperegrine_backup_damage_total")
				line, _, _ := strings.Cut(rest, "\n")
				return strings.HasSuffix(line, " 1")
			})
			harness.Poll(t, "a whole restore point", func() bool {
				r, status := s.restore()
				return status == 0 && r.Streams[0].Messages == 1
			})
		})
	}
}

func TestRestoreTellsItsLosses(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", repository))
	s.add("A", 100, "A=1")
	indexesOfA := filesOf(repository, "points/index-*") // their copies may not be written yet
	first := s.add("B", 100, "A=1 B=1")
	s.add("B", 100, "A=1 B=2")
	s.Stop()
	for _, name := range indexesOfA {
		harness.Value(0, os.Remove(name))
		harness.Value(0, os.Remove(filepath.Join(repository, "copies", filepath.Base(name))))
	}
	if r, status := s.restore(); status != 2 || !strings.Contains(r.Error, "may be missing") || !strings.Contains(r.Error, "--accept-loss") {
		t.Errorf("without the index of a stream: status %d, %+v", status, r)
	}
	if r, status := s.restore("--stream", "B"); status != 0 {
		t.Errorf("the sound stream: status %d, %+v", status, r)
	}
	flip(repository, first)
	if r, status := s.restore("--accept-loss"); status != 2 || r.Streams[0].Messages != 1 || fmt.Sprint(r.Streams[0].Lost) != "[[1 1]]" {
		t.Errorf("a salvage: status %d, %+v", status, r)
	}
}

func TestSalvageOutlastsALostBaseAndNewestIndex(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q, keep: 2s", repository))
	s.add("S", 100, "S=1")
	harness.Poll(t, "pruning", func() bool { return len(filesOf(repository, "points/index-*")) == 0 })
	harness.Reload(t, s.Server, "keep: 2s", "keep: 1h")
	s.add("S", 100, "S=2")
	harness.Poll(t, "the copy of the index", func() bool { return len(filesOf(repository, "copies/index-*")) > 0 })
	s.Stop()
	for _, pattern := range []string{"points/index-*", "meta/base-*"} {
		harness.Value(0, os.Remove(filesOf(repository, pattern)[0]))
		if _, status := s.restore(); status != 2 || command(t, new(any), "check", repository) != 2 {
			t.Errorf("the loss of %s is not noticed", pattern)
		}
		if r, status := s.restore("--accept-loss"); status != 2 || len(r.Streams) != 1 || r.Streams[0].Messages != 2 || len(r.Losses) > 0 {
			t.Errorf("without %s: status %d, %+v", pattern, status, r)
		}
	}
}

func TestRestoreOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	s3 := startS3(t, false)
	s := startBackedUp(t, t.TempDir(), s3.block(t))
	s.add("S", 100, "S=1")
	s.Stop()
	var reads atomic.Int64
	s3.fault.Store(new(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.Contains(r.URL.Path, "/packs/") && reads.Add(1) <= 5 {
			refusal(503, "SlowDown")(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	}))
	if r, status := s.restore(); status != 0 {
		t.Errorf("status %d, %+v", status, r)
	}
}

// No code of the store says that it is full.
func TestCappedBucketPrunesItself(t *testing.T) {
	t.Parallel()
	s3 := startS3(t, false)
	s := startBackedUp(t, t.TempDir(), s3.block(t)+", keep: 1h")
	s.add("S", 100_000, "S=1")
	harness.Value(0, s.js.DeleteStream(t.Context(), "S"))
	s.add("T", 100, "T=1")
	s3.fault.Store(new(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		for _, o := range harness.Value(s3.backend.ListBucket("backups", nil, gofakes3.ListBucketPage{})).Contents {
			if r.Method == http.MethodPut && o.Size > 100_000 {
				refusal(403, "AccessDenied")(w, r, store)
				return
			}
		}
		store.ServeHTTP(w, r)
	}))
	harness.Reload(t, s.Server, "keep: 1h", "keep: 2s")
	s.add("T", 100, "T=2")
}
