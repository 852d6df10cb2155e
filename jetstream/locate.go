package jetstream

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
)

// locate finds the data, and moves it out of the temporary directory. Errors: those of storedir.Find, and those of the disks.
func locate(o *Options, log Log) (storedir.Contents, error) {
	contents, err := storedir.Find(o.Dir, o.TemporaryDir)
	if err != nil || !contents.Temporary {
		return contents, err
	}
	log.Noticef("JetStream moves its data from the temporary directory %s to %s", contents.Data, o.Dir)
	if err := moveData(contents.Data, o.Dir, os.Rename); err != nil {
		return contents, fmt.Errorf("JetStream cannot move its data from the temporary directory %s to %s: %w. "+
			"Fix that, or move the data to a folder of your choice and set store_dir", contents.Data, o.Dir, err)
	}
	return storedir.Find(o.Dir, "")
}

const (
	lockFile = "lock" // of package engine
	// partSuffix marks a folder that no server reads: an incomplete copy, or an original that is being removed.
	partSuffix = ".moving"
)

// moveData moves the folder data into storeDir. If rename fails, as it does between two file systems, moveData copies the folder.
// After a crash, at least one of the two places has all data.
func moveData(data, storeDir string, rename func(from, to string) error) error {
	name := filepath.Base(data)
	source, err := vfs.OpenDisk(filepath.Dir(data), vfs.DiskOptions{})
	if err != nil {
		return err
	}
	target, err := vfs.OpenDisk(storeDir, vfs.DiskOptions{})
	if err != nil {
		return err
	}
	lock, err := source.Lock(path.Join(name, lockFile))
	if err != nil {
		return err
	}
	if err := lock.Close(); err != nil { // Windows renames no folder with an open file
		return err
	}
	_ = target.Remove(name) // an empty folder may be in the way; the renames report anything else
	if rename(data, filepath.Join(storeDir, name)) == nil {
		return errors.Join(target.SyncDir("."), source.SyncDir("."))
	}
	if err := copyData(target, source, name); err != nil {
		return err
	}
	part := name + partSuffix
	if err := vfs.RemoveAll(source, part); err != nil {
		return err
	}
	return vfs.RemoveFolder(source, name, part)
}

// copyData copies a data folder while no server can open it. The copy gets its name when it is complete and durable.
func copyData(target, source vfs.FS, name string) error {
	lock, err := source.Lock(path.Join(name, lockFile))
	if err != nil {
		return err
	}
	defer lock.Close()
	part := name + partSuffix
	if err := vfs.RemoveAll(target, part); err != nil {
		return err
	}
	if err := copyFolder(target, part, source, name); err != nil {
		return errors.Join(err, vfs.RemoveAll(target, part))
	}
	if err := target.Rename(part, name); err != nil {
		return err
	}
	return target.SyncDir(".")
}

func copyFolder(target vfs.FS, to string, source vfs.FS, from string) error {
	entries, err := source.List(from)
	if err != nil {
		return err
	}
	if err := vfs.MakeDirs(target, to); err != nil {
		return err
	}
	for _, e := range entries {
		switch {
		case e.Dir:
			err = copyFolder(target, path.Join(to, e.Name), source, path.Join(from, e.Name))
		case e.Name != lockFile:
			err = copyFile(target, path.Join(to, e.Name), source, path.Join(from, e.Name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyFile(target vfs.FS, to string, source vfs.FS, from string) error {
	file, err := source.Open(from, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return vfs.CopyFile(target, to, file)
}
