package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// play is one run of a seeded sequence of changes and jobs over a file system that
// may fail. What the stream took is what the model has.
type play struct {
	w *world
	m *model
	o Options
	// doubt is the model if a change that failed happened nevertheless: it may
	// have been logged before.
	doubt *model
}

// fork makes a copy of the model to try a change on.
func (w *model) fork() *model {
	c := *w
	c.msgs = slices.Clone(w.msgs)
	return &c
}

// run plays until something fails or the end, and returns the first error.
func (pl *play) run(seed uint64, below *simfs.Mem, hook simfs.Hook) error {
	r := rand.New(rand.NewPCG(seed, 6))
	pl.o = randomOptions(r)
	pl.o.Limits.MaxAge = 0
	pl.w = newWorld(r, &pl.o)
	pl.w.disk = below
	if err := below.MkdirAll("streams"); err != nil {
		return err
	}
	if err := below.SyncDir("."); err != nil {
		return err
	}
	pl.m = newModel(pl.o)
	pl.w.files.FS = simfs.NewFaulty(below, hook)
	s, _, err := Open(pl.o, pl.w.files)
	if err != nil {
		return err
	}
	defer s.Close()
	p := &pair{r: r, s: s, m: pl.m, now: 1e18}
	for p.step = range 70 {
		if err := pl.change(p); err != nil {
			return err
		}
		pl.w.log.committed = pl.w.log.End()
		if r.IntN(8) == 0 {
			s.Checkpoints().Request()
		}
		for range r.IntN(4) {
			if j := s.Work(); j != nil {
				j.Run()
				s.Finish(j)
			}
		}
		if r.IntN(9) == 0 {
			s.Trim(0)
		}
		if r.IntN(5) == 0 {
			s.Shed(0)
		}
		if r.IntN(12) == 0 {
			s.SealActive()
		}
		if r.IntN(3) > 0 {
			s.Wipe()
		}
		if s.Stopped() != nil {
			return s.Stopped()
		}
	}
	return nil
}

// change does one thing to the stream and, if it worked, to the model.
func (pl *play) change(p *pair) error {
	r, s, m := p.r, p.s, pl.m
	switch op := r.IntN(20); {
	case op < 14:
		msg := p.message()
		msg.TTL = 0
		if _, err := s.Append(msg); isRefusal(err) {
			return nil
		} else if err != nil {
			pl.doubt = m.fork()
			msg.Seq = m.last + 1
			pl.doubt.appendAt(msg)
			return err
		}
		return m.appendAt(msg)
	case op < 17:
		seq := p.seq()
		remove := s.Remove
		if op == 16 {
			remove = s.Erase
		}
		err := remove(seq)
		if err == nil {
			m.delete(seq)
		} else if errors.Is(err, ErrNotFound) {
			return nil
		}
		return err
	case op < 18:
		pu := Purge{Filter: randomFilter(r), Keep: 1}
		if _, err := s.Purge(pu); err != nil {
			return err
		}
		m.purge(pu)
	case op < 19:
		seq := min(p.seq(), m.last)
		if _, err := s.Compact(seq); err != nil {
			pl.doubt = m.fork()
			pl.doubt.compact(seq)
			return err
		}
		m.compact(seq)
	default:
		seq := m.last - min(m.last, 2)
		if err := s.Truncate(seq); errors.Is(err, ErrSequence) {
			return nil
		} else if err != nil {
			return err
		}
		m.truncate(seq)
	}
	return nil
}

func isRefusal(err error) bool {
	return errors.Is(err, ErrMaxMsgs) || errors.Is(err, ErrMaxBytes) || errors.Is(err, ErrMaxMsgsPerSubject)
}

// verify reopens what is on disk and tells where it differs from the model. Work
// that goes on, a checkpoint and another crash must not change that.
func (pl *play) verify(disk *simfs.Mem, r *rand.Rand) error {
	pl.w.disk, pl.w.job = disk, nil
	for range 2 {
		s, report, err := pl.w.open(pl.o)
		if err != nil {
			return err
		}
		if len(report.Damage)+len(report.Lost)+len(report.Quarantined) > 0 {
			return fmt.Errorf("report %+v", report)
		}
		if err := pl.same(s); err != nil {
			if pl.doubt == nil {
				return err
			}
			pl.m, pl.doubt = pl.doubt, nil
			if pl.same(s) != nil {
				return err
			}
		}
		pl.doubt = nil
		s.Checkpoints().Request()
		pl.w.settle(s)
		if s.Stopped() != nil {
			return s.Stopped()
		}
		s.Close()
		pl.w.disk = pl.w.disk.Crash(r, simfs.CrashOptions{})
	}
	return nil
}

func (pl *play) same(s *Messages) error {
	got, err := s.State()
	if want := pl.m.state(); err != nil || got != want {
		return fmt.Errorf("state\n got %+v, %v\nwant %+v", got, err, want)
	}
	var msg Message
	for _, want := range pl.m.msgs {
		if err := s.Load(want.Seq, &msg); err != nil {
			return err
		}
		if !equalMessages(&msg, &want) {
			return fmt.Errorf("message\n got %v\nwant %v", msg, want)
		}
	}
	return nil
}

// crashEverywhere plays a seed once per call of the file system, crashing there,
// and returns the first thing that went wrong.
func crashEverywhere(seed uint64, survive float64, skip func(simfs.Call) bool) error {
	for n := int64(1); ; n++ {
		pl, disk, crashed, reached := &play{}, simfs.NewMem(), (*simfs.Mem)(nil), false
		r := rand.New(rand.NewPCG(seed, uint64(n)))
		err := pl.run(seed, disk, func(c simfs.Call) simfs.Fault {
			if c.Number == n {
				reached = true
				return simfs.Fault{Crash: true, After: func() error {
					crashed = disk.Crash(r, simfs.CrashOptions{Survive: survive})
					return vfs.ErrCrashed
				}}
			}
			return simfs.Fault{Skip: skip != nil && c.Op.Syncs() && skip(c)}
		})
		if !reached {
			if err == nil && n < 60 {
				err = fmt.Errorf("seed %d made only %d calls", seed, n)
			}
			return err
		}
		if crashed == nil {
			continue // a call that fails anyway
		}
		if err := pl.verify(crashed, r); err != nil {
			return fmt.Errorf("seed %d, crash at call %d, %v survives: %w", seed, n, survive, err)
		}
	}
}

// After a crash at any call everything that was logged is there, whatever survives
// of what was not synced.
func TestCrashAtEveryCall(t *testing.T) {
	seeds.Each(t, 2, func(t *testing.T, seed uint64) {
		for _, survive := range []float64{0, 0.5, 1} {
			if err := crashEverywhere(seed, survive, nil); err != nil {
				t.Error(err)
			}
		}
	})
}

// A fault at any call is an error, never a lie: what was taken is there afterwards.
func TestFaultAtEveryCall(t *testing.T) {
	seeds.Each(t, 2, func(t *testing.T, seed uint64) {
		for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
			for n := int64(1); ; n++ {
				pl, disk, hit := &play{}, simfs.NewMem(), false
				r := rand.New(rand.NewPCG(seed, uint64(n)))
				pl.run(seed, disk, func(c simfs.Call) simfs.Fault {
					if c.Number == n {
						hit = true
						return simfs.Fault{Err: fault, Short: c.Len / 2}
					}
					return simfs.Fault{}
				})
				if !hit {
					break
				}
				if err := pl.verify(disk.Crash(r, simfs.CrashOptions{Survive: 0.5}), r); err != nil {
					t.Fatalf("seed %d, %v at call %d: %v", seed, fault, n, err)
				}
			}
		}
	})
}

// mendScenario opens a stream of which one copy of the state is gone, or beside which
// lies a file that nobody knows, has it write the next checkpoint, and crashes anywhere:
// it must open, and the file must be where it was told to be.
func mendScenario(t *testing.T, lose bool, skip func(simfs.Call) bool) error {
	w, o, m := filled(t, 1, nil, false)
	const unknown = "streams/s/unknown"
	err := vfs.WriteFile(w.disk, unknown, []byte("evidence"))
	if lose {
		err = errors.Join(w.disk.Remove(unknown), w.disk.Remove("streams/s/state.b"), w.disk.SyncDir("streams/s"))
	}
	if err != nil {
		return err
	}
	for n, last := int64(8), false; !last; n++ {
		disk, crashed, opened := w.disk.Clone(), (*simfs.Mem)(nil), false
		random, options := rand.New(rand.NewPCG(1, uint64(n))), simfs.CrashOptions{Survive: float64(n%8) / 8, Sector: 64}
		files := w.files
		files.FS = simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if c.Number >= n/8 && crashed == nil && c.Op.Changes() {
				return simfs.Fault{Crash: true, After: func() error {
					crashed = disk.Crash(random, options)
					return vfs.ErrCrashed
				}}
			}
			return simfs.Fault{Skip: c.Op.Syncs() && skip(c)}
		})
		if s, _, err := Open(o, files); err == nil {
			opened = true
			s.Checkpoints().Request()
			for runJob(s) {
			}
			s.Close()
		}
		if last = crashed == nil; last {
			crashed = disk.Crash(random, options)
		}
		if _, err := crashed.Stat("streams/s/quarantine/unknown"); opened && !lose && err != nil {
			return fmt.Errorf("crash at call %d: evidence: %w", n/8, err)
		}
		files.FS = crashed
		s, report, err := Open(o, files)
		if err != nil || len(report.Damage)+len(report.Lost) > 0 {
			return fmt.Errorf("crash at call %d: %+v, %w", n/8, report, err)
		}
		if err := (&play{m: m}).same(s); err != nil {
			return fmt.Errorf("crash at call %d: %w", n/8, err)
		}
	}
	return nil
}

// consumerScenario has a consumer write its first checkpoints and crashes anywhere; with
// lose, a copy of the first one is gone when it is opened again.
func consumerScenario(lose bool, skip func(simfs.Call) bool) error {
	for n, last := int64(8), false; !last; n++ {
		disk, crashed, log := simfs.NewMem(), (*simfs.Mem)(nil), &memoryLog{}
		if err := errors.Join(disk.MkdirAll("c"), disk.SyncDir(".")); err != nil {
			return err
		}
		random, options := rand.New(rand.NewPCG(1, uint64(n))), simfs.CrashOptions{Survive: float64(n%8) / 8, Sector: 64}
		f := Files{Dir: "c", FS: simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if c.Number >= n/8 && crashed == nil && c.Op.Changes() {
				return simfs.Fault{Crash: true, After: func() error {
					crashed = disk.Crash(random, options)
					return vfs.ErrCrashed
				}}
			}
			return simfs.Fault{Skip: c.Op.Syncs() && skip(c)}
		})}
		told := Position{}
		for round := 1; round <= 3 && crashed == nil; round++ {
			c, _, err := OpenConsumer(log, &f, "x")
			if err != nil {
				break
			}
			told = Position{Delivery: DeliverySeq(100 * round), Stream: Seq(100 * round)}
			change := ConsumerChange{Delivered: told}
			for i := range 100 { // more than a sector
				change.Pending = append(change.Pending, PendingMessage{Stream: told.Stream - Seq(i), Delivery: told.Delivery - DeliverySeq(i), Time: int64(round), Deliveries: 1})
			}
			if err := c.Apply(&change); err != nil {
				return err
			}
			c.Checkpoint()
			log.committed = log.End()
			if j := c.Work(); j != nil {
				j.Run()
				c.Finish(j)
			}
			if lose && round == 1 && crashed == nil {
				if err := errors.Join(disk.Remove("c/x.b"), disk.SyncDir("c")); err != nil {
					return err
				}
			}
		}
		if last = crashed == nil; last {
			crashed = disk.Crash(random, options)
		}
		f.FS = crashed
		c, position, err := OpenConsumer(log, &f, "x")
		if err != nil || position < log.needed {
			return fmt.Errorf("crash at call %d: position %d, the log begins at %d: %w", n/8, position, log.needed, err)
		}
		for _, r := range log.records[position:] {
			if err := c.Replay(r.kind, r.payload); err != nil {
				return err
			}
		}
		if c.Delivered() != told {
			return fmt.Errorf("crash at call %d: delivered %v, told %v", n/8, c.Delivered(), told)
		}
	}
	return nil
}

// compactScenario rewrites a block without an erased message and cuts the power in each
// call of that: the other message is there.
func compactScenario(skip func(simfs.Call) bool) (failed error) {
	disk, log, armed := simfs.NewMem(), &memoryLog{}, false
	f, check := Files{Dir: "s"}, func() error { return nil }
	f.FS = simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		fault := simfs.Fault{Skip: c.Op.Syncs() && skip(c)}
		if armed && failed == nil {
			fault.Crash, fault.After = true, func() error {
				failed = check()
				return nil
			}
		}
		return fault
	})
	s, _, err := Open(Options{Log: log}, f)
	if err != nil {
		return err
	}
	defer s.Close()
	for range 2 {
		if _, err := s.Append(message(100, 1)); err != nil {
			return err
		}
	}
	s.seal(s.blocks[0])
	work := func() {
		s.Checkpoints().Request()
		for runJob(s) || s.Checkpoints().Pending() {
			log.committed = log.End()
		}
	}
	work()
	check = func() error {
		crashed := disk.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
		other, _, err := Open(Options{Log: &memoryLog{}}, Files{FS: crashed, Dir: "s"})
		if err == nil {
			defer other.Close()
			err = other.Load(2, &Message{})
		}
		return err
	}
	if err := s.Erase(1); err != nil {
		return err
	}
	armed = true
	for s.Wipe() && failed == nil {
		work()
	}
	return failed
}

// partialScenario saves the progress of a copy, which a power cut must then leave readable.
func partialScenario(skip func(simfs.Call) bool) error {
	disk, log := simfs.NewMem(), &memoryLog{}
	faulty := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	s, _, err := Open(Options{Log: log}, Files{FS: faulty, Dir: "s"})
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := s.Append(message(100, 1)); err != nil {
		return err
	}
	log.committed = log.End()
	s.Checkpoints().SavePartial(0, 7)
	for runJob(s) {
	}
	_, _, err = readPartial(Files{FS: disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}), Dir: "s"}, Key{}, 0)
	return err
}

// replicaLog is the log of a stream with replicas.
type replicaLog struct{ memoryLog }

func (*replicaLog) Attachment() func() []byte { return func() []byte { return nil } }
func (*replicaLog) Unreadable(error, bool)    {}
func (*replicaLog) Repairs() bool             { return false }

// onlyCopyScenario opens a replica whose newest state is only in the page cache. A power cut must not take that state away.
func onlyCopyScenario(skip func(simfs.Call) bool) error {
	mem := simfs.NewMem()
	s, _, err := Open(Options{Log: &memoryLog{}}, Files{FS: mem, Dir: "s"})
	if err != nil {
		return err
	}
	body, _, err := s.readState()
	if s.Close(); err != nil {
		return err
	}
	const generation = 9
	content, err := s.encodeState(body, generation)
	if err != nil {
		return err
	}
	f, err := mem.Open(s.path(stateNames[0]), vfs.Write)
	if err == nil {
		_, err = f.WriteAt(content, 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return err
	}
	faulty := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	if s, _, err = Open(Options{Log: &replicaLog{}}, Files{FS: faulty, Dir: "s"}); err != nil {
		return err
	}
	defer s.Close()
	after := newOnDisk(Options{}, Files{FS: mem.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}), Dir: "s"})
	if _, _, err = after.readState(); err == nil && after.generation != generation {
		return fmt.Errorf("generation %d is back", after.generation)
	}
	return err
}

// reopenScenario writes the first checkpoint after an opening, which replaces the files of the state.
// The log may then forget the message, so a crash must not bring the old files back.
func reopenScenario(skip func(simfs.Call) bool) error {
	disk, log := simfs.NewMem(), &memoryLog{}
	s, _, err := Open(Options{Log: log}, Files{FS: disk, Dir: "s"})
	if err != nil {
		return err
	}
	s.Close()
	faulty := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	if s, _, err = Open(Options{Log: log}, Files{FS: faulty, Dir: "s"}); err != nil {
		return err
	}
	defer s.Close()
	if _, err := s.Append(&Message{Subject: []byte("a"), Payload: []byte("x"), Time: 1}); err != nil {
		return err
	}
	s.Checkpoints().Request()
	for runJob(s) || s.Checkpoints().Pending() {
		log.committed = log.End()
	}
	crashed := disk.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
	other, _, err := Open(Options{Log: &memoryLog{}}, Files{FS: crashed, Dir: "s"})
	if err != nil {
		return err
	}
	defer other.Close()
	return other.Load(1, &Message{})
}

// Each sync that the engine makes is needed: without it a crash loses something.
func TestMutants(t *testing.T) {
	sites := map[string]bool{}
	note := func(c simfs.Call) bool {
		sites[c.Site()+" "+c.Op.String()] = true
		return false
	}
	for seed := uint64(1); seed <= 3; seed++ {
		err := (&play{}).run(seed, simfs.NewMem(), func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && note(c)} })
		if err != nil {
			t.Fatal(err)
		}
	}
	scenarios := []func(func(simfs.Call) bool) error{
		compactScenario,
		reopenScenario,
		partialScenario,
		onlyCopyScenario,
		func(skip func(simfs.Call) bool) error { return lossesScenario(t, skip) },
		func(skip func(simfs.Call) bool) error { return mendScenario(t, false, skip) },
		func(skip func(simfs.Call) bool) error { return mendScenario(t, true, skip) },
		func(skip func(simfs.Call) bool) error { return consumerScenario(false, skip) },
		func(skip func(simfs.Call) bool) error { return consumerScenario(true, skip) },
	}
	for _, scenario := range scenarios {
		if err := scenario(note); err != nil {
			t.Fatal(err)
		}
	}
	seeds.CheckSyncs(t, sites, "f.err = f.f") // what the log syncs: package engine
	// Overwriting erased bytes is for who reads the bare disk, which no file tells.
	disk := simfs.NewMem()
	if f, err := disk.Open("x", vfs.Create); err == nil {
		f.Close()
	}
	err := wipe(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op.Syncs() {
			delete(sites, c.Site()+" "+c.Op.String())
		}
		return simfs.Fault{}
	}), "x")
	if err != nil {
		t.Fatal(err)
	}
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		found, skip := error(nil), func(c simfs.Call) bool { return c.Site()+" "+c.Op.String() == site }
		for _, scenario := range scenarios {
			if found == nil {
				found = scenario(skip)
			}
		}
		for seed := uint64(1); seed <= 3 && found == nil; seed++ {
			found = crashEverywhere(seed, 0, skip)
		}
		if found == nil {
			t.Errorf("nothing fails without the sync at %s", site)
			continue
		}
		text, _, _ := strings.Cut(found.Error(), "\n")
		t.Logf("without %s: %s", site, text)
	}
}
