package backuprepo

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"peregrine/internal/seams/objects"
)

// quota is a repository that refuses what would bring it above a size.
type quota struct {
	objects.Store
	world *world
	bytes int
}

func (q *quota) Put(ctx context.Context, name string, data []byte) error {
	if q.world.bytes()+len(data) > q.bytes {
		return objects.ErrFull
	}
	return q.Store.Put(ctx, name, data)
}

func TestFullPlacePrunesItself(t *testing.T) {
	t.Parallel()
	// With mixed, each pack has messages of a stream that keeps all, so only repacking makes room.
	f := func(mixed bool, room int) {
		t.Run(fmt.Sprint(mixed, room), func(t *testing.T) {
			w := newWorld(t, 1, "")
			q := &quota{Store: w.bucket, world: w, bytes: 1 << 30}
			w.repository = must(NewRepository(q, "", nil))
			s := w.server(1)
			for i := range 20 {
				clear(w.publish("jobs", 0, 0).msgs)
				w.publish("jobs", 8, 1000)
				if mixed || i == 0 {
					w.publish("all", 2, 1000)
				}
				s.round("all", "jobs")
				w.pass(time.Second)
			}
			q.bytes = w.bytes() + room
			w.pass(testKeep - 4*time.Second)
			for range 4 {
				s.prune()
				w.verify()
			}
			w.publish("jobs", 60, 1000)
			s.round("jobs")
			w.verify()
		})
	}
	f(false, -20_000)
	f(false, 0)
	f(true, 7000)
	f(true, 20_000)
}

func TestRefusedRoundLeavesNoPacks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	repository := must(NewRepository(&quota{Store: w.bucket, world: w, bytes: 3 * testPacks}, "", nil))
	r := new(Writer{ID: 1}).Begin(repository, new(Table), new(Buffers), testPacks, w.now, 1)
	var err error
	for err == nil {
		m := w.publish("a", 1, 5000)
		_, err = r.Part(t.Context(), []byte(m.msgs[m.last]))
	}
	if before := w.bytes(); !errors.Is(err, objects.ErrFull) || before == 0 || r.Abandon(t.Context()) != nil || w.bytes() > 0 {
		t.Errorf("%d of %d bytes stay after %v", w.bytes(), before, err)
	}
}
