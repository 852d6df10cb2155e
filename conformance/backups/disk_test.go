package backups

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The disk has no room for both the purged messages, which a hanging upload still needs, and the new ones.
func TestUploadGivesUpItsFilesBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	s3, dir, address := startS3(t, false), filepath.Join(t.TempDir(), "volume"), harness.FreeAddress(t, "127.0.0.1")
	volume := harness.NewVolume(t, dir, 256<<20)
	base := fmt.Sprintf("listen: %q\njetstream { store_dir: %q }\n", address, dir)
	s := harness.Run(t, harness.Peregrine, append(volume.Enter(), harness.Binary(t, harness.Peregrine), "-c", harness.File(t, "s", base))...)
	s.Await("Server is ready")
	js, payload := connect(t, "nats://"+address), make([]byte, 1<<19)
	rand.Read(payload)
	stream := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	fill := func(megabytes int) {
		for i := range 2 * megabytes {
			if _, err := js.Publish(t.Context(), "S", payload); err != nil {
				t.Fatalf("after %d MiB: %v", i/2, err)
			}
		}
	}
	fill(140)

	hangs, release := make(chan struct{}), make(chan struct{})
	hang, goOn := sync.OnceFunc(func() { close(hangs) }), sync.OnceFunc(func() { close(release) })
	defer goOn()
	s3.fault.Store(new(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.ContentLength > 1<<20 {
			hang()
			<-release
		}
		store.ServeHTTP(w, r)
	}))
	keys := harness.File(t, "keys", "aws_access_key_id="+testKey+"\naws_secret_access_key="+testSecret)
	harness.Reload(t, s, base, base+fmt.Sprintf(`peregrine { backup { to: "s3://backups", endpoint: %q, credentials_file: %q } }`,
		s3.URL, keys))
	<-hangs
	harness.Value(0, stream.Purge(t.Context()))
	fill(140)
	harness.Value(0, stream.Purge(t.Context()))
	goOn()
	s.Await("too many removed messages")
	s.Await("the upload works again")
}
