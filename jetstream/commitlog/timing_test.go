package commitlog

import (
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/vfs"
)

// TestTiming: every sync is measured, and so is every commit that waits for a sync.
func TestTiming(t *testing.T) {
	for _, interval := range []time.Duration{0, time.Hour} {
		disk, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
		must(t, err)
		options := smallOptions()
		options.LiveBytesMax, options.SyncInterval = 64<<20, interval
		log, _, err := Open(disk, "log", options, Replay{})
		must(t, err)
		log.Start()
		concurrentWriter(t, log, 1, 20, rand.New(rand.NewPCG(1, 1)))
		must(t, log.Close())

		got, stats := log.Survey(), log.Stats()
		if n := got.Syncs.Count(); n == 0 || n != int64(stats.Syncs) || got.Syncs.Sum <= 0 {
			t.Errorf("interval %v: %d of %d syncs are measured, with the sum %v", interval, n, stats.Syncs, got.Syncs.Sum)
		}
		if n := got.Commits.Count(); (n > 0) != (interval == 0) || n > int64(stats.Batches) {
			t.Errorf("interval %v: %d commits are measured for %d batches", interval, n, stats.Batches)
		}
		if got.Written != stats.Bytes || got.Size == 0 {
			t.Errorf("interval %v: %+v, but %+v", interval, got, stats)
		}
	}
}
