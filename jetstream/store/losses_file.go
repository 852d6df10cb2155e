package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/seqset"
)

// lossesName is the file with a stream's losses. It exists only while there are any. A checkpoint writes it before the state, so
// it may be newer than the state, but never older. A release that does not know the file moves it to quarantine.
const lossesName = "losses"

// append encodes the body of the file, which otherwise has the format of a state.
// Shape: the set of unnamed losses; uvarints, signed ones zigzag: count, and for each named loss the length of its subject, its
// subject, sequence, time, deadline.
func (l *losses) append(dst []byte) []byte {
	dst = binary.AppendUvarint(l.unnamed.Append(dst), uint64(len(l.named)))
	for _, subject := range slices.Sorted(maps.Keys(l.named)) {
		e := l.named[subject]
		dst = append(binary.AppendUvarint(dst, uint64(len(subject))), subject...)
		dst = binary.AppendUvarint(dst, uint64(e.seq))
		dst = binary.AppendVarint(binary.AppendVarint(dst, e.time), e.deadline)
	}
	return dst
}

// decode is the inverse of append. Errors: ErrCorrupt.
func (l *losses) decode(b []byte) (err error) {
	if l.unnamed, b, err = seqset.Decode(b); err != nil {
		return ErrCorrupt
	}
	r := &reader{b: b}
	for range r.count(4) {
		subject := string(r.take(r.count(1)))
		l.add(subject, loss{seq: Seq(r.number(uint64(firstStale) - 1)), time: r.signed(), deadline: r.signed()})
	}
	if r.bad || len(r.b) > 0 {
		return ErrCorrupt
	}
	return nil
}

// takeChanged returns a copy for a checkpoint, or nil if the file is up to date.
func (l *losses) takeChanged() *losses {
	if !l.changed {
		return nil
	}
	l.changed = false
	return &losses{named: maps.Clone(l.named), unnamed: l.unnamed.Clone()}
}

// writeLosses replaces or removes the file. d encrypts it.
func (j *Job) writeLosses(l *losses, d *disk) error {
	name := j.path(lossesName)
	if l.empty() {
		if err := j.files.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("store: remove %s: %w", name, err)
		}
		return j.files.FS.SyncDir(j.files.Dir)
	}
	content, err := d.encodeState(l.append(nil), 0)
	if err != nil {
		return err
	}
	return vfs.WriteFile(j.files.FS, name, content)
}

// readLosses reads the file of a stream that has lost messages. If the file is damaged, their subjects count as unknown.
func (d *disk) readLosses() error {
	if d.lost.Len() == 0 { // the replay finds later losses again
		return nil
	}
	name := d.path(lossesName)
	content, err := vfs.ReadFile(d.files.FS, name, stateMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	opened := &disk{files: d.files}
	if err == nil {
		content, _, err = opened.openState(content)
	}
	if err == nil {
		err = d.losses.decode(content)
	}
	switch {
	case err == nil:
		d.losses.changed = opened.stale || opened.key != d.key
	case isBroken(err):
		d.files.Logf("store: %s: %v", name, err)
		d.losses = losses{unnamed: d.lost.Clone(), changed: true}
	default:
		return fmt.Errorf("store: %s: %w", name, err)
	}
	return nil
}
