package store

import "peregrine/jetstream/store/internal/format"

// lockedBlock checks a block file of a stream whose key is missing. It can only
// follow the heads of the chunks. Where the file should end is in the state,
// which cannot be read; bytes after the last good chunk are therefore reported
// as a note and not as damage.
func (in *inspection) lockedBlock(full string, size int64) error {
	f, err := in.files.FS.Open(full, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	bad := int64(-1)
	for off := int64(0); off < size; {
		room, ok, err := format.CheckWithoutKey(f, off, size)
		if err != nil {
			return err
		}
		in.read(room)
		switch {
		case ok && bad >= 0:
			in.find(Damage, full, bad, "chunk is not valid, and there are good ones behind it")
			bad = -1
		case !ok && bad < 0:
			bad = off
		}
		off += room
	}
	if bad >= 0 {
		in.find(Note, full, bad, "no valid chunk from here on: begun after the last checkpoint, or damaged")
	}
	return nil
}
