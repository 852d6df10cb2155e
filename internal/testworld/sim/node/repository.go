package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"peregrine/internal/seams/objects"
	"peregrine/internal/seams/survey"
	"peregrine/internal/testworld/bucket"
	"peregrine/internal/testworld/sim/virtual"
)

// A Repository is the object store to which all nodes of a run back up. Its calls take time, and fail until Heal is called.
type Repository struct {
	Bucket *bucket.Bucket // has no faults
	// MayKill reports whether a server may end now, in the middle of a write.
	MayKill func() bool
	// Delay is added to each call.
	Delay time.Duration
	// Misread, if set, may change the answer to a read, and Mislist a listing.
	Misread func(name string, data []byte, err error) ([]byte, error)
	Mislist func([]objects.Info) []objects.Info
	// Harmed means that the test damages objects. Otherwise a server that reports damage fails the run.
	Harmed bool

	s         *virtual.Scheduler
	random    virtual.Random
	settings  objects.Backup // without a store
	failing   int            // percent of the calls
	downUntil int64
	history   history
}

// NewRepository returns an empty repository with random settings.
func NewRepository(s *virtual.Scheduler) *Repository {
	r := s.Random("place")
	return &Repository{
		Bucket: bucket.New(func() time.Time { return time.Unix(0, s.Now()).Truncate(time.Second) }),
		s:      s, random: r, failing: virtual.Pick(r, 2, 10, 25),
		settings: objects.Backup{
			Repository: "the place", Every: virtual.Pick(r, 300*time.Millisecond, time.Second, 3*time.Second),
			Keep: virtual.Pick(r, 5*time.Second, 15*time.Second, time.Hour), Key: virtual.Pick(r, "", "the key of the backup"),
			Rate: virtual.Pick[int64](r, 0, 0, 200<<10), // with a rate, packs are small and some uploads count as large
		},
		history: history{had: map[string][]*streamCopy{}, checked: map[uint64]*streamCopy{}},
	}
}

// Heal ends the faults.
func (pl *Repository) Heal() {
	pl.failing = 0
	pl.downUntil = 0
}

// Script ends the random faults, and chooses the settings. No server has started yet.
func (pl *Repository) Script(every, keep time.Duration) {
	pl.failing = 0
	pl.settings.Every = every
	pl.settings.Keep = keep
	pl.settings.Rate = 0
}

// LimitRate sets max_rate for the servers that start from now on.
func (pl *Repository) LimitRate(bytes int64) { pl.settings.Rate = bytes }

// Outage refuses all calls for some time.
func (pl *Repository) Outage(d time.Duration) { pl.downUntil = pl.s.Now() + int64(d) }

// Empty removes all objects.
func (pl *Repository) Empty() {
	for name := range pl.Bucket.Contents() {
		pl.Bucket.Replace(name, nil)
	}
}

// Key returns the key of the backup, which may be empty.
func (pl *Repository) Key() string { return pl.settings.Key }

// BackupFigures returns what the node's metrics say about its backup.
func (n *Node) BackupFigures() *survey.Backup { return n.process.js.Survey().Backup }

// backupOf returns the settings for a process. pl may be nil.
func (pl *Repository) backupOf(p *process) *objects.Backup {
	if pl == nil {
		return nil
	}
	settings := pl.settings
	settings.Store = repositoryClient{pl, p}
	return &settings
}

// repositoryClient is the repository as one process sees it. It implements objects.Store for callers that are tasks.
type repositoryClient struct {
	*Repository
	process *process
}

var errRepository = errors.New("a fault of the place")

// call runs do after a delay. If do changes the repository, that may also happen after the caller has got an error, or has ended.
func (c repositoryClient) call(ctx context.Context, op, name string, changes bool, do func() error) error {
	s := c.s
	r := c.random
	n := c.process.node
	if c.process.dead {
		return errRepository
	}
	s.Record(n.name+" place "+op, name)
	there := r.Duration(100*time.Microsecond, 20*time.Millisecond)
	back := r.Duration(100*time.Microsecond, 20*time.Millisecond)
	there += c.Delay
	fault := ""
	if s.Now() < c.downUntil {
		fault = "refusal"
	} else if r.Percent(c.failing) {
		fault = virtual.Pick(r, "refusal", "refusal", "lost answer", "lost answer", "late effect", "late effect", "slow call", "slow call",
			"outage", "kill")
		s.Count(fault + " at the place")
		s.Record(n.name+" place "+fault, name)
	}
	switch fault {
	case "outage":
		c.downUntil = s.Now() + int64(r.Duration(100*time.Millisecond, 8*time.Second))
	case "slow call":
		there = r.Duration(100*time.Millisecond, 3*time.Second)
	case "late effect":
		there, back = r.Duration(100*time.Millisecond, 3*time.Second), 0
	}
	err := errRepository
	if fault != "refusal" && fault != "outage" && (changes || fault != "late effect") {
		s.After(there, func() { err = do() })
	}
	if fault == "kill" && changes && c.MayKill() {
		n.End(virtual.Pick(r, Kill, PowerCut))
	}
	if fault == "late effect" {
		there = 0
	}
	answered := false
	c.process.actors.After(there+back+1, func() { answered = true })
	s.Wait(time.Hour, func() bool { return answered || ctx.Err() != nil })
	if !answered || c.process.dead || fault == "lost answer" || fault == "late effect" {
		return errRepository
	}
	return err
}

// Put implements objects.Store.
func (c repositoryClient) Put(ctx context.Context, name string, data []byte) error {
	own := append([]byte(nil), data...)
	return c.call(ctx, "put", name, true, func() error {
		c.s.Count("stored " + name[:strings.IndexByte(name, '-')])
		return c.Bucket.Put(context.Background(), name, own)
	})
}

// Get implements objects.Store.
func (c repositoryClient) Get(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	var data []byte
	if err := c.call(ctx, "get", name, false, func() (err error) {
		data, err = c.Bucket.Get(ctx, name, offset, size)
		if c.Misread != nil {
			data, err = c.Misread(name, data, err)
		}
		return err
	}); err != nil {
		return nil, err
	}
	return data, nil
}

// List implements objects.Store.
func (c repositoryClient) List(ctx context.Context, folder string) ([]objects.Info, error) {
	var list []objects.Info
	if err := c.call(ctx, "list", folder, false, func() (err error) {
		list, err = c.Bucket.List(ctx, folder)
		if c.Mislist != nil {
			list = c.Mislist(list)
		}
		return err
	}); err != nil {
		return nil, err
	}
	return list, nil
}

// Delete implements objects.Store.
func (c repositoryClient) Delete(ctx context.Context, names []string) error {
	own := append([]string(nil), names...)
	return c.call(ctx, "delete", strings.Join(names, " "), true, func() error { return c.Bucket.Delete(context.Background(), own) })
}

// runJob runs a step of a job. With a backup it becomes a task, so that it can wait for the repository.
func (p *process) runJob(f func()) func() {
	if p.node.settings.Repository == nil {
		return f
	}
	return func() { p.node.s.Spawn(p.node.name+" job", f) }
}

// backupFails reports whether an error in the log is a failed upload or pruning. Repository.Behind demands that such a failure ends.
func (p *process) backupFails(text string) bool {
	if !strings.HasPrefix(text, "Backup to") {
		return false
	}
	p.log("error", "%s", []any{text})
	if !strings.Contains(text, "has failed") && !p.dead && !p.node.settings.Repository.Harmed {
		p.node.s.Fail(virtual.BadPoint, "%s: %s", p.node.name, text)
	}
	return true
}

// noteCapture copies a stream at the moment of a point, which the debug log tells.
func (p *process) noteCapture(format string, args []any) {
	if pl := p.node.settings.Repository; pl != nil && strings.HasPrefix(format, "Backup takes a point") {
		_, name, _ := strings.Cut(fmt.Sprint(args[0]), " > ")
		pl.history.note(p, name)
	}
}
