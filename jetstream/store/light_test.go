package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
)

// TestLight: an append that Light accepts reads no file and removes few messages, whatever the
// limits are and whatever has left memory. With everything in memory, Light accepts most appends.
func TestLight(t *testing.T) {
	r := rand.New(rand.NewPCG(seeds.Of(t, 1), 0))
	light, heavy, removing := 0, 0, 0
	for round := range 40 {
		o := Options{ChunkBytes: 256, BlockBytes: 1024}
		o.Limits = Limits{MaxMsgs: int64(r.IntN(2) * 150), MaxBytes: int64(r.IntN(2) * 9000), MaxMsgsPerSubject: int64(r.IntN(4))}
		if round%4 == 0 {
			o.Limits.Discard = DiscardNew
		}
		w, calls := newWorld(r, &o), 0
		w.files.FS = simfs.NewFaulty(w.disk, func(c simfs.Call) simfs.Fault {
			if c.Op != simfs.OpClose {
				calls++
			}
			return simfs.Fault{}
		})
		s, _, err := Open(o, w.files)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 400 {
			m := Message{Time: int64(i + 1), Subject: fmt.Append(nil, "s.", r.IntN(80)), Payload: make([]byte, r.IntN(20)+r.IntN(50)/49*3000)}
			if r.IntN(20) == 0 {
				m.TTL = 1000
			}
			before, held := calls, s.msgs
			is := s.Light(m.Subject, len(m.Subject)+len(m.Payload))
			if _, err := s.Append(&m); err != nil && o.Limits.Discard != DiscardNew {
				t.Fatal(err)
			}
			switch {
			case !is:
				heavy++
			case calls != before || held > s.msgs+lightDrops:
				t.Fatalf("%+v: a light append made %d calls, and left %d of %d messages", o.Limits, calls-before, s.msgs, held)
			case held >= s.msgs:
				removing++
			default:
				light++
			}
			if i%50 == 49 {
				w.settle(s)
				s.Trim(0)
				s.Trim(0)
			}
		}
	}
	if light < 1000 || removing < 1000 || heavy < 1000 {
		t.Errorf("%d light appends, %d that remove messages, %d others", light, removing, heavy)
	}
}
