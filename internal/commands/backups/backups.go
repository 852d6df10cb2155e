package backups

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
)

// A Reader runs commands on one repository.
type Reader struct {
	Repository *backuprepo.Repository
	// Progress receives the bytes that are done, all bytes, and the present work. Its calls do not overlap.
	Progress func(done, total int64, doing string)
}

// NewReader returns a reader without progress.
func NewReader(b *objects.Backup) (*Reader, error) {
	repository, err := backuprepo.NewRepository(b.Store, b.Key, b.PreviousKeys)
	return &Reader{Repository: repository, Progress: func(int64, int64, string) {}}, err
}

// Remote prepares a store for a command whose requests cost money and may fail for a while. retried hears of each repeated request,
// from any goroutine. The caller must call done.
func Remote(store objects.Store, o *Selection, retried func(err error, pause time.Duration)) (remote objects.Store, done func() error) {
	c := newCache(&retrying{Store: store, report: retried}, o.Account+o.Stream != "")
	return c, func() error { return c.ring.Close() }
}

// requestsMax bounds the requests for one stream, or for the indexes, that run at the same time.
const requestsMax = 8

func inParallel(n int, do func(i int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range min(n, requestsMax) {
		group.Go(func() {
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				do(int(i - 1))
			}
		})
	}
	group.Wait()
}

func (r *Reader) options(o *Selection) backuprepo.ReadOptions {
	return backuprepo.ReadOptions{Wanted: o.Wanted, Salvage: o.AcceptLoss, NoRollback: o.NoRollback, Each: inParallel, SkipLocked: true,
		Progress: func(done, total int64) { r.Progress(done, total, "reading the indexes") }}
}

// overview returns a catalog with the summaries of the selected streams. It has their points only if the selection names a stream.
func (r *Reader) overview(ctx context.Context, selection *Selection) (*backuprepo.Catalog, error) {
	o := r.options(selection)
	o.Selected = func(p *backuprepo.Point) bool { return selection.Stream != "" && !p.Deleted }
	o.SkipLocked = false
	return r.Repository.ReadCatalog(ctx, o)
}

// A Listing describes a backup.
type Listing struct {
	Owner   string   `json:"owner,omitempty"` // empty if the repository is free
	Streams []Listed `json:"streams"`
	Damage  []string `json:"damage"`
	// Warnings is set by Check.
	Warnings []string `json:"warnings,omitempty"`
	// Outdated is set by DemandAge.
	Outdated string `json:"outdated,omitempty"`
}

// DemandAge marks the backup as outdated if its newest restore point is older than maxAge.
func (l *Listing) DemandAge(maxAge time.Duration, now time.Time) {
	var newest time.Time
	for _, s := range l.Streams {
		if s.Last.After(newest) {
			newest = s.Last
		}
	}
	if age := now.Sub(newest); len(l.Streams) > 0 && age > maxAge {
		l.Outdated = fmt.Sprintf("the newest restore point is %v old, which is more than %v", age.Round(time.Second), maxAge)
	}
}

// ListedPoint describes a restore point.
type ListedPoint struct {
	Time     time.Time `json:"time"`
	Messages uint64    `json:"messages"`
	Bytes    uint64    `json:"bytes"`
	Last     uint64    `json:"last_seq"`
	Full     bool      `json:"full,omitempty"`    // it depends on no other point
	Damaged  bool      `json:"damaged,omitempty"` // it depends on a lost index
}

// Listed describes the points of one stream. Messages and Bytes are those of the last one.
type Listed struct {
	Account     string     `json:"account"`
	Stream      string     `json:"stream"`
	Points      int        `json:"points"`
	First       time.Time  `json:"first"`
	Last        time.Time  `json:"last"`
	Deleted     *time.Time `json:"deleted,omitempty"`
	Messages    uint64     `json:"messages"`
	Bytes       uint64     `json:"bytes"`
	StoredBytes uint64     `json:"stored_bytes"` // of all points
	// History has each point, if the command has named the stream.
	History []ListedPoint `json:"restore_points,omitempty"`
}

func timeOf(nanos int64) time.Time { return time.Unix(0, nanos).UTC() }

func listing(c *backuprepo.Catalog, damage []error) *Listing {
	l := &Listing{Streams: []Listed{}, Damage: []string{}}
	if owner := c.Owner(); owner != 0 {
		l.Owner = fmt.Sprintf("%016x", owner)
	}
	for _, k := range c.Keys() {
		s := c.Summary(k)
		if s.Points == 0 {
			continue
		}
		listed := Listed{Account: k.Account, Stream: k.Name, Points: s.Points, First: timeOf(s.First.Time), Last: timeOf(s.Last.Time),
			Messages: s.Last.Msgs, Bytes: s.Last.Bytes, StoredBytes: s.StoredBytes}
		if s.DeletedAt != 0 {
			listed.Deleted = new(timeOf(s.DeletedAt))
		}
		for _, p := range c.Streams[k] {
			listed.History = append(listed.History, ListedPoint{Time: timeOf(p.Time), Messages: p.Msgs, Bytes: p.Bytes, Last: p.Last,
				Full: p.Parent == 0, Damaged: !c.Sound(p)})
		}
		l.Streams = append(l.Streams, listed)
	}
	for _, err := range damage {
		l.Damage = append(l.Damage, err.Error())
	}
	return l
}

// ListOf is List for one account or stream.
func (r *Reader) ListOf(ctx context.Context, o Selection) (*Listing, error) {
	c, err := r.overview(ctx, &o)
	if err != nil {
		return nil, err
	}
	if o.Account+o.Stream != "" && len(c.Keys())+len(c.Damage) == 0 {
		return nil, nothing(c, &o)
	}
	return listing(c, c.Damage), nil
}

// checksMax bounds the checks that pruning may interrupt.
const checksMax = 10

// Check reads everything. Each point can be restored if the result has no damage.
func (r *Reader) Check(ctx context.Context) (*Listing, error) {
	for range checksMax {
		c, err := r.overview(ctx, new(Selection))
		if err != nil {
			return nil, err
		}
		var mu sync.Mutex // guards done
		var done, total int64
		for _, s := range listing(c, nil).Streams {
			total += int64(s.StoredBytes)
		}
		damage, err := c.Check(ctx, func(bytes uint64) {
			mu.Lock()
			defer mu.Unlock()
			done += int64(bytes)
			r.Progress(done, max(done, total), "checking")
		})
		pruned := false
		if err == nil && len(damage) > 0 {
			pruned, err = c.Pruned(ctx)
		}
		if err != nil {
			return nil, err
		}
		if len(c.Keys())+len(damage) == 0 {
			return nil, fmt.Errorf("%w: the repository has no restore point", backuprepo.ErrEmpty)
		}
		if !pruned {
			l := listing(c, damage)
			l.Warnings = c.Gaps(ctx, math.MaxInt64)
			return l, nil
		}
	}
	return nil, errors.Join(backuprepo.ErrChanged, errors.New("each attempt was overtaken: try again with a longer keep"))
}
