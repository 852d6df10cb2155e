package directory

import (
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
)

func newMeter(a *Account, shard int, storage api.Storage) *Meter {
	s := &Stream{Account: a}
	s.SetConfig(&api.StreamConfig{Replicas: 1, Storage: storage})
	return new(NewMeter(s, shard))
}

// Many shards change their streams at the same time. After each round, the limits of account and server hold to the byte.
func TestLimitsAreExactWithManyShards(t *testing.T) {
	const shards = 64
	d := New("", nil)
	a := d.NewAccount(namedNamespace{})
	var meters [shards][2]*Meter
	for round := range uint64(20) {
		var all sync.WaitGroup
		for shard := range shards {
			all.Go(func() {
				random := rand.New(rand.NewPCG(round, uint64(shard)))
				for i := range 50 {
					m := &meters[shard][i%2]
					if *m == nil {
						*m = newMeter(a, shard, api.StorageFile)
					}
					(*m).Set(random.Uint64N(totalGrain<<(round%3)), 0)
					a.Usage()
				}
			})
		}
		all.Wait()
		var sum int64
		for _, of := range meters {
			sum += int64(of[0].Used() + of[1].Used())
		}
		if _, storage := d.Usage(); int64(storage) != sum || d.storage.atMost() > sum+2*shards*totalGrain {
			t.Fatalf("round %d: the server has %d bytes, and at most %d; want %d", round, storage, d.storage.atMost(), sum)
		}
		admits := func(server, account int64) bool {
			d.SetCapacity(Capacity{MaxStorage: server})
			a.SetLimits(&Limits{MaxStorage: account})
			return meters[0][0].Admit(10) == nil
		}
		if !admits(sum, sum+10) || admits(sum-1, -1) || admits(-1, sum+9) {
			t.Fatalf("round %d: a limit near %d bytes is not exact", round, sum)
		}
	}
}

// The budget never knows less memory than a stream takes, and hears of few of its changes.
func TestStreamInMemoryHoldsALittleMore(t *testing.T) {
	const heap = 1 << 30
	b := budget.New(heap, 1, func() {})
	m := newMeter(New("", b).NewAccount(namedNamespace{}), 0, api.StorageMemory)
	changes := 0
	set := func(resident int64) {
		before := b.Left()
		m.Set(uint64(resident), resident)
		if held := heap - b.Left(); held < resident || held > resident+resident/16 {
			t.Fatalf("the budget holds %d bytes for %d", held, resident)
		} else if b.Left() != before {
			changes++
		}
	}
	for n := range int64(10_000) {
		set(n << 10)
	}
	for n := int64(10_000); n >= 0; n-- {
		set(n << 10)
	}
	if changes > 1000 {
		t.Errorf("%d changes of the budget", changes)
	}
}

// Readers find each name from its addition until its removal, while the map freezes and thaws.
func TestNamesBesideManyReaders(t *testing.T) {
	const readers, changes, kept = 64, 200, 5
	var n names[int]
	var added, removed, removing atomic.Int64 // the names below these numbers
	var all sync.WaitGroup
	for range readers {
		all.Go(func() {
			for ; added.Load() < changes; runtime.Gosched() {
				if i := added.Load() - 1; i >= 0 && n.find([]byte(strconv.Itoa(int(i)))) == nil && removing.Load() <= i {
					t.Errorf("name %d is missing", i)
				}
				if i := removed.Load() - 1; n.find([]byte(strconv.Itoa(int(i)))) != nil {
					t.Errorf("name %d is still there", i)
				}
			}
		})
	}
	for i := range changes {
		for i%2 == 0 && n.frozen.Load() == nil {
			runtime.Gosched()
		}
		n.change(func(all map[string]*int) { all[strconv.Itoa(i)] = &i })
		added.Add(1)
		if i >= kept {
			removing.Add(1)
			n.change(func(all map[string]*int) { delete(all, strconv.Itoa(i-kept)) })
			removed.Add(1)
		}
	}
	all.Wait()
}
