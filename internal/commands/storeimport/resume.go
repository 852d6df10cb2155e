package storeimport

import (
	"context"
	"encoding/json"
	"errors"
	"path"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// A restore can resume, because each stream is filled in order and has checkpoints: the last sequence in the stream tells where to go on.

// resumeName is the file with the resumeRecord in storedir.Importing. It exists only while streams are being filled.
const resumeName = "restore.json"

// checkpointBytes is the size of the messages of one stream that a killed restore writes again at most.
const checkpointBytes = 128 << 20

// ErrResumable is in the error of a restore that has kept its work.
var ErrResumable = errors.New("run the same command again to resume")

// Resume lets a restore go on with the work of an interrupted one.
type Resume struct {
	// ID identifies the content of the streams. If it is empty, the restore always begins anew.
	ID string
	// Transient reports whether an error of Restored.Messages may pass.
	Transient func(error) bool
}

// Held describes the messages that an interrupted restore has written to a stream.
type Held struct {
	Last, Bytes uint64
	Seqs        backuprepo.Seqs
}

func heldBy(msgs *store.Messages) Held {
	_, last := msgs.Bounds()
	if last == 0 {
		return Held{}
	}
	pin := msgs.Pin(last)
	defer pin.Release()
	var b backuprepo.SeqsBuilder
	pin.Present(func(first, last store.Seq) { b.Add(uint64(first), uint64(last)) })
	_, size := msgs.Held()
	return Held{Last: uint64(last), Bytes: size, Seqs: b.Seqs()}
}

type resumeRecord struct {
	ID      string        `json:"id"`
	Streams [][]engine.ID `json:"streams"` // for each plan: the id of the stream, and those of its consumers
}

// transientError is a failure of the source, after which the messages so far are sound.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

func (c *conversion) resumable(err error) bool {
	_, transient := errors.AsType[transientError](err)
	return c.filling && (transient || errors.Is(err, context.Canceled))
}

// beginFilling records the created streams.
func (c *conversion) beginFilling(target vfs.FS) error {
	if c.resume.ID == "" {
		return nil
	}
	record := resumeRecord{ID: c.resume.ID}
	for _, p := range c.plans {
		ids := []engine.ID{p.id}
		for _, consumer := range p.consumers {
			ids = append(ids, consumer.id)
		}
		record.Streams = append(record.Streams, ids)
	}
	text, _ := json.Marshal(record) // it has only numbers and a text
	c.filling = true
	return vfs.WriteFile(target, resumeName, text)
}

func (c *conversion) endFilling(target vfs.FS) error {
	if !c.filling {
		return nil
	}
	c.filling = false
	return errors.Join(target.Remove(resumeName), target.SyncDir("."))
}

// recall gives the plans the ids of an interrupted restore of the same content, and reports whether there is one.
func (c *conversion) recall() bool {
	if c.resume.ID == "" {
		return false
	}
	var record resumeRecord
	text, err := vfs.ReadFile(c.disk, path.Join(storedir.Importing, resumeName), 1<<28)
	if err != nil || json.Unmarshal(text, &record) != nil || record.ID != c.resume.ID || len(record.Streams) != len(c.plans) {
		return false
	}
	for i, p := range c.plans {
		ids := record.Streams[i]
		if len(ids) != 1+len(p.consumers) {
			return false
		}
		p.id = ids[0]
		for j, consumer := range p.consumers {
			consumer.id = ids[1+j]
		}
	}
	return true
}

// buildOrResume calls build on the work of an interrupted restore. If there is none, or it is unusable, build gets an empty folder.
func (c *conversion) buildOrResume(build func() error) error {
	if c.recall() {
		c.filling = true
		c.report.Resumed = true
		if err := build(); err == nil || c.resumable(err) {
			return err
		}
		c.filling = false
		c.report = Report{Data: c.report.Data}
	}
	if err := c.clear(); err != nil {
		return err
	}
	return build()
}
