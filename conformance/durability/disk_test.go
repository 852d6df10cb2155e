//go:build linux

package durability

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// smallDisk mounts a small file system in a name space of its own and runs a server there,
// twice: the second one begins when the first has ended.
const smallDisk = `mount -t tmpfs -o size=160m tmpfs "$0" && setpriv --pdeathsig KILL "$@"; exec "$@"`

// serverPID is at the beginning of each line of a server's log.
var serverPID = regexp.MustCompile(`^\[(\d+)\]`)

// next waits until the n-th server of a process is ready.
func next(t *testing.T, s *harness.Server, n int) (pid int) {
	t.Helper()
	harness.Poll(t, "the server is ready", func() bool { return s.Log.Count(`Server is ready$`) >= n })
	for _, line := range s.Log.Lines() {
		if m := regexp.MustCompile(`Listening for client connections on (\S+:\d+)$`).FindStringSubmatch(line); m != nil {
			s.Addr = m[1]
			pid, _ = strconv.Atoi(serverPID.FindStringSubmatch(line)[1])
		}
		if m := regexp.MustCompile(`Starting http monitor on (\S+:\d+)$`).FindStringSubmatch(line); m != nil {
			s.Monitor = m[1]
		}
	}
	return pid
}

const insufficientResources = 10023

// liveness returns the status of /healthz with a parameter.
func liveness(t *testing.T, s *harness.Server, parameter string) string {
	t.Helper()
	r, err := http.Get("http://" + s.Monitor + "/healthz?" + parameter + "=true")
	harness.Must(t, err)
	defer r.Body.Close()
	var body struct{ Status string }
	harness.Must(t, json.NewDecoder(r.Body).Decode(&body))
	return body.Status
}

// TestFullDisk fills the disk of a server: by messages, then to the last byte from outside.
// Publishers get an error, acknowledgements, deletions and purges go on, and after a purge
// publishing goes on by itself. A kill on a full disk loses nothing.
func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("unshare", "-rm", "sh", "-c", smallDisk, dir, "true").CombinedOutput(); err != nil {
		t.Skipf("no file system can be mounted here, package jetstream tests the same without one: %v, %s", err, out)
	}
	config := filepath.Join(t.TempDir(), "server.conf")
	harness.Must(t, os.WriteFile(config, fmt.Appendf(nil, "jetstream { store_dir: %q, max_file_store: 1GB }", dir), 0o600))
	s := harness.Run(t, harness.Peregrine, "unshare", "-rm", "sh", "-c", smallDisk, dir,
		harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1", "-p", "-1", "-m", "-1", "-c", config)
	pid := next(t, s, 1)
	nc := open(t, s)
	harness.Must(t, api(nc, "STREAM.CREATE.BIG", object{"name": "BIG", "subjects": []string{"big"}}, nil))
	harness.Must(t, api(nc, "STREAM.CREATE.WORK", object{"name": "WORK", "subjects": []string{"work"}, "retention": "workqueue"}, nil))
	harness.Must(t, api(nc, "CONSUMER.CREATE.WORK.C",
		object{"stream_name": "WORK", "config": object{"durable_name": "C", "ack_policy": "explicit"}}, nil))
	for i := range 100 {
		harness.Must(t, ask(nc, "work", fmt.Append(nil, i), nil))
	}

	big := make([]byte, 200_000)
	stored, err := uint64(0), error(nil)
	for ; err == nil; stored++ {
		err = ask(nc, "big", big, nil)
	}
	stored--
	if !refusedFor(err, insufficientResources) || stored < 300 {
		t.Fatalf("after %d messages: %v", stored, err)
	}
	if code, text := healthz(t, s); code != 503 || !strings.Contains(text, "disk is almost full") {
		t.Errorf("healthz on a full disk: %d %s", code, text)
	}

	if got := liveness(t, s, "js-enabled-only"); got != "ok" {
		t.Errorf("a full disk needs no restart, but the liveness check is %q", got)
	}

	// Something else takes the rest. The file system is seen through the process.
	other := filepath.Join("/proc", strconv.Itoa(pid), "root", dir, "other")
	f, err := os.Create(other)
	harness.Must(t, err)
	defer f.Close()
	for n := len(big); n > 0; {
		if _, err := f.Write(big[:n]); err != nil {
			n /= 2
		}
	}
	work := func(n int) {
		t.Helper()
		list, err := pull(nc, "WORK", "C", n, 0)
		if err != nil || len(list) != n {
			t.Fatalf("%d messages, %v", len(list), err)
		}
		for _, m := range list {
			if _, err := nc.Request(m.Reply, []byte("+ACK"), harness.Patience); err != nil {
				t.Fatal(err)
			}
		}
	}
	work(50)
	harness.Must(t, api(nc, "STREAM.MSG.DELETE.BIG", object{"seq": 7}, nil))
	var info streamInfo
	harness.Must(t, api(nc, "STREAM.INFO.BIG", nil, &info))
	if info.State.Messages != stored-1 {
		t.Fatalf("%d messages are there, %d were stored, one deleted", info.State.Messages, stored)
	}
	harness.Must(t, syscall.Kill(pid, syscall.SIGKILL))
	next(t, s, 2)
	nc = open(t, s)
	harness.Must(t, api(nc, "STREAM.INFO.BIG", nil, &info))
	if info.State.Messages != stored-1 || info.State.Last != stored {
		t.Fatalf("after a kill %+v, %d were stored, one deleted", info.State, stored)
	}
	harness.Must(t, api(nc, "STREAM.INFO.WORK", nil, &info))
	if info.State.Messages != 50 {
		t.Fatalf("after a kill %d of 50 messages are left", info.State.Messages)
	}
	work(50)
	harness.Must(t, api(nc, "STREAM.PURGE.BIG", nil, nil))
	harness.Poll(t, "publishing goes on", func() bool {
		err := ask(nc, "big", big, nil)
		if err != nil && !refusedFor(err, insufficientResources) {
			t.Fatal(err)
		}
		return err == nil
	})
	harness.Poll(t, "the server is healthy", func() bool { code, _ := healthz(t, s); return code == 200 })
	harness.Must(t, api(nc, "STREAM.INFO.BIG", nil, &info))
	if info.State.Messages == 0 || info.State.Last <= stored {
		t.Errorf("at the end %+v", info.State)
	}
}

// TestFailingDisk has every write of the server fail. Clients and the health check are told,
// stored messages can still be read, and the next start has what was acknowledged.
func TestFailingDisk(t *testing.T) {
	dir := t.TempDir()
	s := start(t, dir)
	nc := open(t, s)
	harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil))
	harness.Must(t, api(nc, "CONSUMER.CREATE.S.C",
		object{"stream_name": "S", "config": object{"durable_name": "C", "ack_policy": "explicit"}}, nil))
	for i := range 100 {
		harness.Must(t, ask(nc, "s", fmt.Append(nil, i), nil))
	}
	harness.Must(t, unix.Prlimit(s.PID(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1, Max: unix.RLIM_INFINITY}, nil))
	// Nothing can be said of the message that is the first to fail.
	inbox := nats.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	harness.Must(t, err)
	harness.Must(t, nc.PublishRequest("s", inbox, []byte("lost")))
	harness.Poll(t, "healthz tells of the disk", func() bool {
		code, text := healthz(t, s)
		return code == 503 && strings.Contains(text, "JetStream stores nothing any more")
	})
	for query, want := range map[string]string{"js-enabled-only": "unavailable", "js-enabled": "unavailable", "js-server-only": "ok"} {
		if got := liveness(t, s, query); got != want {
			t.Errorf("healthz with %s is %q, want %q", query, got, want)
		}
	}
	if n, _, _ := sub.Pending(); n > 0 {
		t.Error("a message that could not be written was acknowledged")
	}
	for subject, request := range map[string]any{
		"s": []byte("refused"), "$JS.API.STREAM.CREATE.T": object{"name": "T"}, "$JS.API.STREAM.DELETE.S": nil, "$JS.API.STREAM.PURGE.S": nil,
		"$JS.API.CONSUMER.DELETE.S.C": nil, "$JS.API.STREAM.UPDATE.S": object{"name": "S"},
	} {
		var refused *apiError
		if err := ask(nc, subject, request, nil); !errors.As(err, &refused) || refused.Description == "" {
			t.Errorf("%s on a failing disk: %v", subject, err)
		}
	}
	list, err := pull(nc, "S", "C", 10, 0)
	if err != nil || len(list) != 10 {
		t.Fatalf("read %d messages, %v", len(list), err)
	}
	confirmed, err := nc.SubscribeSync(nats.NewInbox())
	harness.Must(t, err)
	harness.Must(t, nc.PublishRequest(list[0].Reply, confirmed.Subject, []byte("+ACK")))
	var info streamInfo
	harness.Must(t, api(nc, "STREAM.INFO.S", nil, &info)) // comes after the confirmation, if there is one
	if n, _, _ := confirmed.Pending(); n > 0 {
		t.Error("an acknowledgement was confirmed and cannot be written")
	}
	s.Kill()

	nc = open(t, start(t, dir))
	harness.Must(t, api(nc, "STREAM.INFO.S", nil, &info))
	if info.State.Messages < 100 || info.State.Messages > 101 {
		t.Fatalf("100 messages were acknowledged, %d are there", info.State.Messages)
	}
	if list, err := pull(nc, "S", "C", 100, 0); err != nil || len(list) != 100 || string(list[99].Data) != "99" {
		t.Errorf("read %d messages, %v", len(list), err)
	}
}
