package probe

import (
	"os"
	"path/filepath"
	"testing"
)

// The engine replaces files while Forget runs, so a listed file may be gone when Forget
// opens it. A link without a target behaves the same.
func TestForgetMissingFile(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(dir, "none"), filepath.Join(dir, "gone")); err != nil {
		t.Fatal(err)
	}
	if err := Forget(dir); err != nil {
		t.Error(err)
	}
}
