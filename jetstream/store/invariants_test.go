package store

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store/internal/format"
)

// Each assertion finds a planted fault.
func TestInvariantsAreAsserted(t *testing.T) {
	if !invariant.Enabled {
		t.Skip("needs the tag invariants")
	}
	early := &checkpoint{position: 1}
	checkpoint := func(s *Messages) {
		s.Checkpoints().Request()
		finishJobs(s)
	}
	add := func(s *Messages) { s.Append(&Message{Subject: []byte("s.0")}) }
	for _, c := range []struct {
		number int
		plant  func(*Messages)
	}{
		{1, func(s *Messages) { s.blocks[0].live--; checkpoint(s) }},
		{1, func(s *Messages) { s.options.Limits.MaxMsgs = 1; s.checkLimits() }},
		{2, func(s *Messages) { s.options.Log = (*stuckLog)(nil); s.checkpoints.stateJob(early) }},
		{3, func(s *Messages) { s.blocks[len(s.blocks)-1].size = 0; add(s); checkpoint(s) }},
		{4, func(s *Messages) { s.deleted.Add(5, 5); s.checkChange(nil) }},
		{4, func(s *Messages) { s.blocks[0].ix.Subject[2] |= format.SlotAbsent; checkpoint(s) }},
		{5, func(s *Messages) { s.subjects.FindString("s.1").last = 2; checkpoint(s) }},
		{6, func(s *Messages) { s.blockFiles.addGarbage(garbage{file: s.blocks[0].key()}); checkpoint(s) }},
		{7, func(s *Messages) { s.direct.track(s.blocks[0], s.blocks[0].chunks[0], &Direct{}); checkpoint(s) }},
		{8, func(s *Messages) { s.Together(2); add(s); checkpoint(s) }},
	} {
		s, _ := outageStream(t, 0, true)
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, fmt.Sprintf("store: invariant I%d:", c.number)) {
					t.Errorf("I%d: got %s", c.number, got)
				}
			}()
			c.plant(s)
		}()
	}
}

// stuckLog commits nothing.
type stuckLog struct{ Log }

func (*stuckLog) Committed() uint64 { return 0 }
