package engine

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

const secret = "SECRET-4711-SECRET"

// readable are the files that contain the secret.
func readable(t *testing.T, disk *simfs.Mem) (names []string) {
	for name, content := range contents(t, disk, ".") {
		if strings.Contains(content, secret) {
			names = append(names, name)
		}
	}
	return names
}

// Some time after a message was erased, no file of the directory holds its bytes: not
// while the server runs, not after it was stopped or killed at once, wherever the message
// was and however old it is.
func TestErasedUnreadable(t *testing.T) {
	for i, before := range []int{0, 3, 200, 0, 3} { // messages between the one that is erased and the erasure
		payload := []byte(secret)
		if i > 2 { // such a message is written to its block at once
			payload = bytes.Repeat(payload, 300<<10/len(secret))
		}
		for _, end := range []string{"runs on", "stops", "is killed"} {
			disk := simfs.NewMem()
			w, st := plain(t, disk)
			w.options.ScrubRate = -1
			s := w.e.shards[0]
			s.CreateStream(nil, w.stream, func(_ *StreamAsset, err error) { must(t, err) })
			must(t, w.settle())
			for _, other := range s.list { // an idle one, too, has records in the log
				fill(t, w, other, 3)
			}
			seq, err := st.Messages.Append(&store.Message{Subject: []byte("x"), Time: w.now, Payload: payload})
			must(t, err)
			must(t, w.settle())
			fill(t, w, st, before)
			if len(readable(t, disk)) == 0 {
				t.Fatal("the message is nowhere")
			}
			must(t, st.Messages.Erase(seq))
			must(t, w.settle())
			switch end {
			case "stops":
				must(t, w.e.Close())
			case "is killed":
				disk = disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{Survive: 1})
				_, err := w.open(disk)
				must(t, err)
				fallthrough
			default:
				must(t, w.pass(30*time.Second))
			}
			if names := readable(t, disk); len(names) > 0 {
				t.Errorf("%d messages later, the server %s: found in %v", before, end, names)
			}
			if end == "stops" {
				continue
			}
			if w.e.log.Forgetting() || w.e.erased.Load() {
				t.Errorf("%d messages later, the server %s: it is still at it", before, end)
			}
			segments := w.e.log.Stats().Rolls
			must(t, w.pass(30*time.Second))
			if got := w.e.log.Stats().Rolls; got != segments {
				t.Errorf("without another erasure, the log began %d segments", got-segments)
			}
		}
	}
}
