package bootstrap

import (
	"errors"

	"peregrine/internal/vfs"
)

// write replaces both copies of the identity. A full disk has no space for new files, so it overwrites the old ones then.
// The newest valid copy is the last to change.
func (f *File) write(data []byte) error {
	err := vfs.WriteTwice(f.disk, fileNames, data, false)
	if !vfs.NoRoom(err) {
		return err
	}
	var serials [2]uint64
	for i, name := range fileNames {
		b, unreadable := vfs.ReadFile(f.disk, name, fileMax)
		if unreadable != nil {
			return errors.Join(err, unreadable)
		}
		id, _ := decode(b) // a damaged copy has the serial 0
		serials[i] = id.Serial
		_ = f.disk.Remove(vfs.Unfinished(name)) // the next write removes it, too
	}
	order := fileNames
	if serials[0] > serials[1] {
		order[0], order[1] = order[1], order[0]
	}
	if err := f.disk.SyncDir("."); err != nil { // an earlier process may have renamed the files just before its end
		return err
	}
	return vfs.WriteTwice(f.disk, order, data, true)
}
