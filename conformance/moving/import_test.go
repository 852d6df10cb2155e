package moving

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

var record = flag.String("record", "", "write testdata with this nats-server")

// move imports the folder of a stopped nats-server and compares Peregrine with want. Then both servers go on
// from there.
func (s *site) move(want map[string]string) (output string) {
	t := s.t
	before := s.files("jetstream")
	output = s.peregrine(0, "store import", "Imported and verified")
	ours := s.start(harness.Peregrine)
	got := report(t, ours)
	gotLater := goOn(t, ours)
	ours.Stop()
	if ours.Log.Count(`\[(WRN|ERR)\].*(JetStream|nats-server)`) > 0 {
		t.Errorf("Peregrine complains:\n%s", ours.Log.Tail(60))
	}
	s.peregrine(0, "store check "+s.dir)
	if s.files("jetstream") != before {
		t.Error("the files of nats-server have changed")
	}
	if s.back != nil {
		s.back()
	}
	theirs := harness.Start(t, harness.Reference, "-c", s.config, "-m", "-1")
	theirs.Await("Server is ready")
	same(t, want, got)
	same(t, goOn(t, theirs), gotLater)
	if health := harness.Page(t, theirs, "/healthz"); health["status"] != "ok" {
		t.Errorf("nats-server is not healthy beside the imported data: %v", health)
	}
	return output
}

func TestAfterARegularStop(t *testing.T) {
	for name, keys := range map[string]string{"plain": "", "chacha": "key: first", "aes": "key: first, cipher: aes"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, keys)
			old := s.start(harness.Reference)
			fill(t, old)
			fillNewer(t, old)
			// Only the file of positions tells where this source is.
			connect(t, old, accounts[1]).api("STREAM.PURGE.SOURCED", "")
			want := report(t, old)
			// nats-server goes on counting a message that has reached the limit of deliveries as redelivered.
			delete(want, "APP/SPENT/once/num_redelivered")
			old.Stop()
			if out := s.move(want); strings.Contains(out, "note:") {
				t.Errorf("a sound folder has findings:\n%s", out)
			}
			secret := bytes.Contains(s.content("jetstream.peregrine"), []byte(text(57, 57*57%1700)))
			if secret != (keys == "") {
				t.Errorf("a payload is in the clear: %v", secret)
			}
		})
	}
}

func (s *site) content(folder string) (all []byte) {
	harness.Must(s.t, filepath.WalkDir(filepath.Join(s.dir, folder), func(name string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(name) // a folder has none
		all = append(all, content...)
		return err
	}))
	return all
}

var position = regexp.MustCompile(`/(delivered|ack_floor|num_pending|num_ack_pending|num_redelivered)\b`)

// After a kill, the index is missing or old, and limits have removed messages without a trace.
func TestAfterAKill(t *testing.T) {
	for name, restart := range map[string]bool{"no index": false, "old index": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			old := s.start(harness.Reference)
			fill(t, old)
			if restart {
				old.Stop()
				old = s.start(harness.Reference)
				c := connect(t, old, accounts[0])
				for i := range 40 {
					c.send("KV.key4", text(i, 20))
					c.send("PACKED.x", text(i, 900))
				}
				c.api("STREAM.MSG.DELETE.ORDERS", `{"seq":50,"no_erase":true}`)
				c.api("STREAM.PURGE.ORDERS", `{"filter":"ORDERS.3"}`)
			}
			want := report(t, old)
			old.Kill()
			// nats-server stores messages at once, but the positions of consumers a moment later.
			maps.DeleteFunc(want, func(at, _ string) bool { return position.MatchString(at) })
			delete(want, "APP/ORDERS/passing/created") // a restart of nats-server removes it from the file
			s.peregrine(0, "store import --dry-run", "as after a crash")
			s.move(want)
		})
	}
}

// The operator has changed key and cipher, and nats-server has not run since.
func TestWithAPreviousKey(t *testing.T) {
	t.Parallel()
	s := newSite(t, "key: first")
	old := s.start(harness.Reference)
	fill(t, old)
	want := report(t, old)
	old.Stop()
	s.configure("")
	s.peregrine(3, "store import", "the folder is encrypted")
	s.configure("key: second, cipher: aes")
	s.peregrine(2, "store import", "LOST: "+s.file("ORDERS"), "neither the encryption key nor the previous key")
	s.configure("key: second, prev_key: first, cipher: aes")
	s.back = func() { s.configure("key: first") } // nats-server loses its consumers if both change at once
	s.move(want)
}

// A message expires and a schedule fires after the move.
func TestTimersGoOn(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	old := s.start(harness.Reference)
	c := connect(t, old, accounts[0])
	c.stream("TIMED", `,"allow_msg_ttl":true,"allow_msg_schedules":true`)
	c.consumer("TIMED", "again", `,"ack_wait":1000000000,"filter_subject":"TIMED.work"`)
	c.send("TIMED.work", "a")
	c.take("TIMED", "again", 1)
	c.send("TIMED.brief", "b", "Nats-TTL", "2s")
	c.send("TIMED.plan", "c", "Nats-Schedule", "@at "+time.Now().Add(2*time.Second).UTC().Format(time.RFC3339), "Nats-Schedule-Target",
		"TIMED.due")
	old.Stop()
	s.peregrine(0, "store import")
	c = connect(t, s.start(harness.Peregrine), accounts[0])
	harness.Poll(t, "expiry and schedule", func() bool {
		subjects := c.api("STREAM.INFO.TIMED", `{"subjects_filter":">"}`)["state"].(object)["subjects"].(object)
		return len(subjects) == 2 && subjects["TIMED.due"] != nil && subjects["TIMED.work"] != nil
	})
	harness.Poll(t, "the second delivery", func() bool {
		msgs := c.fetch("TIMED", "again", 1)
		return len(msgs) == 1 && strings.HasPrefix(msgs[0].Reply, "$JS.ACK.TIMED.again.2.1.2.")
	})
}

func TestSavedFolders(t *testing.T) {
	for name, keys := range map[string]string{
		"2.10-stopped": "", "2.10-killed-aes": "key: first, cipher: aes",
		"2.11-stopped": "", "2.11-killed": "",
		"2.12-stopped": "", "2.12-killed": "",
		"2.14-stopped-chacha": "key: first", "2.14-killed": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			saved := "../../internal/formats/natsstore/testdata/" + name + ".zip"
			if *record != "" {
				recordFolder(t, keys, saved, name[:len("2.10")], strings.Contains(name, "killed"))
			}
			archive, err := zip.OpenReader(saved)
			harness.Must(t, err)
			defer archive.Close()
			s := newSite(t, keys)
			harness.Must(t, os.CopyFS(s.dir, archive))
			text, err := fs.ReadFile(archive, "report.json")
			harness.Must(t, err)
			var want map[string]string
			harness.Must(t, json.Unmarshal(text, &want))
			delete(want, "APP/SPENT/once/num_redelivered")      // nats-server keeps counting an exhausted message
			delete(want, "log/SOURCED/config/duplicate_window") // only Peregrine has this default with sources
			// These report 1 before any delivery, which equals the hidden step of a consumer that has begun.
			if name < "2.14" {
				want["APP/INTEREST/two/delivered/stream_seq"] = "0"
			}
			// Old versions read the clock again for the file of a consumer. goOn compares the stored time.
			maps.DeleteFunc(want, func(at, _ string) bool { return strings.HasSuffix(at, "/created") && strings.Count(at, "/") == 3 })
			s.move(want)
		})
	}
}

func recordFolder(t *testing.T, keys, saved, version string, kill bool) {
	s := newSite(t, keys)
	old := s.startProgram(*record)
	old.Await(`Version: +` + version)
	fill(t, old)
	if version >= "2.12" && !kill {
		fillNewer(t, old)
	}
	want := report(t, old)
	text, err := json.Marshal(want)
	harness.Must(t, err)
	if kill {
		s.awaitPositions(keys, want)
		old.Kill()
	} else {
		old.Stop()
	}
	harness.Must(t, os.WriteFile(filepath.Join(s.dir, "report.json"), text, 0o644))
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	harness.Must(t, archive.AddFS(os.DirFS(s.dir)))
	harness.Must(t, archive.Close())
	harness.Must(t, os.WriteFile(saved, out.Bytes(), 0o644))
}

// awaitPositions waits until the running nats-server has written the positions of its consumers. The files may be
// encrypted, so a second nats-server reads a copy of them.
func (s *site) awaitPositions(keys string, want map[string]string) {
	harness.Poll(s.t, "the positions of consumers on disk", func() bool {
		copied := newSite(s.t, keys)
		if os.CopyFS(copied.dir, os.DirFS(s.dir)) != nil {
			return false // the server has just replaced a file
		}
		reader := copied.startProgram(*record)
		defer reader.Kill()
		got := report(s.t, reader)
		for at, value := range want {
			if position.MatchString(at) && got[at] != value {
				s.t.Logf("%s is %s on disk, want %s", at, got[at], value)
				return false
			}
		}
		return true
	})
}
