package vfs

import (
	"errors"
	"os"
	"testing"
)

func TestDeviceSector(t *testing.T) {
	f := func(physical, minimum string, align, want int64) {
		t.Helper()
		dir := t.TempDir()
		err := errors.Join(os.MkdirAll(dir+"/disk/queue", 0o700), os.Mkdir(dir+"/disk/part", 0o700),
			os.WriteFile(dir+"/disk/part/partition", nil, 0o600), os.Symlink("disk/part", dir+"/8:1"),
			os.WriteFile(dir+"/disk/queue/physical_block_size", []byte(physical+"\n"), 0o600),
			os.WriteFile(dir+"/disk/queue/minimum_io_size", []byte(minimum+"\n"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]int64{"/disk": want, "/8:1": want, "/missing": BlockSize} {
			if got := deviceSector(dir+name, align); got != want {
				t.Errorf("%s: %d, want %d", name, got, want)
			}
		}
	}
	f("512", "512", 512, 512)
	f("4096", "512", 512, BlockSize)
	f("512", "65536", 512, BlockSize)
	f("512", "512", 4096, BlockSize)
	f("512", "512", 0, BlockSize)
	f("520", "520", 512, BlockSize)
	f("", "512", 512, BlockSize)
}

func TestSubmitsSectors(t *testing.T) {
	for release, want := range map[string]bool{"5.15.0-91": false, "6.1.0": false, "6.6.8-arch1": true, "7.0": true, "": false} {
		if submitsSectors(release) != want {
			t.Errorf("%q: want %v", release, want)
		}
	}
}
