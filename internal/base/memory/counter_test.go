package memory

import (
	"math/rand/v2"
	"testing"
)

// The model knows only the guarantees: an empty owner has room, an owner within its share has room, and the sum is bounded.
func TestOwnersShareAPool(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		const itemMax = 1 << 10
		b := New(100*mib, true)
		b.Exact = true
		p := b.Pool(Entries)
		p.Cap(mib)
		owners := make([]Counter, 1+r.IntN(64))
		for i := range owners {
			owners[i].Attach(p)
		}
		for range 5000 {
			c := &owners[r.IntN(1+r.IntN(len(owners)))]
			switch room := c.HasRoom(len(owners)); {
			case !room && (c.Load() <= mib/4/int64(len(owners)) || p.Used() < mib/2):
				t.Fatalf("seed %d: no room at %d of %d bytes", seed, c.Load(), p.Used())
			case r.IntN(1000) == 0:
				c.Set(0)
			case room:
				c.Add(1 + r.Int64N(itemMax))
			}
			if p.Used() > mib*5/4+int64(len(owners))*itemMax {
				t.Fatalf("seed %d: %d owners hold %d bytes", seed, len(owners), p.Used())
			}
		}
	}
}
