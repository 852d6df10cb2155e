package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store/internal/consumerstate"
)

// A consumer's state is the same after a crash at any moment.
func TestConsumerModel(t *testing.T) {
	seeds.Each(t, 20, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 7))
		disk, log := simfs.NewMem(), &memoryLog{}
		if err := disk.MkdirAll("c"); err != nil {
			t.Fatal(err)
		}
		disk.SyncDir(".")
		f := Files{FS: disk, Dir: "c", Random: seeds.Bytes{R: r}}
		if k := Cipher(r.IntN(3)); k != NoCipher {
			f.Keys = []Key{DeriveKey(k, "secret", "a", "b")}
		}
		open := func() *ConsumerState {
			f.FS = disk
			c, from, err := OpenConsumer(log, &f, "c1")
			if err != nil || from < log.needed {
				t.Fatalf("open: %v, from %d", err, from)
			}
			for _, rec := range log.records[from:] {
				if err := c.Replay(rec.kind, rec.payload); err != nil {
					t.Fatal(err)
				}
			}
			return c
		}
		c := open()
		model := map[Seq]PendingMessage{}
		var at ConsumerChange
		for step := range 400 {
			ch := ConsumerChange{Delivered: at.Delivered, AckFloor: at.AckFloor}
			for range r.IntN(4) {
				ch.Delivered.Delivery++
				ch.Delivered.Stream += Seq(r.IntN(3))
				p := PendingMessage{Stream: ch.Delivered.Stream, Delivery: ch.Delivered.Delivery, Time: r.Int64(), Deliveries: r.Uint32N(5)}
				ch.Pending = append(ch.Pending, p)
				model[p.Stream] = p
			}
			for range r.IntN(3) {
				seq := Seq(r.Uint64N(uint64(ch.Delivered.Stream) + 1))
				ch.Settled = append(ch.Settled, seq)
				delete(model, seq)
				ch.AckFloor = Position{Delivery: DeliverySeq(seq), Stream: seq}
			}
			at = ch
			if step%2 == 0 {
				if err := c.Apply(&ch); err != nil {
					t.Fatal(err)
				}
			} else {
				edit(t, c, &ch, r, model)
			}
			switch r.IntN(10) {
			case 0:
				c.Checkpoint()
			case 1:
				log.committed = log.End()
			case 2, 3:
				if j := c.Work(); j != nil {
					j.Run()
					c.Finish(j)
				}
			case 4:
				disk = disk.Crash(r, simfs.CrashOptions{Survive: float64(r.IntN(3)) / 2})
				c = open()
			}
			got := c.AllPending(nil)
			var want []PendingMessage
			for _, p := range model {
				want = append(want, p)
			}
			slices.SortFunc(want, func(a, b PendingMessage) int { return int(a.Stream) - int(b.Stream) })
			if !slices.Equal(got, want) || c.Delivered() != at.Delivered || c.AckFloor() != at.AckFloor {
				t.Fatalf("step %d:\n got %v\nwant %v", step, got, want)
			}
		}
	})
}

// edit makes a change piece by piece, and some that come to nothing.
func edit(t *testing.T, c *ConsumerState, ch *ConsumerChange, r *rand.Rand, model map[Seq]PendingMessage) {
	if r.IntN(9) == 0 {
		c.Clear()
		clear(model)
		for _, p := range ch.Pending {
			if !slices.Contains(ch.Settled, p.Stream) {
				model[p.Stream] = p
			}
		}
	}
	const passing = Seq(1 << 40)
	c.Put(PendingMessage{Stream: passing})
	for _, p := range ch.Pending {
		c.Put(PendingMessage{Stream: p.Stream, Deliveries: 9})
		c.Put(p)
	}
	for _, seq := range append(ch.Settled, passing) {
		_, pending := c.Pending(seq)
		if c.Settle(seq) != pending {
			t.Fatalf("settled %d: not %v", seq, pending)
		}
	}
	c.Stand(ch.Delivered, ch.AckFloor)
	n := 0
	c.Each(func(p PendingMessage) bool {
		n++
		return true
	})
	if n != len(model) || n != c.NumPending() {
		t.Fatalf("%d of %d are pending", n, len(model))
	}
	records := len(c.log.(*memoryLog).records)
	for range 2 {
		if err := c.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(c.log.(*memoryLog).records); got != records+1 {
		t.Fatalf("%d records for one change", got-records)
	}
}

// Commit does not allocate once a consumer goes its usual way.
func TestConsumerCommitAllocates(t *testing.T) {
	c, seq := NewMemoryConsumer(discard{}), Seq(0)
	round := func() {
		for range 10 {
			seq++
			c.Put(PendingMessage{Stream: seq, Delivery: DeliverySeq(seq), Time: 1e18, Deliveries: 1})
			c.Settle(seq - min(seq, 100))
		}
		c.Stand(Position{Delivery: DeliverySeq(seq), Stream: seq}, Position{})
		if err := c.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		round()
	}
	if n := testing.AllocsPerRun(1000, round); n > 0 && !raced {
		t.Errorf("%v allocations", n)
	}
}

// discard is a log that forgets.
type discard struct{}

func (discard) Append(uint8, []byte, []byte) {}
func (discard) End() uint64                  { return 0 }
func (discard) Committed() uint64            { return 0 }
func (discard) Need(uint64)                  {}
func (discard) AssertionFailed(error)        {}

// Two copies: a byte flipped in either changes nothing, in both it is seen.
func TestConsumerCorruption(t *testing.T) {
	disk, log := simfs.NewMem(), &memoryLog{}
	disk.MkdirAll("c")
	f := Files{FS: disk, Dir: "c"}
	c, _, err := OpenConsumer(log, &f, "c1")
	if err != nil {
		t.Fatal(err)
	}
	c.Apply(&ConsumerChange{Delivered: Position{Delivery: 3, Stream: 4},
		Pending: []PendingMessage{{Stream: 4, Delivery: 3, Time: 1, Deliveries: 1}}})
	c.Checkpoint()
	log.committed = log.End()
	j := c.Work()
	j.Run()
	c.Finish(j)
	size, _ := disk.Stat("c/c1.a")
	for bit := int64(0); bit < size.Size*8; bit++ {
		for _, names := range [][]string{{"a"}, {"b"}, {"a", "b"}} {
			broken := disk.Clone()
			for _, name := range names {
				broken.FlipBit("c/c1."+name, bit)
			}
			f.FS = broken
			c, _, err := OpenConsumer(log, &f, "c1")
			if len(names) == 2 {
				if err == nil {
					t.Fatalf("bit %d of both copies: not seen", bit)
				}
				continue
			}
			if err != nil || fmt.Sprint(c.AllPending(nil)) != "[{4 3 1 1}]" {
				t.Fatalf("bit %d of %s: %v", bit, names, err)
			}
		}
	}
}

func FuzzConsumerReplay(f *testing.F) {
	ch := ConsumerChange{Delivered: Position{Delivery: 3, Stream: 4},
		Pending: []PendingMessage{{Stream: 4, Delivery: 3, Time: -1, Deliveries: 1}}, Settled: []Seq{1, 2}}
	f.Add(consumerstate.AppendChange(nil, &ch))
	f.Fuzz(func(t *testing.T, b []byte) {
		NewMemoryConsumer(nil).Replay(consumerstate.Kind(&ch, false), b)
		c := NewMemoryConsumer(nil)
		c.decode(b)
	})
}
