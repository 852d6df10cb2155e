package claimstore

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
)

// badDisk remembers what is on disk under a folder. While it is bad, syncs fail. The
// content of a file whose sync has failed stays readable, and no later sync of this
// file writes it, because the kernel takes its pages for clean.
type badDisk struct {
	t     *testing.T
	dir   string
	bad   bool
	files []*syncedFile
	names map[string]*syncedFile
}

// syncedFile is a file that somebody has tried to sync. It stays open, so that no
// other file gets its number.
type syncedFile struct {
	f       *os.File
	info    fs.FileInfo
	content string
	lost    bool
}

func (d *badDisk) find(info fs.FileInfo) *syncedFile {
	for _, x := range d.files {
		if os.SameFile(info, x.info) {
			return x
		}
	}
	return nil
}

func (d *badDisk) sync(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		if d.bad {
			return syscall.EIO
		}
		d.names = map[string]*syncedFile{}
		entries, err := os.ReadDir(d.dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				d.names[e.Name()] = d.find(info)
			}
		}
		return nil
	}
	x := d.find(info)
	if x == nil {
		open, err := os.Open(filepath.Join(d.dir, filepath.Base(f.Name())))
		if err != nil {
			return err
		}
		d.t.Cleanup(func() { open.Close() })
		x = &syncedFile{f: open, info: info}
		d.files = append(d.files, x)
	}
	if d.bad {
		x.lost = true
		return syscall.EIO
	}
	if !x.lost {
		b, err := os.ReadFile(x.f.Name())
		if err != nil {
			return err
		}
		x.content = string(b)
	}
	return nil
}

// cut returns a folder with what is on disk.
func (d *badDisk) cut() *badDisk {
	dir := d.t.TempDir()
	fresh := &badDisk{t: d.t, dir: dir, names: map[string]*syncedFile{}}
	for name, x := range d.names {
		content := ""
		if x != nil {
			content = x.content
		}
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			d.t.Fatal(err)
		}
		f, err := os.Open(path)
		if err != nil {
			d.t.Fatal(err)
		}
		d.t.Cleanup(func() { f.Close() })
		info, err := f.Stat()
		if err != nil {
			d.t.Fatal(err)
		}
		x := &syncedFile{f: f, info: info, content: content}
		fresh.files = append(fresh.files, x)
		fresh.names[name] = x
	}
	return fresh
}

// The disk refuses to sync for a while, and the server is started again and again, while
// an operator repeats what has failed. After a power cut, everything is there that was
// confirmed, also if the folder already looked like that when it was confirmed (I4).
func TestBadStarts(t *testing.T) {
	keys := []string{newKey(t), newKey(t), newKey(t)}
	tokens := map[string][]string{}
	for _, key := range keys {
		for i := range 3 {
			tokens[key] = append(tokens[key], token(t, key, fmt.Sprint(i), 0))
		}
	}
	repeated := 0 // confirmations of changes that failed before
	seeds.Each(t, 15, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		disk := &badDisk{t: t, dir: t.TempDir(), names: map[string]*syncedFile{}}
		possible := map[string][]string{} // tokens that may be on disk; "" is none
		for _, key := range keys {
			possible[key] = []string{""}
		}
		for range 3 {
			s := open(t, Options{Dir: disk.dir, Deletion: Remove, sync: disk.sync})
			for range 30 {
				if r.IntN(5) == 0 {
					disk.bad = !disk.bad
				}
				if r.IntN(4) == 0 {
					s.Close()
					s = open(t, Options{Dir: disk.dir, Deletion: Remove, sync: disk.sync})
				}
				key := keys[r.IntN(len(keys))]
				want, err := "", error(nil)
				if r.IntN(4) > 0 {
					want = tokens[key][r.IntN(2)]
					_, err = s.Save(key, want)
				} else {
					_, err = s.Delete(key)
				}
				if err != nil {
					possible[key] = append(possible[key], want)
					continue
				}
				if len(possible[key]) > 1 {
					repeated++
				}
				possible[key] = []string{want}
				if got, _ := s.Load(key); got != want {
					t.Fatalf("seed %d: loaded %.20q, want %.20q", seed, got, want)
				}
			}
			s.Close()
			disk = disk.cut()
			s = open(t, Options{Dir: disk.dir, sync: disk.sync})
			for _, key := range slices.Sorted(maps.Keys(possible)) {
				got, _ := s.Load(key)
				if !slices.Contains(possible[key], got) {
					t.Fatalf("seed %d: after a power cut, %.8s has the token %.20q…, confirmed was %.20q…", seed, key, got, possible[key])
				}
				possible[key] = []string{got}
			}
			s.Close()
		}
	})
	if repeated == 0 {
		t.Error("no change was confirmed after it had failed")
	}
}

// A deletion that failed to reach the disk is not done because the file is gone already.
func TestDeleteAgain(t *testing.T) {
	disk := &badDisk{t: t, dir: t.TempDir(), names: map[string]*syncedFile{}}
	key := newKey(t)
	s := open(t, Options{Dir: disk.dir, Deletion: Remove, sync: disk.sync})
	s.mustSave(t, key, token(t, key, "", 0), true)
	disk.bad = true
	for range 2 {
		if _, err := s.Delete(key); err == nil {
			t.Fatal("deleted although the disk does not sync")
		}
	}
	disk.bad = false
	if _, err := s.Delete(key); err != nil {
		t.Fatal(err)
	}
	if keys := open(t, Options{Dir: disk.cut().dir}).Keys(); len(keys) > 0 {
		t.Errorf("after a power cut, %q is there again", keys)
	}
}
