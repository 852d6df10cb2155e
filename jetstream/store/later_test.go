package store

import (
	"errors"
	"testing"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/consumerstate"
)

// An intact file of another version is no damage, and its twin does not stand in for it: the twin may be older.
func TestFilesOfALaterVersion(t *testing.T) {
	files := Files{FS: simfs.NewMem(), Dir: "."}
	write := func(names [2]string, content []byte, end int) {
		t.Helper()
		if err := vfs.WriteTwice(files.FS, names, content, false); err != nil {
			t.Fatal(err)
		}
		little.PutUint16(content[4:], 99)
		little.PutUint64(content[end:], xxhash.Sum64(content[:end]))
		if err := vfs.WriteTwice(files.FS, [2]string{names[1], "unused"}, content, false); err != nil {
			t.Fatal(err)
		}
	}

	c := NewConsumer(nil, &files, "c")
	body := consumerstate.AppendChange(nil, &ConsumerChange{})
	content, err := c.encode(&consumerCheckpoint{version: consumerstate.VersionMin, body: body}, 1)
	if err != nil {
		t.Fatal(err)
	}
	write(c.names(), content, len(content)-8)
	if _, _, err := OpenConsumer(nil, &files, "c"); !errors.Is(err, ErrVersion) || errors.Is(err, ErrCorrupt) {
		t.Errorf("consumer: %v", err)
	}

	if content, err = new(disk).encodeState([]byte("body"), 1); err != nil {
		t.Fatal(err)
	}
	write(stateNames, content, stateHead+len("body"))
	if _, _, err := Open(Options{}, files); !errors.Is(err, ErrVersion) || errors.Is(err, ErrCorrupt) {
		t.Errorf("stream: %v", err)
	}
}

func TestUnknownRecordOfASnapshot(t *testing.T) {
	if err := NewMemory(Options{}).CatchUp(Origin{}, 30, nil, false); !errors.Is(err, ErrVersion) {
		t.Fatal(err)
	}
}
