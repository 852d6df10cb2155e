package store

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// onDisk returns a stream on a real disk with sealed blocks, trimmed.
func onDisk(t *testing.T, n int) (s *Messages, o Options, f Files, root string) {
	root = t.TempDir()
	fsys, err := vfs.OpenDisk(root, vfs.DiskOptions{})
	if err != nil {
		t.Fatal(err)
	}
	o = Options{BlockBytes: 64 << 10, ChunkBytes: 16 << 10}
	f = Files{FS: fsys, Dir: "s", FlushBytes: 32 << 10}
	if s, _, err = Open(o, f); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if _, err := s.Append(message(200, i%7)); err != nil {
			t.Fatal(err)
		}
	}
	s.Checkpoints().Request()
	for j := s.Work(); j != nil; j = s.Work() {
		j.Run()
		s.Finish(j)
	}
	s.Trim(0)
	s.Trim(0)
	return s, o, f, root
}

// On a real disk everything is there again, read through mappings.
func TestRealDisk(t *testing.T) {
	const n = 3000
	s, o, f, _ := onDisk(t, n)
	s.Close()
	s, report, err := Open(o, f)
	if err != nil || len(report.Damage) > 0 {
		t.Fatalf("%v, %+v", err, report)
	}
	defer s.Close()
	var m Message
	for seq := Seq(1); seq <= n; seq++ {
		if err := s.Load(seq, &m); err != nil || m.Seq != seq || len(m.Payload) != 200 {
			t.Fatalf("load %d: %v", seq, err)
		}
	}
	if s.blocks[0].mapping == nil {
		t.Error("sealed blocks are not mapped")
	}
}

// A file that is cut under its mapping is an error, not the end of the process.
func TestTruncatedMapping(t *testing.T) {
	s, _, _, root := onDisk(t, 3000)
	defer s.Close()
	var m Message
	if err := s.Load(1, &m); err != nil {
		t.Fatal(err)
	}
	b := s.blocks[0]
	if err := os.Truncate(filepath.Join(root, "s", b.key().Name()), vfs.BlockSize); err != nil {
		t.Fatal(err)
	}
	bad := 0
	for seq := b.first; seq < b.next(); seq++ {
		if err := s.Load(seq, &m); errors.Is(err, ErrCorrupt) {
			bad++
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if bad == 0 {
		t.Error("nothing was missed")
	}
	if err := s.Load(b.next(), &m); err != nil {
		t.Errorf("the next block: %v", err)
	}
}

// The columns of a block that grows are written in few parts, and together with the
// last checkpoint they are all that is read when it is opened again.
func TestColumnsInParts(t *testing.T) {
	const checkpoints = 60
	f := Files{FS: simfs.NewMem(), Dir: "s"}
	s, _, err := Open(Options{}, f)
	if err != nil {
		t.Fatal(err)
	}
	most, seq := 0, Seq(0)
	for i := range checkpoints {
		for range 100 {
			m := message(1000, int(seq)%(i+1)) // new subjects come all the time
			if seq, err = s.Append(m); err != nil {
				t.Fatal(err)
			}
		}
		if i == checkpoints-1 {
			s.Checkpoints().RequestLast()
		} else {
			s.Checkpoints().Request()
		}
		for runJob(s) {
		}
		most = max(most, len(s.blocks[0].parts))
	}
	if last := len(s.blocks[0].parts); len(s.blocks) != 1 || most < 3 || most > 7 || last < 2 {
		t.Fatalf("%d blocks, %d parts at most, %d at the end", len(s.blocks), most, last)
	}
	want := *s.blocks[0].ix
	s.Close()
	again, report, err := Open(Options{}, f)
	if err != nil || len(report.Damage) > 0 {
		t.Fatal(err, report)
	}
	defer again.Close()
	b := again.blocks[0]
	if b.indexed() != len(b.chunks) {
		t.Errorf("columns of %d of %d chunks are there", b.indexed(), len(b.chunks))
	}
	if !slices.Equal(b.ix.Offset, want.Offset) || !slices.Equal(b.ix.Subject, want.Subject) ||
		!slices.Equal(b.ix.Back, want.Back) || !reflect.DeepEqual(b.ix.Names, want.Names) {
		t.Error("other columns came back")
	}
}

// Writing does not look again at blocks that are on disk, and does at one that has
// something to write.
func TestSavedBlocks(t *testing.T) {
	s, _, _, _ := onDisk(t, 3000)
	defer s.Close()
	checkpoint := func() {
		s.Checkpoints().Request()
		for runJob(s) {
		}
	}
	checkpoint()
	if last := s.blocks[len(s.blocks)-1]; len(s.blocks) < 5 || s.flusher.saved < last.first {
		t.Fatalf("of %d blocks, those before %d are looked at no more; the last begins with %d", len(s.blocks), s.flusher.saved, last.first)
	}
	second := s.blocks[1]
	if err := s.repairer.remake(second); err != nil {
		t.Fatal(err)
	}
	checkpoint()
	if second.indexDue {
		t.Error("columns that were due are not written")
	}
}

// A stream whose last block is sealed and on disk, and which gets its first key, takes a
// message and is rewritten: that comes to an end.
func TestFirstKeyBehindSealedBlock(t *testing.T) {
	f := Files{FS: simfs.NewMem(), Dir: "s"}
	s, _, err := Open(Options{}, f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Append(message(100, 1)); err != nil {
		t.Fatal(err)
	}
	s.seal(s.blocks[0])
	s.Checkpoints().Request()
	for runJob(s) {
	}
	s.Close()
	f.Keys = []Key{DeriveKey(AES, "secret", "a", "b")}
	if s, _, err = Open(Options{}, f); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.Append(message(100, 1)); err != nil {
		t.Fatal(err)
	}
	for n := 0; s.Checkpoints().Stale(); n++ {
		if s.Checkpoints().Request(); n == 10 {
			t.Fatal("the stream is still not as it should be")
		}
		for range 20 {
			runJob(s)
		}
	}
}
