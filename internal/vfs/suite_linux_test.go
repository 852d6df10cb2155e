package vfs_test

import (
	"errors"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

func TestSectorsBeginAtBlocks(t *testing.T) {
	disk, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
	if err != nil {
		t.Fatal(err)
	}
	small := simfs.NewMem()
	small.SetSector(512)
	for _, fsys := range []vfs.FS{disk, simfs.NewMem(), small} {
		file, err := fsys.Open("file", vfs.Create|vfs.Direct)
		if err != nil {
			t.Fatal(err)
		}
		p := vfs.Buffer(int(file.Sector()))
		t.Logf("%T has sectors of %d bytes", fsys, len(p))
		for _, err := range []error{file.WriteSync(p, 512), file.WriteSync(p[:len(p)/2], 0)} {
			if !errors.Is(err, vfs.ErrUnaligned) {
				t.Errorf("%T: %v, want ErrUnaligned", fsys, err)
			}
		}
		if err := errors.Join(file.WriteSync(p, vfs.BlockSize), file.Close()); err != nil {
			t.Error(err)
		}
	}
}
