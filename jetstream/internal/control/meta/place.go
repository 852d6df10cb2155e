package meta

import (
	"slices"

	"peregrine/jetstream/internal/shard/host"
)

// A stream stays on its shard, and the load of a moment says little about the future. So only a clear difference of the loads
// counts, and only while the numbers of streams stay near each other.
const (
	loadsAlike  = 20 // percentage points
	streamsMore = 8  // a shard may have twice the streams of another one, and so many more
)

// place returns the shard for a new stream.
func (m *Controller) place() *host.Shard {
	loads := make([]int, len(m.shards))
	for i, s := range m.shards {
		loads[i] = s.Load()
	}
	best := leastBusy(loads, m.placed)
	m.placed[best]++
	return m.shards[best]
}

// leastBusy returns the index of the shard that has received the fewest streams, among those with about the least load.
func leastBusy(loads, placed []int) int {
	least, fewest := slices.Min(loads), slices.Min(placed)
	best := -1
	for i, n := range placed {
		if loads[i] <= least+loadsAlike && n < 2*fewest+streamsMore && (best < 0 || n < placed[best]) {
			best = i
		}
	}
	if best < 0 {
		return slices.Index(placed, fewest)
	}
	return best
}
