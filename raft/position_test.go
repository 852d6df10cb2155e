package raft

import (
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/commitlog"
)

// Liveness refuses a directory whose log opens before a position that was synced. So an intact log must never do that,
// also after empty batches, new segments and a return of its disk space.
func TestCommitLogOpensAfterItsSyncedPosition(t *testing.T) {
	random, files, synced := seeds.Rand(t, 1), simfs.NewMem(), commitlog.Position(0)
	for range 150 {
		log, _, err := commitlog.Open(files, "log", commitlog.Options{SegmentBytesMin: 32 << 10, SegmentBytesMax: 64 << 10}, commitlog.Replay{})
		if err != nil || log.Synced() < synced {
			t.Fatalf("%v was synced, and the log opens at %v: %v", synced, log.Synced(), err)
		}
		writer := log.NewWriter(nil)
		owner := writer.Owner(1)
		for range random.IntN(60) {
			switch random.IntN(6) {
			case 0:
				var batch commitlog.Batch
				batch.Add(owner, 1, make([]byte, random.IntN(20_000)))
				_ = writer.Append(&batch) // the log may be full
			case 1:
				owner.Need(log.Synced())
			case 2:
				log.Prepare()
			case 3:
				pick(random, log.Tick, log.Tick, log.Rest, log.EndRest, log.Forget)()
			default:
				log.Step()
			}
		}
		synced = log.Synced()
		if random.IntN(4) == 0 {
			_ = log.Close()
		}
		files = files.Crash(random, simfs.CrashOptions{Survive: 0.5})
	}
}
