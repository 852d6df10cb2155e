package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// syncing says whether the servers of a scenario have JetStream, and what they write to
// disk before they acknowledge a message.
type syncing uint8

const (
	syncNothing  syncing = iota // no JetStream
	syncDefaults                // as each server does on its own
	syncAlways                  // both have `sync_interval: always`
	syncInterval                // both have `sync_interval: "2m"`
)

// texts of reports; the first word stands for the rest in tables.
var syncTexts = [...]string{
	syncNothing:  "none (core messages, nothing stored)",
	syncDefaults: "default (Peregrine syncs before each acknowledgement, nats-server every two minutes)",
	syncAlways:   "always (both servers sync before each acknowledgement)",
	syncInterval: "2m (both servers acknowledge first and sync every two minutes)",
}

// syncing returns Sync, also for the groups that start their servers with JetStream by themselves.
func (s *Scenario) syncing() syncing {
	if s.Sync == syncNothing && !s.coreOnly && slices.Contains([]string{groupEveryday, groupQueues, groupEdges, groupBackup}, s.Group) {
		return syncDefaults
	}
	return s.Sync
}

// withFsync returns copies of scenarios in which both servers sync before each acknowledgement.
func withFsync(scenarios []*Scenario) (copies []*Scenario, err error) {
	for _, s := range scenarios {
		if s.Group != groupStreams && s.Group != groupReplicated {
			return nil, fmt.Errorf("--fsync needs --scenario with only js- and replicated- scenarios, not %s", s.Name)
		}
		synced := *s
		synced.Sync = syncAlways
		synced.AtLeast = max(s.AtLeast, syncedAtLeast)
		copies = append(copies, &synced)
	}
	return copies, nil
}

// syncedAtLeast is the shortest run with syncAlways. The reference then answers a whole window at once, several times a second.
const syncedAtLeast = 2 * time.Second

// store is the place of a server's streams.
type store struct {
	args   []string // make the server use it
	dir    string   // for other files of the run
	data   string   // the server's store_dir
	note   string   // names the file system, if the scenario depends on it
	remove func()   // deletes all of it
}

// storage gives the server of a scenario a folder for its streams and a configuration
// that names it.
func (b *Bench) storage(s *Scenario, c Command) (*store, error) {
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "server.conf")
	st := &store{args: []string{"-c", path}, dir: dir, data: filepath.Join(dir, "store"), remove: func() { os.RemoveAll(dir) }}
	settings := "  max_file_store: 64GB\n"
	if s.smallDisk {
		settings = "" // each server derives its limit from the disk
		if err := b.moveToSmallDisk(st); err != nil {
			st.remove()
			return nil, err
		}
	}
	switch s.Sync {
	case syncAlways:
		settings += "  sync_interval: always\n"
	case syncInterval:
		settings += "  sync_interval: \"2m\"\n"
	}
	text := fmt.Sprintf("jetstream {\n  store_dir: %q\n%s}\n", st.data, settings)
	if s.memoryLimit > 0 && c.Peregrine {
		text += fmt.Sprintf("peregrine { memory_limit: %d }\n", s.memoryLimit)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		st.remove()
		return nil, err
	}
	return st, nil
}
