package store

import (
	"testing"

	"peregrine/jetstream/store/internal/format"
)

// A checkpoint may list a file as garbage that a later entry of the log uses. A compaction of that block is no stranger's file.
func TestLaterGenerationOfGarbageIsUnfinished(t *testing.T) {
	bf := &blockFiles{garbage: []garbage{{file: format.File{Block: 5, Generation: 1}}}}
	b := &block{id: 7}
	b.generation = 1
	l := bf.newListing([]*block{b}, 9)
	for file, want := range map[format.File]bool{
		{Block: 5, Generation: 0}: false,
		{Block: 5, Generation: 2}: true,
		{Block: 6, Generation: 2}: false,
		{Block: 7, Generation: 0}: false,
		{Block: 7, Generation: 2}: true,
		{Block: 9, Generation: 0}: true,
	} {
		if got := l.avoid(file); got != want {
			t.Errorf("%s is unfinished: %v, want %v", file.Name(), got, want)
		}
	}
}
