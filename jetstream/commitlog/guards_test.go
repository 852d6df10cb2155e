package commitlog

import (
	"path"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// unpressedWorld has a few full segments, far below the size at which the log asks for checkpoints.
func unpressedWorld(t *testing.T, disk vfs.FS) *world {
	options := smallOptions()
	options.PressureBytes = 1 << 20
	options.LiveBytesMax = 4 << 20
	return scrubWorld(t, disk, options)
}

// Only checkpoints free the log's space on a disk that is nearly full.
func TestTightDiskAsksForCheckpoints(t *testing.T) {
	w := unpressedWorld(t, simfs.NewMem())
	if len(w.asked) > 0 {
		t.Fatalf("owners are asked without a reason: %v", w.asked)
	}
	w.log.Retry(true)
	w.log.Step()
	if len(w.asked) == 0 {
		t.Error("no owner is asked for a checkpoint")
	}
}

// The bytes that a scrub reports set its pace. An intact segment must not take the path for damage, which reads all of it in one step.
func TestScrubReadsOnlyTheBatchesOfIntactSegments(t *testing.T) {
	l := unpressedWorld(t, simfs.NewMem()).log
	sc := l.NewScrub()
	s, to := sc.segment()
	if done, err := sc.piece(s, to); !done || err != nil || sc.Bytes != vfs.AlignUp(to.end.Offset()) {
		t.Errorf("done %t after %d of %d bytes: %v", done, sc.Bytes, to.end.Offset(), err)
	}
}

func TestSegmentNumberRefusesTheContentOfAnotherFile(t *testing.T) {
	disk := simfs.NewMem()
	live := unpressedWorld(t, disk).log.core.live
	first, second := path.Join(testDir, live[0].name), path.Join(testDir, live[1].name)
	if number, ok := SegmentNumber(disk, first); !ok || number != live[0].number {
		t.Errorf("segment %d has the number %d, %t", live[0].number, number, ok)
	}
	content, err := vfs.ReadFile(disk, first, 1<<30)
	must(t, err)
	must(t, vfs.WriteFile(disk, second, content))
	if number, ok := SegmentNumber(disk, second); ok {
		t.Errorf("a misplaced copy has the number %d", number)
	}
}
