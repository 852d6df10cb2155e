package overlay

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// Operations on an overlay have the same results as on the file system below, which stays unchanged.
func TestOverlayLeavesWhatIsBelow(t *testing.T) {
	below := simfs.NewMem()
	must(t, below.MkdirAll("d"))
	long := bytes.Repeat([]byte("0123456789"), 2000)
	initial := map[string][]byte{"d/written": long, "d/renamed": []byte("r"), "d/removed": []byte("x"), "d/same": long, "d/cut": long}
	for name, content := range initial {
		must(t, vfs.WriteFile(below, name, content))
	}
	o, err := New(below)
	must(t, err)
	defer o.Close()

	open := func(name string, flag vfs.Flag) vfs.File {
		f, err := o.Open(name, flag)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	write := func(f vfs.File, p string, off int64) {
		_, err := f.WriteAt([]byte(p), off)
		must(t, err)
	}
	f := open("d/written", vfs.Write)
	write(f, "WW", vfs.BlockSize-1)
	write(f, "tail", int64(len(long)))
	want := append(slices.Clone(long), "tail"...)
	copy(want[vfs.BlockSize-1:], "WW")
	wantContent(t, o, "d/written", string(want))
	write(open("d/same", vfs.Write), string(long[100:200]), 100)
	cut := open("d/cut", vfs.Write)
	must(t, cut.Truncate(5000))
	must(t, cut.Truncate(9000))
	wantContent(t, o, "d/cut", string(long[:5000])+string(make([]byte, 4000)))
	must(t, o.MkdirAll("q"))
	must(t, o.Rename("d/renamed", "q/renamed"))
	must(t, o.Remove("d/removed"))
	write(open("d/removed", vfs.Create), "anew", 0)
	must(t, o.Rename("d", "e"))
	must(t, o.Rename("e", "d"))

	got, err := o.Changes()
	must(t, err)
	wantChanges := []Change{
		{Name: "d/cut", From: "d/cut", Kind: Written, Size: 9000},
		{Name: "d/removed", From: "d/removed", Kind: Removed},
		{Name: "d/removed", Kind: Created, Size: 4, Ranges: []Range{{0, 4}}},
		{Name: "d/written", From: "d/written", Kind: Written, Size: int64(len(want)),
			Ranges: []Range{{0, 2 * vfs.BlockSize}, {4 * vfs.BlockSize, int64(len(want))}}},
		{Name: "q/renamed", From: "d/renamed", Kind: Renamed, Size: 1},
	}
	if fmt.Sprint(got) != fmt.Sprint(wantChanges) {
		t.Errorf("changes\n%v, want\n%v", got, wantChanges)
	}
	for name, content := range map[string][]byte{"d/written": long, "d/renamed": []byte("r"), "d/removed": []byte("x"), "d/cut": long} {
		wantContent(t, below, name, string(content))
	}
}

// Random calls answer alike on an overlay of some files and on a copy of them.
func TestOverlayAgainstMem(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.Of(t, 1), 0))
	for range 50 {
		below := simfs.NewMem()
		for i := range 3 {
			must(t, vfs.WriteFile(below, fmt.Sprint(i), randomBytes(random, 3*vfs.BlockSize)))
		}
		o, err := New(below)
		must(t, err)
		plain := below.Clone()
		for range 60 {
			overlayStep(t, random, o, plain)
		}
		for i := range 3 {
			same(t, fmt.Sprint(i), o, plain)
		}
	}
}

func randomBytes(random *rand.Rand, most int) []byte {
	b := make([]byte, random.IntN(most))
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return b
}

func overlayStep(t *testing.T, random *rand.Rand, a, b vfs.FS) {
	name, off, size := fmt.Sprint(random.IntN(3)), random.Int64N(3*vfs.BlockSize), random.Int64N(4*vfs.BlockSize)
	data, op := randomBytes(random, 2*vfs.BlockSize), random.IntN(5)
	other := fmt.Sprint(random.IntN(3))
	step := func(fsys vfs.FS) error {
		switch op {
		case 0:
			return fsys.Rename(name, other)
		case 1:
			return fsys.Remove(name)
		}
		f, err := fsys.Open(name, vfs.Create)
		if err != nil {
			return err
		}
		defer f.Close()
		switch op {
		case 2:
			return f.Truncate(size)
		case 3:
			return f.Allocate(off, size+1)
		}
		_, err = f.WriteAt(data, off)
		return err
	}
	if x, y := step(a), step(b); (x == nil) != (y == nil) {
		t.Fatalf("op %d: %v and %v", op, x, y)
	}
	same(t, name, a, b)
}

func same(t *testing.T, name string, a, b vfs.FS) {
	t.Helper()
	x, errX := vfs.ReadFile(a, name, 1<<20)
	y, errY := vfs.ReadFile(b, name, 1<<20)
	if (errX == nil) != (errY == nil) || !bytes.Equal(x, y) {
		t.Fatalf("%s differs: %d and %d bytes, %v, %v", name, len(x), len(y), errX, errY)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantContent(t *testing.T, fsys vfs.FS, name, want string) {
	t.Helper()
	got, err := vfs.ReadFile(fsys, name, 1<<20)
	must(t, err)
	if string(got) != want {
		t.Fatalf("%s holds %q, want %q", name, got, want)
	}
}
