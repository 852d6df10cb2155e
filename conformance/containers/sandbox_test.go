//go:build containers

package containers

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// serve waits for a server that a command starts, and connects to its JetStream.
func serve(t *testing.T, command ...string) (*harness.Server, jetstream.JetStream) {
	t.Helper()
	s := harness.Run(t, harness.Peregrine, command...)
	s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
	s.Await("Server is ready")
	js, err := jetstream.New(harness.Connect(t, s))
	harness.Must(t, err)
	return s, js
}

// fill creates a stream if necessary, and adds count messages. The server is idle before each of them.
func fill(t *testing.T, js jetstream.JetStream, name string, count int) {
	t.Helper()
	_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: name})
	harness.Must(t, err)
	for range count {
		_, err := js.Publish(t.Context(), name, []byte("x"))
		harness.Must(t, err)
	}
}

func expectCount(t *testing.T, js jetstream.JetStream, name string, count uint64) {
	t.Helper()
	stream, err := js.Stream(t.Context(), name)
	harness.Must(t, err)
	if got := stream.CachedInfo().State.Msgs; got != count {
		t.Errorf("%s has %d messages, want %d", name, got, count)
	}
}

func TestSandboxOfGVisor(t *testing.T) {
	type object = map[string]any
	bind := func(source, destination string) object {
		return object{"type": "bind", "source": source, "destination": destination, "options": []string{"rbind", "rw"}}
	}
	bundle := t.TempDir()
	harness.Must(t, os.Mkdir(filepath.Join(bundle, "rootfs"), 0o700))
	spec, err := json.Marshal(object{
		"ociVersion": "1.0.2",
		"root":       object{"path": "rootfs"},
		"process": object{"cwd": "/", "user": object{"uid": 0, "gid": 0},
			"args": []string{"/server", "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", "/data"}},
		"mounts": []object{{"type": "proc", "source": "proc", "destination": "/proc"},
			bind(harness.Binary(t, harness.Peregrine), "/server"), bind(t.TempDir(), "/data")},
		"linux": object{"namespaces": []object{{"type": "pid"}, {"type": "ipc"}, {"type": "uts"}, {"type": "mount"}}},
	})
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(filepath.Join(bundle, "config.json"), spec, 0o600))
	for start := range uint64(2) {
		runsc := []string{"unshare", "--mount", "runsc", "--network=host", "--ignore-cgroups", "--root=" + t.TempDir()}
		s, js := serve(t, append(runsc, "run", "-bundle", bundle, "server")...)
		t.Cleanup(func() { _ = exec.Command(runsc[0], append(runsc[1:], "delete", "-force", "server")...).Run() }) // it may have ended
		fill(t, js, "S", 200)
		expectCount(t, js, "S", 200*(start+1))
		js.Conn().Close()
		harness.Must(t, exec.Command(runsc[0], append(runsc[1:], "kill", "server", "TERM")...).Run())
		if status := s.Exit(); status != 0 {
			t.Errorf("the server exits with %d", status)
		}
	}
}

// overlayfs renames no directory of a lower layer.
func TestSandboxWithStreamsInAnImage(t *testing.T) {
	program := harness.Binary(t, harness.Peregrine)
	image := t.TempDir()
	s, js := serve(t, program, "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", image)
	fill(t, js, "KEPT", 10)
	fill(t, js, "DELETED", 10)
	js.Conn().Close()
	s.Stop()
	unknown := filepath.Join("streams", "unknown")
	harness.Must(t, os.CopyFS(filepath.Join(image, "jetstream", unknown, "folder"), os.DirFS("../testdata/reference")))

	upper := t.TempDir()
	script := fmt.Sprintf(`mount -t overlay -o lowerdir=%s,upperdir=%s,workdir=%s,redirect_dir=off overlay "$1" &&
		exec "$0" -a 127.0.0.1 -p -1 -js -sd "$1"`, image, upper, t.TempDir())
	container := []string{"unshare", "--mount", "sh", "-c", script, program, t.TempDir()}
	s, js = serve(t, container...)
	fill(t, js, "KEPT", 10)
	harness.Must(t, js.DeleteStream(t.Context(), "DELETED"))
	js.Conn().Close()
	s.Stop()

	s, js = serve(t, container...)
	expectCount(t, js, "KEPT", 20)
	if _, err := js.Stream(t.Context(), "DELETED"); err == nil {
		t.Error("the deleted stream is back")
	}
	if _, left := s.Log.Await("left until the next start", 0); left {
		t.Error("the files of the deleted stream are left")
	}
	_, err := os.Stat(filepath.Join(upper, "jetstream", "quarantine", "unknown", "folder", "go.mod"))
	harness.Must(t, err)
}
