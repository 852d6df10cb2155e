package durability

import (
	"io/fs"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

// TestNewFolders: a power cut does not remove the folders of a new store. For that, each of them needs a sync of
// its parent after it was made; those above the data even before the first message is acknowledged.
func TestNewFolders(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	harness.Must(t, err)
	store := filepath.Join(top, "a", "b", "c")
	disk := newSyncs(t)
	server := harness.Run(t, harness.Peregrine,
		append(disk.launcher(t), harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", store)...)
	next(t, server, 1)
	// it has tried the other way, which the launcher forbids
	server.Await(`The commit log writes on a thread of its own: (io_setup|the file system)`)
	nc := open(t, server)
	harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil))
	harness.Must(t, ask(nc, "s", []byte("hello"), nil))
	logs, err := filepath.Glob(filepath.Join(store, "*", "log"))
	if err != nil || len(logs) != 1 {
		t.Fatalf("logs %v, %v", logs, err)
	}
	for dir := logs[0]; dir != top; dir = filepath.Dir(dir) {
		if _, ok := disk.kept.Load(dir); !ok {
			t.Errorf("%s may vanish with an acknowledged message", dir)
		}
	}
	if code := server.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	harness.Must(t, filepath.WalkDir(top, func(name string, e fs.DirEntry, err error) error {
		if _, ok := disk.kept.Load(name); err == nil && e.IsDir() && name != top && !ok {
			t.Errorf("%s may vanish", name)
		}
		return err
	}))
}
