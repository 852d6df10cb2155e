package store

import (
	"runtime"
	"testing"

	"peregrine/internal/vfs"
)

// A checkpoint that no opening could read must not replace the last one.
func TestOversizedStateIsRefused(t *testing.T) {
	untouched := vfs.NewPages(stateMax)
	defer runtime.KeepAlive(untouched)
	if content, err := new(disk).encodeState(untouched.Bytes()[:stateMax-stateHead], 1); err == nil {
		t.Fatalf("a state file of %d bytes", len(content))
	}
}
