package promise

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

var saveRelease = flag.Bool("save-release", false, "write the data directory and the backup of the previous release to testdata")

var savedObject = strings.Repeat("an object of several chunks ", 20_000)

// An archive has the data directory of a killed server, and the encrypted backup repository of that server.
func TestSavedReleases(t *testing.T) {
	if *saveRelease {
		save(t, "testdata/"+harness.PreviousRelease+".zip")
	}
	for _, release := range []string{"98f9f1c4", "5b5ef353", harness.PreviousRelease} {
		dir := t.TempDir()
		archive, err := zip.OpenReader("testdata/" + release + ".zip")
		harness.Must(t, err)
		harness.Must(t, errors.Join(os.CopyFS(dir, archive), archive.Close()))
		t.Run(release+"/directory", func(t *testing.T) { checkContent(t, filepath.Join(dir, "data")) })
		t.Run(release+"/backup", func(t *testing.T) {
			restored := filepath.Join(dir, "restored")
			conf := configFile(t, dir)
			for _, args := range [][]string{{"backup", "check", "-c", conf}, {"backup", "restore", "-c", conf, "--into", restored}} {
				if out, err := exec.CommandContext(t.Context(), harness.Binary(t, harness.Peregrine), args...).CombinedOutput(); err != nil {
					t.Fatalf("%v: %v\n%s", args, err, out)
				}
			}
			checkContent(t, restored)
		})
	}
}

func checkContent(t *testing.T, dir string) {
	js := connect(t, harness.Start(t, harness.Peregrine, "-js", "-sd", dir))
	for seq := uint64(1); seq <= 20; seq++ {
		m, err := js.GetMsg("ORDERS", seq)
		if seq == 5 {
			if !errors.Is(err, nats.ErrMsgNotFound) {
				t.Errorf("the deleted message: %v", err)
			}
			continue
		}
		harness.Must(t, err)
		id := fmt.Sprint(seq)
		if m.Subject != "orders."+id || string(m.Data) != "order "+id || m.Header.Get(nats.MsgIdHdr) != id {
			t.Errorf("message %d is %+v", seq, m)
		}
	}
	c, err := js.ConsumerInfo("ORDERS", "worker")
	harness.Must(t, err)
	if c.AckFloor.Stream != 1 || c.Delivered.Stream != 3 || c.NumAckPending != 1 || c.NumPending != 16 {
		t.Errorf("the consumer is %+v", c)
	}
	files, err := js.ObjectStore("FILES")
	harness.Must(t, err)
	if got, err := files.GetString("large"); err != nil || got != savedObject {
		t.Errorf("the object has %d bytes: %v", len(got), err)
	}
	if ack, err := js.Publish("orders.new", nil); err != nil || ack.Sequence != 21 {
		t.Errorf("a new message: %+v, %v", ack, err)
	}
}

func save(t *testing.T, name string) {
	previous, ok := harness.PreviousBinary(t)
	if !ok {
		t.Fatal("this checkout has no history")
	}
	dir := t.TempDir()
	conf := configFile(t, dir)
	server := harness.StartProgram(t, previous, "-c", conf)
	js := connect(t, server)
	publish := func(first, last int) {
		for i := first; i <= last; i++ {
			_, err := js.Publish(fmt.Sprint("orders.", i), fmt.Append(nil, "order ", i), nats.MsgId(fmt.Sprint(i)))
			harness.Must(t, err)
		}
	}
	awaitBackup := func(want string) {
		harness.Poll(t, "a backup with the message counts "+want, func() bool {
			var listing struct{ Streams []struct{ Messages int } }
			out, err := exec.Command(previous, "backup", "list", "-c", conf, "--json").Output()
			return err == nil && json.Unmarshal(out, &listing) == nil && fmt.Sprint(listing.Streams) == want
		})
	}
	files, err := js.CreateObjectStore(&nats.ObjectStoreConfig{Bucket: "FILES"})
	harness.Must(t, err)
	_, err = files.PutString("large", savedObject)
	harness.Must(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Compression: nats.S2Compression})
	harness.Must(t, err)
	publish(1, 10)
	awaitBackup("[{6} {10}]")
	server.Stop() // writes a checkpoint; the later changes are only in the commit log

	server = harness.StartProgram(t, previous, "-c", conf)
	js = connect(t, server)
	worker, err := js.PullSubscribe("orders.>", "worker", nats.AckWait(800_000*time.Hour))
	harness.Must(t, err)
	batch, err := worker.Fetch(3)
	harness.Must(t, err)
	harness.Must(t, errors.Join(batch[0].AckSync(), batch[2].AckSync(), js.DeleteMsg("ORDERS", 5)))
	publish(11, 20)
	awaitBackup("[{6} {19}]")
	server.Kill()

	var saved bytes.Buffer
	w := zip.NewWriter(&saved)
	harness.Must(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	harness.Must(t, os.WriteFile(name, saved.Bytes(), 0o644))
}

func configFile(t *testing.T, dir string) string {
	return harness.File(t, "server.conf", fmt.Sprintf("jetstream { store_dir: %q }\nperegrine { backup { to: %q, every: 1s, key_file: %q } }",
		filepath.Join(dir, "data"), filepath.Join(dir, "backup"), harness.File(t, "key", "the key of the saved backup\n")))
}

func connect(t *testing.T, s *harness.Server) nats.JetStreamContext {
	js, err := harness.Connect(t, s).JetStream(nats.MaxWait(harness.Patience))
	harness.Must(t, err)
	return js
}
