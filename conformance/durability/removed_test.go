package durability

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// removeAll removes what matches the patterns below a folder.
func removeAll(patterns ...string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		for _, pattern := range patterns {
			names, err := filepath.Glob(filepath.Join(dir, pattern))
			if err != nil || len(names) == 0 {
				t.Fatalf("nothing is %s: %v", pattern, err)
			}
			for _, name := range names {
				harness.Must(t, os.RemoveAll(name))
			}
		}
	}
}

// Another program removes, moves or replaces files of a running server. The server notices that
// without a request. It writes the files again, or refuses messages and is unhealthy. After a
// kill or a stop, the next server starts, and has every message whose file is left.
func TestFilesAreRemoved(t *testing.T) {
	move := func(t *testing.T, dir string) { harness.Must(t, os.Rename(dir, dir+".moved")) }
	const stream = "streams/*/"
	cases := []struct {
		name   string
		harm   func(t *testing.T, dir string)
		back   []string // the server goes on, and these files come back
		remain int      // messages after the restart; -1: no stream; 0: it is not opened
	}{
		{"folder", removeAll("."), nil, -1},
		{"content", removeAll("*"), nil, -1},
		{"moved", move, nil, -1},
		{"replaced", func(t *testing.T, dir string) { move(t, dir); harness.Must(t, os.Mkdir(dir, 0o700)) }, nil, -1},
		{"log", removeAll("log"), nil, 2},
		{"segments", removeAll("log/seg-*"), nil, 2},
		{"log and catalog", removeAll("log", "catalog.?"), nil, 2},
		{"block", removeAll(stream + "messages/*.blk"), nil, 1},
		{"stream", removeAll("streams/*"), nil, 0},
		{"catalog and lock", removeAll("catalog.?", "lock"), []string{"catalog.a", "catalog.b", "lock"}, 3},
		{"states", removeAll(stream+"messages/state.?", stream+"consumers"), []string{stream + "messages/state.b", stream + "consumers/*.b"}, 3},
	}
	// All cases wait for their servers at the same time.
	var checks []func(*testing.T)
	for i, c := range cases {
		top := t.TempDir()
		dir := filepath.Join(top, "jetstream")
		s := start(t, top)
		nc := open(t, s)
		harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil))
		harness.Must(t, api(nc, "CONSUMER.CREATE.S.C",
			object{"stream_name": "S", "config": object{"durable_name": "C", "ack_policy": "explicit"}}, nil))
		harness.Must(t, ask(nc, "s", []byte("in a block"), nil))
		_, err := pull(nc, "S", "C", 1, 0)
		harness.Must(t, err)
		s.Stop()
		s = start(t, top)
		nc = open(t, s)
		harness.Must(t, ask(nc, "s", []byte("in the log"), nil))
		c.harm(t, dir)
		there := func(pattern string) {
			harness.Poll(t, c.name+": "+pattern+" is written again", func() bool {
				names, _ := filepath.Glob(filepath.Join(dir, pattern))
				return len(names) > 0
			})
		}
		checks = append(checks, func(t *testing.T) {
			for _, pattern := range c.back {
				there(pattern)
			}
			if c.back == nil {
				harness.Poll(t, "healthz tells of it", func() bool {
					code, text := healthz(t, s)
					return code == 503 && strings.Contains(text, "by another program")
				})
			}
			if err := ask(nc, "s", []byte("later"), nil); (c.back == nil && !refusedFor(err, 10077)) || (c.back != nil && err != nil) {
				t.Errorf("a message afterwards: %v", err)
			}
			_ = api(nc, "STREAM.CREATE.T", object{"name": "T"}, nil) // it must leave nothing that keeps a server from starting
			if c.name == "log" {
				there("log/meta")
				there("log/seg-*.log")
			}
			if c.name == "log" || c.back != nil || (c.remain < 0 && i%2 == 0) {
				s.Kill()
			} else {
				s.Stop()
			}
			nc := open(t, start(t, top))
			var info streamInfo
			err := api(nc, "STREAM.INFO.S", nil, &info)
			if c.remain == 0 { // nothing tells what the stream has lost, so it is not opened
				if err == nil {
					t.Errorf("after a restart: %+v", info.State)
				}
			} else if (c.remain < 0 && !refusedFor(err, 10059)) || (c.remain >= 0 && (err != nil || info.State.Messages != uint64(c.remain))) {
				t.Errorf("after a restart: %+v, %v", info.State, err)
			}
			var consumer consumerInfo
			if c.remain >= 2 {
				if err := api(nc, "CONSUMER.INFO.S.C", nil, &consumer); err != nil || consumer.AckPending != 1 {
					t.Errorf("the consumer after a restart: %+v, %v", consumer, err)
				}
			}
		})
	}
	for i, check := range checks {
		t.Run(cases[i].name, check)
	}
}

// A second server on a folder says which process has the folder, and what to do.
func TestFolderIsShared(t *testing.T) {
	dir := t.TempDir()
	first := start(t, dir)
	second := harness.Launch(t, harness.Peregrine, "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", dir)
	if code := second.Exit(); code != 1 {
		t.Errorf("exit code %d", code)
	}
	second.Await(fmt.Sprintf(`another server uses this folder .*process %d on host .*store_dir of its own`, first.PID()))
}
