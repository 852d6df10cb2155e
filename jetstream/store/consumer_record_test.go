package store

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	full "peregrine/internal/testworld/filled"
	"peregrine/internal/testworld/simfs"
)

func TestWholeStateSurvivesLogAndFiles(t *testing.T) {
	log, files := &memoryLog{}, &Files{FS: simfs.NewMem(), Dir: "."}
	c, follower, installed := NewConsumer(log, files, "c"), NewMemoryConsumer(nil), NewMemoryConsumer(nil)
	// Each state must also remove all of the one before.
	for _, want := range []ConsumerChange{full.Struct[ConsumerChange]("Settled"), full.Struct[ConsumerChange]("Settled", "Attributes"), {}} {
		check := func(way string, state *ConsumerState, err error) {
			t.Helper()
			if got := state.Whole(); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%s: %v\ngot  %+v\nwant %+v", way, err, got, want)
			}
		}
		check("Replace", c, c.Replace(&want))
		record := log.records[len(log.records)-1]
		check("the log", follower, follower.Replay(record.kind, record.payload))
		check("AppendRecord", installed, installed.Replay(c.AppendRecord(nil)))
		if text := DescribeRecord(record.kind, record.payload); !strings.HasPrefix(text, "consumer delivered") {
			t.Errorf("a dump shows %q", text)
		}

		c.Checkpoint()
		log.committed = log.End()
		j := c.Work()
		j.Run()
		c.Finish(j)
		opened, _, err := OpenConsumer(nil, files, "c")
		check("the files", opened, errors.Join(err, c.Stopped()))
	}
}
