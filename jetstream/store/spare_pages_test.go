package store

import (
	"runtime"
	"testing"

	"peregrine/internal/vfs"
)

// The collector does not count these buffers, so new ones beside the dropped ones could fill the memory before it runs.
func TestDroppedBuffersAreUsedUntilTheyAreFreed(t *testing.T) {
	var list pageList
	p := vfs.NewPages(writeBytes)
	list.Put(p)
	list.drop()
	if list.Get() != p || list.Get() != nil {
		t.Error("the dropped buffer is not used again once")
	}
	list.Put(p)
	list.drop()
	runtime.GC()
	if list.Get() != nil {
		t.Error("the list keeps a dropped buffer alive")
	}
}
