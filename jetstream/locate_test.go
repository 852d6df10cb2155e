package jetstream

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"peregrine/internal/vfs"
)

func TestMoveDataBetweenFileSystems(t *testing.T) {
	old, state := t.TempDir(), t.TempDir()
	data := filepath.Join(old, folder)
	files := fstest.MapFS{"catalog.a": {Data: []byte("catalog")}, "streams/1/messages/1.blk": {Data: make([]byte, 3<<20+1)}}
	interrupted := fstest.MapFS{folder + partSuffix + "/stale": {}}
	if err := errors.Join(os.CopyFS(data, files), os.CopyFS(state, interrupted)); err != nil {
		t.Fatal(err)
	}
	noRename := func(_, _ string) error { return errors.New("another file system") }

	disk, err := vfs.OpenDisk(data, vfs.DiskOptions{})
	if err != nil {
		t.Fatal(err)
	}
	lock, err := disk.Lock(lockFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := moveData(data, state, noRename); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("the data of a running server: %v", err)
	}
	lock.Close()

	if err := moveData(data, state, noRename); err != nil {
		t.Fatal(err)
	}
	for name, file := range files {
		if got, err := os.ReadFile(filepath.Join(state, folder, name)); err != nil || string(got) != string(file.Data) {
			t.Errorf("%s has %d bytes: %v", name, len(got), err)
		}
	}
	for _, pattern := range []string{filepath.Join(old, "*"), filepath.Join(state, "*", "stale")} {
		if left, _ := filepath.Glob(pattern); len(left) > 0 {
			t.Errorf("%q is left", left)
		}
	}
}
