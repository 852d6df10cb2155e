package engine

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

var saveFormat = flag.Bool("save-format", false, "write testdata/v2.zip and testdata/v2.txt; never after their release")

// The directory of a member after a power cut opens with all its content. Group 1 has a checkpoint and
// later entries, group 2 has only records in the log, and group 3 was in memory.
func TestSavedDirectoryOfVersion2(t *testing.T) {
	if *saveFormat {
		saveVersion2(t)
	}
	disk := unpack(t, "testdata/v2.zip", ".")
	c := newCluster(t, 1, func(c *cluster) { c.history = nil })
	n := c.nodes[0]
	n.disk = disk
	n.open()
	want, err := os.ReadFile("testdata/v2.txt")
	must(t, err)
	if got := describeSaved(t, n); got != string(want) {
		t.Fatal(difference(string(want), got))
	}
	if n.replicas[1].g.Err() != nil || n.replicas[2].g.Err() != nil || !errors.Is(n.replicas[3].g.Err(), raft.ErrLostState) {
		t.Fatalf("errors: %v, %v, %v", n.replicas[1].g.Err(), n.replicas[2].g.Err(), n.replicas[3].g.Err())
	}
}

func describeSaved(t *testing.T, n *node) (text string) {
	for id := range raft.GroupID(2) {
		g := n.replicas[id+1].g
		s := g.Raft().Status()
		text += fmt.Sprintf("group %d, term %d, last entry %d, voters %v\n%s", s.Group, s.Term, s.Last, s.Members.Voters, dumpGroup(t, g))
		g.KeptIDs(func(id []byte, seq store.Seq, at int64) { text += fmt.Sprintln("id", string(id), seq, at) })
	}
	n.replicas[3].g.Stream().Consumers(func(x *ConsumerAsset) { text += fmt.Sprintln("group 3:", string(x.Meta())) })
	return text
}

func saveVersion2(t *testing.T) {
	c := newCluster(t, 7, func(c *cluster) { c.options.Log.PressureBytes, c.options.Log.LiveBytesMax = 4<<20, 8<<20 })
	fill := func(id raft.GroupID) {
		for range 15 {
			c.commit(id, c.anything)
		}
		c.commit(id, func(g *Group) {
			must(t, g.Stream().Messages.SetLimits(store.Limits{MaxMsgs: 30, IgnoreTTL: true}))
			c.publish(3, 50)(g)
			_, last := g.Stream().Messages.Bounds()
			g.KeepID(fmt.Append(nil, "id-", last), last, c.now, c.now+int64(time.Hour))
			g.SetValue("name", fmt.Append(nil, last))
		})
	}
	n := c.nodes[0]
	c.create(1)
	fill(1)
	n.do(n.replicas[1].g.wantCheckpoint)
	fill(1)
	c.create(2)
	fill(2)
	c.stream.Memory = true
	c.create(3)
	c.commit(3, func(g *Group) { g.Stream().Shard().CreateConsumer(g.Stream(), []byte("in memory")) })
	for id := range raft.GroupID(2) { // a replica stores the commit of an entry with the next one
		c.commit(id+1, func(g *Group) { g.Tell([]byte("end")) })
		c.agree(id + 1)
	}
	must(t, os.MkdirAll("testdata", 0o755))
	must(t, os.WriteFile("testdata/v2.txt", []byte(describeSaved(t, n)), 0o644))
	n.crash(0)
	pack(t, "testdata/v2.zip", contents(t, n.disk, "."))
}

// unpack returns a disk with the files below a folder of an archive.
func unpack(t *testing.T, name, folder string) *simfs.Mem {
	archive, err := zip.OpenReader(name)
	must(t, err)
	defer archive.Close()
	disk := simfs.NewMem()
	for _, f := range archive.File {
		if inner, ok := strings.CutPrefix(f.Name, folder+"/"); ok || folder == "." {
			data, err := fs.ReadFile(archive, f.Name)
			must(t, err)
			must(t, disk.MkdirAll(path.Dir(inner)))
			must(t, vfs.WriteFile(disk, inner, data))
		}
	}
	return disk
}

func pack(t *testing.T, to string, files map[string]string) {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		w, err := archive.Create(path.Clean(name))
		must(t, err)
		_, err = w.Write([]byte(files[name]))
		must(t, err)
	}
	must(t, archive.Close())
	must(t, os.WriteFile(to, out.Bytes(), 0o644))
}
