//go:build unix

package machine

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Separate reports whether a folder in dir cannot have a sibling on its own disk: the folder is a link or
// a disk of its own, or this process may not write to dir.
func Separate(folder, dir string) bool {
	const writable = 2
	inner, err := os.Lstat(folder)
	outer, outerErr := os.Stat(dir)
	if err != nil || outerErr != nil || !inner.IsDir() || syscall.Access(dir, writable) != nil {
		return true
	}
	return inner.Sys().(*syscall.Stat_t).Dev != outer.Sys().(*syscall.Stat_t).Dev
}

// Mounted reports whether a folder is the root of a file system, or a link that this user or root has made.
func Mounted(folder string) bool {
	inner, err := os.Lstat(folder)
	outer, outerErr := os.Stat(filepath.Dir(folder))
	if err != nil || outerErr != nil {
		return false
	}
	stat := inner.Sys().(*syscall.Stat_t)
	if inner.Mode()&fs.ModeSymlink != 0 {
		return stat.Uid == 0 || int(stat.Uid) == os.Geteuid()
	}
	return stat.Dev != outer.Sys().(*syscall.Stat_t).Dev
}

// Owned reports whether a file belongs to the user of this process.
func Owned(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// GiveTo gives the files in dir to the owner of model, if root runs this process. The server usually has a
// user of its own.
func GiveTo(dir, model string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	info, err := os.Stat(model)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	// The owner may write to the folder above, so no link may lead these changes out of it.
	parent, err := os.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()
	return fs.WalkDir(parent.FS(), filepath.Base(dir), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return parent.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}
