//go:build unix

package backups

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/internal/protocols/objectstore"
)

func TestRootLeavesFilesToTheOwnerOfTheFolder(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const user = 65534
	dir := t.TempDir()
	store, _, err := objectstore.Open(objectstore.Options{To: dir})
	harness.Value(0, harness.Value(store, err).Put(t.Context(), "meta/first", nil))
	harness.Value(0, os.Chown(filepath.Join(dir, "meta"), user, user))
	harness.Value(0, store.Put(t.Context(), "meta/second", nil))
	if owner := harness.Value(os.Stat(filepath.Join(dir, "meta", "second"))).Sys().(*syscall.Stat_t).Uid; owner != user {
		t.Errorf("the file belongs to the user %d", owner)
	}
}
