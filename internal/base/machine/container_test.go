package machine

import (
	"slices"
	"testing"
	"testing/fstest"

	"peregrine/internal/base/memory"
)

func TestContainerIsFollowed(t *testing.T) {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/pod/server\n")}}
	var sizes []int64
	w := &memoryWatch{cgroups: openContainer(root), resized: func(n int64) { sizes = append(sizes, n) }, previous: NoLimit}
	w.budget = memory.New(300, true)
	w.available.Store(NoLimit)
	check := func(file, text string, looks int, want ...int64) {
		t.Helper()
		root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		sizes = nil
		for range looks {
			w.look(300)
		}
		if !slices.Equal(sizes, want) {
			t.Errorf("resized to %v, want %v", sizes, want)
		}
	}
	check("pod/server/memory.max", "1600\n", 3, 1600)
	check("pod/server/memory.stat", "anon 350\nfile 900\nsock 70\nslab_unreclaimable 5\n", 3)
	if w.kernel.Load() != 75 {
		t.Errorf("the kernel has %d bytes", w.kernel.Load())
	}
	if limit := w.budget.RuntimeLimit(); limit != 280 {
		t.Errorf("the heap may have %d bytes, although sockets exceed their share by 20", limit)
	}
	check("pod/server/memory.stat", "anon 900\n", 1)
	check("pod/server/memory.stat", "anon 300\n", 3)
	check("pod/server/memory.stat", "anon 500\nshmem 100\n", 3, 1300) // a command in the container
	check("pod/memory.max", "3200\n", 3)
	check("pod/memory.stat", "anon 2500\n", 3, 1000) // a sibling
	if hasHiddenParents(root) {
		t.Error("the root is taken for a namespace")
	}
	check("memory.max", "max\n", 3)
	if !hasHiddenParents(root) {
		t.Error("a namespace is taken for the root")
	}
}
