package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// manyConsumers makes the records of a stream's deletion fill several blocks of the log.
const manyConsumers = 400

// streamWithConsumers opens an engine with one shard, and gives it a stream with manyConsumers.
func streamWithConsumers(t *testing.T, w *sim, fsys vfs.FS) (st *StreamAsset) {
	w.options.Shards, w.options.Log.SyncInterval = 1, 0
	if _, err := w.open(fsys); err != nil {
		t.Fatal(err)
	}
	s := w.e.shards[0]
	s.CreateStream(nil, w.stream, func(created *StreamAsset, err error) {
		for i := 0; i < manyConsumers && err == nil; i++ {
			_, err = s.CreateConsumer(created, nil)
		}
		st = created
		w.apps[0].check(err)
	})
	if err := w.settle(); err != nil {
		t.Fatal(err)
	}
	return st
}

// wholeOrGone opens a disk, and requires that it has the stream with all its consumers, or nothing at all.
func wholeOrGone(w *sim, disk *simfs.Mem) (gone bool, err error) {
	w = w.fork(w.r)
	report, err := w.open(disk)
	if err != nil {
		return false, err
	}
	entries := len(w.e.catalog.all())
	if report.Consumers != report.Streams*manyConsumers || entries != report.Streams+report.Consumers || len(report.Quarantined) > 0 {
		return false, fmt.Errorf("%d entries, report %+v", entries, report)
	}
	return report.Streams == 0, clean(report)
}

// A power cut can keep a part of the records of a deletion. That must not leave the stream without some consumers.
func TestDeletionOfAStreamIsAtomic(t *testing.T) {
	w, disk, deleting, outcomes := newSim(1), simfs.NewMem(), false, map[bool]int{}
	st := streamWithConsumers(t, w, simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if !deleting || !c.Op.Changes() || outcomes[true] >= 30 {
			return simfs.Fault{}
		}
		return simfs.Fault{Crash: true, After: func() error {
			for range 20 {
				gone, err := wholeOrGone(w, disk.Clone().Crash(w.r, simfs.CrashOptions{Survive: 0.5}))
				outcomes[gone]++
				if err != nil {
					t.Fatalf("crash at call %d: %v", c.Number, err)
				}
			}
			return nil
		}}
	}))
	deleting = true
	w.e.shards[0].DeleteStream(st)
	if err := w.settle(); err != nil || len(outcomes) != 2 {
		t.Fatalf("outcomes %v, %v", outcomes, err)
	}
}

// The files of the catalog can be written between the deletion of a stream and that of its consumers.
func TestOpeningDeletesTheConsumersOfADeletedStream(t *testing.T) {
	w, disk := newSim(1), simfs.NewMem()
	st := streamWithConsumers(t, w, disk)
	w.e.catalog.doom(st.id)
	closed := w.e.Close()
	if gone, err := wholeOrGone(w, disk.Crash(w.r, simfs.CrashOptions{})); !gone || errors.Join(closed, err) != nil {
		t.Fatalf("gone: %t, %v", gone, errors.Join(closed, err))
	}
}

func TestOpeningSurvivesFilesThatCannotBeRemoved(t *testing.T) {
	for _, refused := range []simfs.Op{simfs.OpRename, simfs.OpRemove} {
		w, disk := newSim(1), simfs.NewMem()
		st := streamWithConsumers(t, w, disk)
		w.e.catalog.doom(st.id)
		if err := w.e.Close(); err != nil {
			t.Fatal(err)
		}
		disk = disk.Crash(w.r, simfs.CrashOptions{})
		w = w.fork(w.r)
		report, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if c.Op == refused && strings.HasPrefix(c.Name, streamDir(st.id)) {
				return simfs.Fault{Err: fs.ErrPermission}
			}
			return simfs.Fault{}
		}))
		if err != nil || report.Streams != 0 || len(report.Quarantined) > 0 {
			t.Fatalf("%v is refused: %+v, %v", refused, report, err)
		}
		closed := w.e.Close()
		disk = disk.Crash(w.r, simfs.CrashOptions{})
		gone, err := wholeOrGone(w, disk)
		if left, _ := disk.List(streamsDir); !gone || len(left) > 0 || errors.Join(closed, err) != nil {
			t.Errorf("after %v was refused, gone: %t, left: %v, %v", refused, gone, left, errors.Join(closed, err))
		}
	}
}
