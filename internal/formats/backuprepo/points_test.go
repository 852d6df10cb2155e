package backuprepo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/objects"
	"peregrine/jetstream/store"
)

var errInjected = errors.New("503 SlowDown")

// Three servers write and prune. Leaders change with rounds in flight, servers restart, calls fail before or after their
// effect, and one server prunes in the middle of another one's pruning.
func TestRandomHistories(t *testing.T) {
	seeds := uint64(6)
	if os.Getenv("SOAK") != "" {
		seeds = 500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			runHistory(newWorld(t, seed, []string{"", "0123456789abcdef"}[seed%2]))
		})
	}
}

func runHistory(w *world) {
	servers, leaders := []*testServer{w.server(1), w.server(2), w.server(3)}, map[string]int{"keep": 0, "queue": 1, "keys": 2}
	tolerate := func(err error) {
		if err != nil && !errors.Is(err, errInjected) && !errors.Is(err, ErrChanged) {
			w.Fatal(err)
		}
	}
	must(w.repository.Access(w.Context(), 1, true, w.random.Uint64))
	var pruning *testServer
	fault := func(_ context.Context, _, _ string, do func() error) error {
		if s := servers[w.random.IntN(3)]; pruning != nil && s != pruning && w.random.IntN(20) == 0 {
			pruning = nil
			_, err := s.tryPrune()
			tolerate(err)
		}
		switch w.random.IntN(80) {
		case 0:
			return errInjected
		case 1:
			_ = do()
			return errInjected
		}
		return do()
	}
	for step := range 300 {
		w.bucket.SetFault(fault)
		w.pass(time.Duration(w.random.IntN(4000)+1) * time.Millisecond)
		name := []string{"keep", "queue", "keys"}[w.random.IntN(3)]
		m, s := w.publish(name, w.random.IntN(6), 300), servers[leaders[name]]
		for _, seq := range m.seqs() {
			if (name == "queue" && seq+3 < m.last) || (name == "keys" && w.random.IntN(10) == 0) {
				delete(m.msgs, seq)
			}
		}
		switch w.random.IntN(12) {
		case 0: // the former leader stores its index later
			_, err := s.begin(name)
			tolerate(err)
			leaders[name], m.term = (leaders[name]+1)%3, m.term+1
			w.pass(time.Millisecond)
			tolerate(servers[leaders[name]].tryRound(name))
			tolerate(s.finish())
		case 1: // a kill in mid-upload
			_, err := s.begin(name)
			tolerate(err)
			servers[leaders[name]], m.term = w.server(s.writer.ID), m.term+1
		case 2, 3:
			pruning = s
			_, err := s.tryPrune()
			tolerate(err)
			pruning = nil
		case 4: // neither faults nor the pruning of another server look like damage
			pruning = s
			tolerate(s.tryAudit())
			pruning = nil
		default:
			tolerate(s.tryRound(name))
		}
		w.bucket.SetFault(nil)
		if step%75 == 74 {
			w.verify()
		}
	}
	for _, s := range servers {
		s.round("keep", "queue", "keys")
		w.pass(time.Second)
	}
	for range 2 {
		w.pass(3 * testKeep)
		servers[0].prune()
	}
	w.verify()
	needed := 0
	for _, m := range w.streams {
		needed += 300 * len(m.msgs)
	}
	if got := w.bytes(); got > needed*13/10+4000 {
		w.Errorf("the repository has %d bytes for %d: %q", got, needed, slices.Sorted(maps.Keys(w.bucket.Contents())))
	}
}

// filled returns a backup with a base, packs from pruning and later rounds.
func filled(t *testing.T) (*world, *testServer) {
	w := newWorld(t, 1, "0123456789abcdef")
	s := w.server(1)
	must(w.repository.Access(t.Context(), 1, true, w.random.Uint64))
	for i := range 8 {
		delete(w.publish("a", 5, 100).msgs, uint64(2*i))
		w.publish("b", 1, 100)
		s.round("a", "b")
		w.pass(testKeep / 4)
	}
	s.prune()
	return w, s
}

func TestEachObjectDamagedOrMissing(t *testing.T) {
	t.Parallel()
	w, _ := filled(t)
	all := w.bucket.Contents()
	names := slices.Sorted(maps.Keys(all))
	for _, name := range names {
		flipped := bytes.Clone(all[name])
		flipped[w.random.IntN(len(flipped))] ^= 4
		for how, data := range map[string][]byte{"missing": nil, "flipped": flipped, "cut": all[name][:len(flipped)-1], "empty": {}} {
			b := w.bucket.Clone()
			b.Replace(name, data)
			c := must(must(NewRepository(b, "0123456789abcdef", nil)).ReadCatalog(t.Context(), ReadOptions{}))
			damage, failed := must(c.Check(t.Context(), func(uint64) {})), w.restoreAll(c)
			// Nothing refers to the claim, the heads and the copies.
			unnoticed := data == nil && (strings.HasPrefix(name, copiesFolder) || strings.HasPrefix(name, kindOwner) ||
				strings.HasPrefix(name, kindHeads))
			if named := strings.Contains(fmt.Sprint(damage), name); named == unnoticed || (unnoticed && failed > 0) {
				t.Errorf("%s is %s: %d points fail, and check finds %v", name, how, failed, damage)
			}
		}
	}
}

func TestCopyOfAPlaceLacksItsNewestPack(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	before := w.bucket.Contents()
	w.publish("a", 5, 100)
	s.round("a")
	for name := range w.bucket.Contents() {
		if before[name] == nil && strings.HasPrefix(name, kindPack) {
			w.bucket.Replace(name, nil)
		}
	}
	w.pass(time.Second)
	w.publish("a", 1, 100)
	s = w.server(2)
	s.round("a")
	c := must(w.repository.ReadCatalog(t.Context(), ReadOptions{}))
	if got, err := contentOf(t.Context(), w.newest(c, "a")); err != nil || !maps.Equal(got, w.streams["a"].msgs) {
		t.Errorf("the stream has %d messages: %v", len(got), err)
	}
	if s.table.Head(Key{"A", "b"}).Broken {
		t.Error("a sound chain counts as broken")
	}
}

func TestChainsHealAfterDamage(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{kindIndex, kindPack + "-0000000000000001", kindBase} {
		w, s := filled(t)
		names := slices.Sorted(maps.Keys(w.bucket.Contents()))
		w.bucket.Replace(names[slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, kind) })], nil)
		for range 3 {
			w.pass(3 * testKeep)
			s.prune()
			must(0, s.tryAudit())
			s.round("a", "b")
		}
		c := must(w.repository.ReadCatalog(t.Context(), ReadOptions{}))
		for _, name := range []string{"a", "b"} {
			if got, err := contentOf(t.Context(), w.newest(c, name)); err != nil || !maps.Equal(got, w.streams[name].msgs) {
				t.Errorf("after the loss of %s, stream %s has %d messages: %v", kind, name, len(got), err)
			}
		}
	}
}

func TestPruningBesideARestore(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	c := w.verify()
	oldest, newest := must(c.Resolve(t.Context(), c.Streams[Key{"A", "a"}][0]))[0], w.newest(c, "a")
	w.pass(2 * testKeep)
	s.prune()
	if got, err := contentOf(t.Context(), newest); err != nil || !maps.Equal(got, w.streams["a"].msgs) {
		t.Errorf("a point that has moved has %d messages: %v", len(got), err)
	}
	if _, err := contentOf(t.Context(), oldest); err == nil || !strings.Contains(err.Error(), "was pruned") {
		t.Errorf("a pruned point gives %v", err)
	}
	if got, err := contentOf(t.Context(), w.newest(c, "b")); err != nil || !maps.Equal(got, w.streams["b"].msgs) {
		t.Errorf("a point of an outdated catalog has %d messages: %v", len(got), err)
	}
}

func TestPruningSparesUnfinishedRoundsAndUnknownObjects(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	foreign := []string{"packs/notes.txt", "points/index-1", "meta/base-0-0-0-0", "other"}
	for _, name := range foreign {
		w.bucket.Replace(name, []byte("mine"))
	}
	w.publish("a", 100, 1000)
	list := must(s.begin("a"))
	w.pass(5 * testKeep)
	w.server(2).prune()
	if err := s.finish(); err != nil {
		t.Fatal(err)
	}
	if w.newest(w.verify(), "a").ID != list[0].ID {
		t.Error("the slow round is not the newest point")
	}
	for _, name := range foreign {
		if w.bucket.Contents()[name] == nil {
			t.Errorf("%s was removed", name)
		}
	}
}

// hiding is a store whose listings lack one object.
type hiding struct {
	objects.Store
	name string
}

func (h hiding) List(ctx context.Context, folder string) ([]objects.Info, error) {
	list, err := h.Store.List(ctx, folder)
	return slices.DeleteFunc(list, func(o objects.Info) bool { return o.Name == h.name }), err
}

func TestIncompleteListingLosesNothing(t *testing.T) {
	t.Parallel()
	first, _ := filled(t)
	for name := range first.bucket.Contents() {
		w, _ := filled(t)
		w.pass(5 * testKeep)
		whole := w.repository
		w.repository = must(NewRepository(hiding{w.bucket, name}, "0123456789abcdef", nil))
		_, _ = w.server(2).tryPrune() // it may notice the gap
		w.repository = whole
		w.verify()
	}
}

func TestRemovedMessagesLeaveThePlace(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	s, m := w.server(1), w.publish("a", 300, 1000)
	s.round("a")
	w.pass(2 * testKeep)
	s.prune()
	var erased []string
	for seq := uint64(1); seq < 300; seq += 16 {
		erased = append(erased, m.msgs[seq])
		delete(m.msgs, seq)
	}
	s.round("a")
	for due := w.now + int64(testKeep+time.Second); due != 0; due = must(s.tryPrune()) {
		w.now = due
	}
	w.verify()
	for name, data := range w.bucket.Contents() {
		if slices.ContainsFunc(erased, func(payload string) bool { return bytes.Contains(data, []byte(payload)) }) {
			t.Errorf("%s still has a removed message", name)
		}
	}
}

// The messages are in young packs from pruning, of which they are a small part.
func TestErasedMessagesLeaveWithTheirPoints(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	s, m := w.server(1), w.publish("a", 300, 1000)
	s.round("a")
	w.pass(testKeep / 2)
	var erased []string
	for seq := uint64(1); seq < 300; seq += 16 {
		erased, m.erased = append(erased, m.msgs[seq]), true
		delete(m.msgs, seq)
	}
	s.round("a")
	for range 2 {
		w.pass(testKeep/2 + 2*time.Second)
		s.prune()
	}
	w.verify()
	for name, data := range w.bucket.Contents() {
		if slices.ContainsFunc(erased, func(payload string) bool { return bytes.Contains(data, []byte(payload)) }) {
			t.Errorf("%s still has an erased message", name)
		}
	}
}

func TestMemoryDoesNotFollowThePoints(t *testing.T) {
	const streams, rounds = 50, 200
	w, names := newWorld(t, 1, ""), []string{}
	for i := range streams {
		names = append(names, fmt.Sprint(i))
	}
	s := w.server(1)
	for range rounds {
		for _, name := range names {
			m := w.publish(name, 1, 1)
			delete(m.msgs, m.last-2)
		}
		s.round(names...)
		w.pass(time.Second)
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	c, choices, err := w.repository.Choose(t.Context(), ReadOptions{}, w.now)
	var chosen []*Point
	for _, ch := range must(choices, err) {
		chosen = append(chosen, ch.Point)
	}
	states := must(c.Resolve(t.Context(), chosen...))
	if used := heap() - before; used > 40*streams*rounds || len(states) != streams || c.Summary(chosen[0].Key).Points != rounds {
		t.Errorf("%d states of %d points take %d bytes", len(states), streams*rounds, used)
	}
	runtime.KeepAlive(w)
}

func TestKeys(t *testing.T) {
	t.Parallel()
	w, _ := filled(t)
	for name, data := range w.bucket.Contents() {
		if bytes.Contains(data, []byte(w.streams["b"].msgs[8])) || bytes.Contains(data, []byte("stream")) {
			t.Errorf("%s is in the clear", name)
		}
	}
	for _, key := range []string{"", "another key of 16 bytes"} {
		if _, err := must(NewRepository(w.bucket, key, nil)).ReadCatalog(t.Context(), ReadOptions{}); !errors.Is(err, ErrKey) {
			t.Errorf("with the key %q: %v", key, err)
		}
	}
	w.repository = must(NewRepository(w.bucket, "another key of 16 bytes", []string{"0123456789abcdef"}))
	w.verify()
}

func TestOwners(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	f := func(owner uint64, want error) {
		t.Helper()
		if _, err := w.repository.Access(t.Context(), owner, true, w.random.Uint64); !errors.Is(err, want) {
			t.Fatalf("owner %d gets %v, not %v", owner, err, want)
		}
	}
	if _, err := w.repository.Adopt(t.Context(), 1); !errors.Is(err, ErrEmpty) {
		t.Errorf("adopting nothing: %v", err)
	}
	f(1, nil)
	f(2, ErrForeign)
	if former, again := must(w.repository.Adopt(t.Context(), 1)), must(w.repository.Adopt(t.Context(), 2)); former != 1 || again != 0 {
		t.Errorf("former owners: %d and %d", former, again)
	}
	f(1, ErrForeign)
	f(2, nil)
	f(1, ErrForeign)
	f(3, ErrForeign)
	f(2, nil)
}

func TestClaimsAtOnceAreNoLoss(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	look := func() Access { return must(w.repository.Access(t.Context(), 1, true, w.random.Uint64)) }
	first := look()
	rival := Access{Claim: nameOf(kindOwner, 0, 1, 7, 0)}
	if look().Displaces(rival) {
		t.Error("a claim that the repository lacks counts as displaced")
	}
	if err := w.repository.mark(t.Context(), rival.Claim); err != nil {
		t.Fatal(err)
	}
	if a := look(); !a.Displaces(rival) || !a.Displaces(first) {
		t.Error("a second claim of one owner counts as a loss")
	}
	if err := w.repository.Renew(t.Context(), first, 8); err != nil || look().Displaces(first) {
		t.Errorf("a renewal counts as no loss (%v)", err)
	}
}

func TestChooseKeepsMovingMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	s, start := w.server(1), w.now
	point := func(at int64, name string, published int, targets ...Target) {
		w.now, w.publish(name, published, 1).targets = start+at, targets
		s.round(name)
	}
	needs := func(name string, last uint64) Target { return Target{Key: Key{"A", name}, Last: last} }
	returned := func(at int64) Target { return Target{Key: Key{"A", "jobs"}, Time: start + at, Returned: true} }
	f := func(at int64, want string) {
		t.Helper()
		_, list, err := w.repository.Choose(t.Context(), ReadOptions{}, start+at)
		var got []string
		for _, ch := range must(list, err) {
			got = append(got, fmt.Sprint(ch.Name, "@", ch.Time-start))
			if ch.Risk != "" {
				got = append(got, "risk")
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("at %d: %v instead of %s", at, got, want)
		}
	}
	point(10, "jobs", 1, needs("dlq", 0))
	point(19, "dlq", 4)
	point(20, "jobs", 1, needs("dlq", 5))
	f(20, "dlq@19 jobs@10")
	point(21, "dlq", 1)
	f(21, "dlq@21 jobs@20")
	point(30, "jobs", 1, needs("dlq", LastUnknown))
	f(30, "dlq@21 jobs@20")

	// Dead letters go back. The step back of one stream causes that of the other.
	point(40, "jobs", 1, needs("dlq", 6))
	point(50, "dlq", 1, returned(45))
	f(50, "dlq@21 jobs@20")
	point(51, "jobs", 1, needs("dlq", 6))
	f(51, "dlq@50 jobs@51")
	point(60, "dlq", 0, returned(45), Target{Returned: true, Last: LastUnknown})
	f(60, "dlq@50 jobs@51")

	// The target lags by more points than Choose reads at first.
	for i := range int64(100) {
		point(100+i, "jobs", 1, needs("dlq", 7))
	}
	f(200, "dlq@50 jobs@51")

	// Each stream always needs the next point of the other.
	for i := range uint64(50) {
		point(300+2*int64(i), "dlq", 1, needs("jobs", w.streams["jobs"].last+1))
		point(301+2*int64(i), "jobs", 1, needs("dlq", w.streams["dlq"].last+1))
	}
	f(400, "dlq@398 jobs@399 risk")
}

func TestSeqs(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	of := func(bits uint64) Seqs {
		var b SeqsBuilder
		for i := range uint64(64) {
			if bits&(1<<i) != 0 {
				b.Add(i+1, i+1)
			}
		}
		return b.Seqs()
	}
	for range 1000 {
		a, b := random.Uint64()|random.Uint64(), random.Uint64()&random.Uint64()
		if !bytes.Equal(of(a).Minus(of(b)), of(a&^b)) || !bytes.Equal(of(a).after([]change{{of(b &^ a), of(a &^ b)}}), of(b)) {
			t.Fatalf("%x and %x", a, b)
		}
	}
}

// The content of a frame with a right checksum is still hostile.
func FuzzContent(f *testing.F) {
	c := new(coder)
	(&index{points: []Point{{ID: 1, Added: Seqs{1, 2}, Extents: []Extent{{Pack: nameOf(kindPack, 1, 2, 3, 4), Size: 1}}}}}).code(c)
	f.Add(c.b)
	f.Add([]byte{1, 2, 1, 0, 1, 'a', 'b'})
	f.Fuzz(func(t *testing.T, content []byte) {
		for _, code := range []func(*coder){new(index).code, (&base{folded: rounds{}}).code, (&heads{seen: rounds{}}).code} {
			code(&coder{reads: true, b: content})
		}
		p := new(Repository)
		_ = p.eachMessage(&Extent{Last: seqMax}, must(p.appendFrame(nil, "", content)), func(*store.Message) error { return nil })
	})
}

func TestLostIndex(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	ctx := t.Context()
	lost := func(name string) bool { return must(s.table.Lost(ctx, w.repository, name)) }
	next := func() string {
		w.pass(time.Second)
		w.publish("a", 1, 10)
		s.round("a")
		return s.writer.Stored()[0]
	}
	pruned := next()
	w.pass(2 * testKeep)
	w.server(2).prune()
	if lost(pruned) || s.table.Refresh(ctx, w.repository) != nil || lost(pruned) {
		t.Error("an index that another server has pruned counts as lost")
	}

	name, before := next(), s.table.Head(Key{"A", "a"}).Number-1
	if lost(name) {
		t.Error("a stored index counts as lost")
	}
	w.bucket.Replace(name, nil)
	must(0, s.table.Save(ctx, w.repository, w.now, 1))
	if got := s.table.Head(Key{"A", "a"}).Number; !lost(name) || got != before {
		t.Errorf("the loss is not noticed, or the stored head is point %d instead of %d", got, before)
	}

	name = next()
	must(0, s.table.Save(ctx, w.repository, w.now, 2))
	w.bucket.Replace(name, nil)
	damage := must(must(w.repository.ReadCatalog(ctx, ReadOptions{})).Check(ctx, func(uint64) {}))
	if !strings.Contains(fmt.Sprint(damage), "its index is lost") {
		t.Errorf("for a head without its point, check finds %v", damage)
	}
}

func TestCopySucceedsItsOriginal(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	access := func(succession uint64) (Access, error) {
		return w.repository.AccessAfter(t.Context(), 1, succession, true, w.random.Uint64)
	}
	must(access(0))
	for former := range uint64(2) {
		must(w.repository.Adopt(t.Context(), 1))
		free, err := access(former)
		if !errors.Is(err, ErrForeign) || !free.Free || must(access(free.Succession)).Claim == "" {
			t.Fatalf("after adopt: %+v, %v", free, err)
		}
		if _, err := access(former); !errors.Is(err, ErrForeign) {
			t.Errorf("the original gets %v", err)
		}
	}
}

// Only a repository that is full loses objects before the commit.
func TestRefusedPruningRemovesNothing(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	w.pass(2 * testKeep)
	w.bucket.SetFault(func(_ context.Context, op, _ string, do func() error) error {
		if op == "put" {
			return errInjected
		}
		return do()
	})
	before := w.bytes()
	if _, err := s.tryPrune(); !errors.Is(err, errInjected) || w.bytes() != before {
		t.Errorf("pruning leaves %d bytes of %d, and says: %v", w.bytes(), before, err)
	}
	w.bucket.SetFault(nil)
	s.prune()
	w.verify()
}

// The clock of one leader is ahead of the other's.
func TestReturnsAreOrderedByTerms(t *testing.T) {
	t.Parallel()
	f := func(term uint64, offset time.Duration, stepsBack bool) {
		t.Helper()
		w := newWorld(t, 1, "")
		s := w.server(1)
		w.publish("dlq", 1, 1)
		w.publish("jobs", 1, 1).term = 5
		s.round("dlq", "jobs")
		w.streams["dlq"].targets = []Target{{Key: Key{"A", "jobs"}, Returned: true, Time: w.now + int64(offset), Leadership: [2]uint64{0, term}}}
		s.round("dlq")
		_, list, err := w.repository.Choose(t.Context(), ReadOptions{}, w.now)
		if behind := must(list, err)[0].Behind; (behind != "") != stepsBack {
			t.Errorf("a return in term %d, %v after the point of term 5: %q", term, offset, behind)
		}
	}
	f(6, -time.Second, true)
	f(4, time.Second, false)
	f(5, time.Second, true)
	f(5, -time.Second, false)
}

// A table that has read only some indexes would give a new point an outdated parent.
func TestTableIsNotCurrentAfterAFailedRead(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	access := must(w.repository.Access(t.Context(), 1, false, w.random.Uint64))
	w.publish("a", 1, 100)
	w.server(2).round("a")
	w.bucket.SetFault(failIndexes)
	if err := s.table.Refresh(t.Context(), w.repository); !errors.Is(err, errInjected) || s.table.Current(access) {
		t.Errorf("current: %v, after %v", s.table.Current(access), err)
	}
	w.bucket.SetFault(nil)
	if err := s.table.Refresh(t.Context(), w.repository); err != nil || !s.table.Current(access) {
		t.Errorf("current: %v, after %v", s.table.Current(access), err)
	}
}

func failIndexes(_ context.Context, _, name string, do func() error) error {
	if strings.HasPrefix(name, kindIndex) {
		return errInjected
	}
	return do()
}

func TestFinishAfterAFailedReadSkipsNoIndex(t *testing.T) {
	t.Parallel()
	w, s := filled(t)
	last := w.publish("b", 1, 100).last
	s.round("b")
	w.publish("a", 1, 100)
	must(s.begin("a"))
	s.table.source = "" // as after the pruning of another server, the table begins again with the stored heads
	w.bucket.SetFault(failIndexes)
	if err := s.table.Refresh(t.Context(), w.repository); !errors.Is(err, errInjected) {
		t.Fatal(err)
	}
	w.bucket.SetFault(nil)
	if err := errors.Join(s.finish(), s.table.Refresh(t.Context(), w.repository)); err != nil {
		t.Fatal(err)
	}
	if got := s.table.Head(Key{"A", "b"}).Last; got != last {
		t.Errorf("the newest point ends at %d, want %d", got, last)
	}
}

func TestOwnStartWithoutAnAnswerIsNoClone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	access := func() Access { return must(w.repository.Access(t.Context(), 1, true, w.random.Uint64)) }
	outdated := access()
	start := must(w.repository.Announce(t.Context(), outdated, Start{Writer: 1}, w.random.Uint64))
	w.bucket.SetFault(func(_ context.Context, _, _ string, do func() error) error { return errors.Join(do(), errInjected) })
	start, err := w.repository.Announce(t.Context(), outdated, Start{Writer: 1, Own: start}, w.random.Uint64)
	w.bucket.SetFault(nil)
	if err == nil || access().Cloned(start) {
		t.Errorf("cloned: %v, after %v", access().Cloned(start), err)
	}
	must(w.repository.Announce(t.Context(), access(), Start{Writer: 1}, w.random.Uint64))
	if !access().Cloned(start) {
		t.Error("the start of another process is not noticed")
	}
}

// Version 0.2.0 ignores unknown flags, but could not skip a further field.
func TestUnavailableIsStoredAsAFlag(t *testing.T) {
	t.Parallel()
	c := new(coder)
	(&Point{ID: 1, Targets: []Target{{Key: Key{"A", "S"}, Last: 7, Unavailable: true}}}).code(c)
	if want := "\x01A\x01S\x00\x00\x07\x02"; !bytes.HasSuffix(c.b, []byte(want)) {
		t.Errorf("%q does not end with %q", c.b, want)
	}
}
