//go:build s3servers

package backups

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/poll"
)

// Both servers listen only on loopback, and send nothing to their makers.

func TestRealMinIO(t *testing.T) {
	dir, address := t.TempDir(), harness.FreeAddress(t, "127.0.0.1")
	startProgram(t, dir, "minio", []string{"MINIO_ROOT_USER=" + testKey, "MINIO_ROOT_PASSWORD=" + testSecret, "MINIO_UPDATE=off",
		"MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"}, "server", "--address", address, filepath.Join(dir, "data"))
	useRealServer(t, address)
}

func TestRealSeaweedFS(t *testing.T) {
	dir, port := t.TempDir(), harness.FreePort(t)
	keys := harness.File(t, "s3.json", fmt.Sprintf(`{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
		"credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, testKey, testSecret))
	args := []string{"server", "-dir", dir, "-ip", "127.0.0.1", "-ip.bind", "127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=256", "-volume.max=32", "-s3", "-s3.config", keys, fmt.Sprint("-s3.port=", port), "-s3.port.iceberg=0",
		"-s3.localSocket", filepath.Join(dir, "s3.sock"), "-filer.localSocket", filepath.Join(dir, "filer.sock")}
	for _, name := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
		args = append(args, fmt.Sprintf("-%s=%d", name, harness.FreePort(t)))
	}
	startProgram(t, dir, "weed", nil, args...)
	useRealServer(t, fmt.Sprint("127.0.0.1:", port))
}

// startProgram runs a program from PATH without the environment of the test.
func startProgram(t *testing.T, dir, name string, env []string, args ...string) {
	cmd := exec.CommandContext(t.Context(), name, args...)
	var out bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append(env, "HOME="+dir, "TMPDIR="+dir), &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatalf("install %s from its package: %v", name, err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the context kills it
		if t.Failed() {
			t.Logf("%s:\n%s", name, out.Bytes()[max(out.Len()-4000, 0):])
		}
	})
}

func useRealServer(t *testing.T, address string) {
	ctx := t.Context()
	open := func(to, secret string) objects.Store {
		env := map[string]string{"AWS_ACCESS_KEY_ID": testKey, "AWS_SECRET_ACCESS_KEY": secret}
		store, _, err := objectstore.Open(objectstore.Options{To: to, Endpoint: "http://" + address,
			Getenv: func(name string) string { return env[name] }})
		return harness.Value(store, err)
	}
	admin := harness.Value(minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(testKey, testSecret, ""), Region: "us-east-1"}))
	store := open("s3://backups/pages", testSecret)
	poll.Until(t, 3*time.Minute, "a bucket that takes objects", func() bool {
		_ = admin.MakeBucket(ctx, "backups", minio.MakeBucketOptions{}) // the write tells whether it exists
		return store.Put(ctx, "meta/first", []byte("x")) == nil
	})
	t.Run("contract", func(t *testing.T) { checkContract(t, address, open("s3://backups/site one/", testSecret)) })
	t.Run("pages", func(t *testing.T) {
		var names []string
		for i := range 1100 {
			names = append(names, fmt.Sprint("points/", i))
			harness.Value(0, store.Put(ctx, names[i], []byte("x")))
		}
		before := len(harness.Value(store.List(ctx, "points")))
		harness.Value(0, store.Delete(ctx, names))
		if after := len(harness.Value(store.List(ctx, "points"))); before != len(names) || after != 0 {
			t.Errorf("the listing has %d objects, and %d after their removal", before, after)
		}
	})
	t.Run("refusals", func(t *testing.T) {
		if _, err := open("s3://backups/pages", "another-secret").Get(ctx, "meta/first", 0, 0); !strings.Contains(fmt.Sprint(err), "403") {
			t.Errorf("a wrong secret gives %v", err)
		}
		if _, err := open("s3://absent", testSecret).Get(ctx, "meta/first", 0, 0); !strings.Contains(fmt.Sprint(err), "NoSuchBucket") {
			t.Errorf("a missing bucket gives %v", err)
		}
	})
	t.Run("server", func(t *testing.T) { backUpPruneAndRestore(t, address, open("s3://backups/one", testSecret)) })
}

func backUpPruneAndRestore(t *testing.T, address string, repository objects.Store) {
	ctx, restored := t.Context(), filepath.Join(t.TempDir(), "restored")
	keys := harness.File(t, "keys", "aws_access_key_id="+testKey+"\naws_secret_access_key="+testSecret)
	conf := harness.File(t, "s.conf", fmt.Sprintf(`jetstream { store_dir: %q }
		peregrine { backup { to: "s3://backups/one", endpoint: "http://%s", credentials_file: %q, every: 1s, keep: 3s } }`,
		t.TempDir(), address, keys))
	s := harness.Start(t, harness.Peregrine, "-c", conf)
	js, payload := connect(t, s.URL()), make([]byte, 1<<19)
	rand.Read(payload)
	stream := harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}))
	for range 80 { // more than two full packs
		harness.Value(js.Publish(ctx, "S", payload))
	}
	awaitListed(t, "S=80", "-c", conf)
	harness.Value(0, stream.Purge(ctx, jetstream.WithPurgeKeep(10)))
	awaitListed(t, "S=10", "-c", conf)
	poll.Until(t, 2*time.Minute, "pruning", func() bool {
		var size int64
		for _, o := range harness.Value(repository.List(ctx, "packs")) {
			size += o.Size
		}
		return size < 8<<20 && len(harness.Value(repository.List(ctx, "points"))) == 0
	})
	if log := strings.Join(s.Log.Lines(), "\n"); strings.Contains(log, "has failed") {
		t.Error("a request of the server has failed")
	}
	run(t, "check", "-c", conf)
	run(t, "restore", "-c", conf, "--into", restored)
	second := connect(t, harness.Start(t, harness.Peregrine, "-js", "-sd", restored).URL())
	if m := harness.Value(harness.Value(second.Stream(ctx, "S")).GetMsg(ctx, 71)); !bytes.Equal(m.Data, payload) {
		t.Error("the restored stream has another message")
	}
}
