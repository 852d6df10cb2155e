package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// All directories above a new root are synced, also when an earlier start made it and
// came no further; those above a root in use are left alone.
func TestNewRoot(t *testing.T) {
	top := t.TempDir()
	root := filepath.Join(top, "a", "b", "c")
	var synced []string
	note := func(dir string) error {
		synced = append(synced, dir)
		return nil
	}
	for range 2 {
		synced = nil
		if err := makeRoot(root, 0o750, note); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{filepath.Join(top, "a", "b"), filepath.Join(top, "a"), top,
			filepath.VolumeName(top) + string(filepath.Separator)} {
			if !slices.Contains(synced, dir) {
				t.Errorf("%s is not synced: %v", dir, synced)
			}
		}
	}
	failure := errors.New("no")
	if err := makeRoot(root, 0o750, func(string) error { return failure }); err != failure {
		t.Errorf("a failed sync: %v", err)
	}
	if err := os.WriteFile(filepath.Join(root, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	synced = nil
	if err := makeRoot(root, 0o750, note); err != nil || len(synced) > 0 {
		t.Errorf("%v, synced %v", err, synced)
	}
	if _, err := OpenDisk(filepath.Join(top, "d", "e"), DiskOptions{}); err != nil {
		t.Error(err)
	}
}
