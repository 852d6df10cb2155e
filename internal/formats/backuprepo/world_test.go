package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/bucket"
	"peregrine/jetstream/store"
)

const (
	testKeep  = 100 * time.Second
	testPacks = 16 << 10
)

// world has streams, the servers that back them up, and the state of each point, in virtual time.
type world struct {
	*testing.T
	random     *rand.Rand
	now        int64
	bucket     *bucket.Bucket
	repository *Repository
	streams    map[string]*model
	states     map[uint64]*model // by the id of the point
	stored     []*Point          // of rounds that have succeeded
	damage     []error

	packBytes int // of rounds; 0: testPacks
}

type model struct {
	last, term uint64
	msgs       map[uint64]string
	erased     bool // since the last point
	targets    []Target
}

type testServer struct {
	*world
	writer Writer
	table  Table
	own    map[string]uint64 // the last point that it has written for each stream
}

func newWorld(t *testing.T, seed uint64, key string) *world {
	w := &world{T: t, random: rand.New(rand.NewPCG(seed, 0)), now: 1e18, streams: map[string]*model{}, states: map[uint64]*model{}}
	w.bucket = bucket.New(func() time.Time { return time.Unix(0, w.now) })
	w.repository = must(NewRepository(w.bucket, key, nil))
	return w
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (w *world) server(id uint64) *testServer {
	return &testServer{world: w, writer: Writer{ID: id, Owner: 1}, own: map[string]uint64{}}
}

func (w *world) pass(d time.Duration) { w.now += int64(d) }

func (w *world) publish(name string, n, size int) *model {
	if w.streams[name] == nil {
		w.streams[name] = &model{msgs: map[uint64]string{}}
	}
	m := w.streams[name]
	for range n {
		payload := make([]byte, size)
		for i := range payload {
			payload[i] = byte(w.random.Uint32())
		}
		m.last++
		m.msgs[m.last] = string(payload)
	}
	return m
}

func (m *model) seqs() []uint64 { return slices.Sorted(maps.Keys(m.msgs)) }

// begin captures streams and writes their packs, as the uploader does. Finish stores the index.
func (s *testServer) begin(names ...string) (list []*Point, err error) {
	ctx := s.Context()
	if err := s.finish(); err != nil {
		return nil, err
	}
	if err := s.table.Refresh(ctx, s.repository); err != nil {
		return nil, err
	}
	r := s.writer.Begin(s.repository, &s.table, new(Buffers), cmp.Or(s.packBytes, testPacks), s.now, s.random.Uint64())
	for _, name := range names {
		m, key := s.streams[name], Key{"A", name}
		var b SeqsBuilder
		for _, seq := range m.seqs() {
			b.Add(seq, seq)
		}
		present := b.Seqs()
		p := &Point{Key: key, ID: s.random.Uint64() | 1, Number: 1, Root: 1, Time: s.now, Last: m.last, Msgs: present.Count(), Whole: true,
			Added: present, Leadership: [3]uint64{2: m.term}, Erased: m.erased, Targets: m.targets}
		m.erased = false
		after, resumes := uint64(0), false
		if h := s.table.Head(key); h != nil && (s.table.NeedsFull(h) || h.Deleted) {
			p.Number, p.Root = h.Number+1, h.Number+1
		} else if h != nil {
			p.Parent, p.Number, p.Root, after = h.ID, h.Number+1, h.Root, h.Last
			if resumes = s.own[name] != h.ID; !resumes {
				p.Whole, p.Added, p.Removed = false, present.Minus(h.Present()), h.Present().Minus(present)
			}
		}
		for _, seq := range m.seqs() {
			if seq > after && err == nil {
				err = r.Add(ctx, &p.Extents, &store.Message{Seq: store.Seq(seq), Time: int64(seq), Subject: []byte(name), Payload: []byte(m.msgs[seq])})
			}
		}
		if err == nil {
			err = r.End(ctx, &p.Extents)
		}
		for i, content := range []string{`{"stream":{}}`, `[]`} {
			if p.Parent == 0 && err == nil {
				p.Parts[i], err = r.Part(ctx, []byte(content))
			}
		}
		if err != nil {
			return nil, err
		}
		r.Include(p, present, resumes)
		s.states[p.ID], s.own[name], list = &model{msgs: maps.Clone(m.msgs)}, p.ID, append(list, p)
	}
	return list, r.Seal(ctx)
}

func (s *testServer) finish() error {
	return s.writer.Finish(s.Context(), s.repository, &s.table, s.now)
}

func (s *testServer) tryRound(names ...string) error {
	list, err := s.begin(names...)
	if err == nil {
		err = s.finish()
	}
	if err == nil {
		s.stored = append(s.stored, list...)
	}
	return err
}

func (s *testServer) round(names ...string) {
	s.Helper()
	if err := s.tryRound(names...); err != nil {
		s.Fatal(err)
	}
}

func (s *testServer) tryPrune() (due int64, err error) {
	g := Pruning{Repository: s.repository, Table: &s.table, Buffers: new(Buffers), PackBytes: testPacks, Now: s.now, Keep: testKeep,
		Random:  s.random.Uint64,
		Allowed: func() bool { return true }}
	return g.Run(s.Context())
}

// tryAudit is one pass of verification that reads all packs back.
func (s *testServer) tryAudit() error {
	a := Audit{Repository: s.repository, Table: &s.table, Reads: s.repository.store, Now: func() int64 { return s.now }, Keep: testKeep,
		Random: s.random.Uint64, Damage: func(err error, _ int) { s.damage = append(s.damage, err) }}
	packs, err := a.Run(s.Context())
	for _, k := range packs {
		err = errors.Join(err, s.table.ReadBack(s.Context(), s.repository, k))
	}
	if err == nil && s.table.NeedsAudit() {
		_, err = a.Run(s.Context())
	}
	return err
}

func (s *testServer) prune() {
	s.Helper()
	if _, err := s.tryPrune(); err != nil {
		s.Fatal(err)
	}
}

func contentOf(ctx context.Context, s *State) (map[uint64]string, error) {
	msgs := map[uint64]string{}
	_, _, err := s.Consumers(ctx)
	return msgs, errors.Join(err, s.Messages(ctx, func(m *store.Message) error {
		msgs[uint64(m.Seq)] = string(m.Payload)
		if m.Time != int64(m.Seq) || string(m.Subject) != s.Name {
			return fmt.Errorf("message %d has the time %d and the subject %q", m.Seq, m.Time, m.Subject)
		}
		return nil
	}))
}

// restoreAll restores each point. It fails the test for a wrong state, and returns the number of points that it cannot restore.
func (w *world) restoreAll(c *Catalog) (failed int) {
	w.Helper()
	for _, k := range c.Keys() {
		sound := slices.DeleteFunc(slices.Clone(c.Streams[k]), func(p *Point) bool { return !c.Sound(p) })
		failed += len(c.Streams[k]) - len(sound)
		for _, s := range must(c.Resolve(w.Context(), sound...)) {
			if s.Deleted {
				continue
			}
			if got, err := contentOf(w.Context(), s); errors.Is(err, ErrDamaged) {
				failed++
			} else if err != nil || !maps.Equal(got, w.states[s.ID].msgs) {
				w.Fatalf("point %d of %s has a state that the stream never had (%v)", s.Number, k, err)
			}
		}
	}
	return failed
}

// verify demands a sound backup with each moment within keep.
func (w *world) verify() *Catalog {
	w.Helper()
	c := must(w.repository.ReadCatalog(w.Context(), ReadOptions{}))
	if damage := must(c.Check(w.Context(), func(uint64) {})); len(damage)+len(w.damage) > 0 || w.restoreAll(c) > 0 {
		w.Fatalf("damage: %v, %v", damage, w.damage)
	}
	for _, p := range w.stored {
		if got := c.At(p.Key, max(p.Time, w.now-int64(testKeep))); got == nil || Compare(got, p) < 0 {
			w.Fatalf("point %d of %s, which is %v old, is lost", p.Number, p.Key, time.Duration(w.now-p.Time))
		}
	}
	return c
}

func (w *world) newest(c *Catalog, name string) *State {
	return must(c.Resolve(w.Context(), c.At(Key{"A", name}, math.MaxInt64)))[0]
}

func (w *world) bytes() (n int) {
	for _, data := range w.bucket.Contents() {
		n += len(data)
	}
	return n
}
