package engine

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// The shard goes on while a purge is paused: time passes, checkpoints are requested, messages
// expire and the machine crashes. The engine leaves the stream alone, and makes up for that later.
func TestPausedStream(t *testing.T) {
	t.Run("goes on", func(t *testing.T) { pausedPurge(t, false) })
	t.Run("crashes", func(t *testing.T) { pausedPurge(t, true) })
}

func pausedPurge(t *testing.T, crash bool) {
	const messages, mortal = 3000, 10
	disk := simfs.NewMem()
	w, st := plain(t, disk)
	for n := range messages + mortal {
		m := &store.Message{Time: w.now, Subject: fmt.Appendf(nil, "s.%d.%d", n%3, n)}
		if n >= messages {
			m.Subject, m.TTL = []byte("mortal"), 20
		}
		_, err := st.Messages.Append(m)
		must(t, err)
	}
	must(t, st.Messages.Erase(2))
	must(t, w.settle())
	pauses, crashed := 0, (*simfs.Mem)(nil)
	st.Messages.Pace(func(int) {
		pauses++
		if crashed != nil {
			return
		}
		held, _ := st.Messages.Held()
		saved := st.saved
		w.e.shards[0].wipe()
		checkpoint(t, w, &st.asset)
		if now, _ := st.Messages.Held(); now != held || st.saved != saved {
			t.Fatalf("during a pause, %d messages became %d, and the checkpoint went from %d to %d", held, now, saved, st.saved)
		}
		if crash && held < messages { // some of the purged messages are gone, and others are not
			crashed = disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
		}
	})
	n, err := st.Messages.Purge(store.Purge{Filter: store.NewFilter("s.0.*")})
	must(t, err)
	st.Messages.Pace(nil)
	if n != messages/3 || pauses < 4 {
		t.Fatalf("%d purged with %d pauses", n, pauses)
	}
	const left = messages*2/3 - 1
	if crash {
		_, err := w.open(crashed)
		must(t, err)
		if held, _ := w.e.shards[0].list[0].Messages.Held(); held != left+mortal {
			t.Errorf("%d messages after the crash", held)
		}
		return
	}
	must(t, w.settle())
	must(t, w.settle())
	if held, _ := st.Messages.Held(); held != left || st.saved == 0 || st.Messages.Checkpoints().Stale() {
		t.Errorf("afterwards: %d messages, checkpoint at %d, stale %t", held, st.saved, st.Messages.Checkpoints().Stale())
	}
}
