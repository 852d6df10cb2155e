package uploader

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/seams/peers"
	"peregrine/internal/seams/survey"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/assignment"
)

// Config has the parts of a server that an uploader uses.
type Config struct {
	Env       *port.Env
	Jobs      *transfer.Jobs
	Directory *directory.Directory
	// Identity returns the id of the server's cluster, or of the server if it has none. owner is 0 while it is not known. It
	// may wait for the disk.
	Identity func() (owner, server uint64, err error)
	// Recognize, if set, receives the owner of the repository, and whether that repository has refused this server before. It
	// returns true if the result of Identity has changed to that owner.
	Recognize func(owner uint64, refused bool) bool
	// Room returns the bytes that the disk takes before messages are refused.
	Room func() int64
	// SuccessionFile and GenerationFile tell a data directory from its copies, see copies.go.
	SuccessionFile, GenerationFile NumberFile
	// AgeFile has the wall time up to which the repository has had all changes, while the backup is behind.
	// For RefusalFile, see takeover.go. For ClaimFile and EmptiedFile, see emptied.go.
	AgeFile, RefusalFile, ClaimFile, EmptiedFile NumberFile

	// View is the meta state of a cluster. Without a cluster it is nil, and Has and EachStream, which run through Controller,
	// report which streams exist.
	View       *assignment.View
	Controller func(func())
	Has        func(account, stream string) bool
	EachStream func(visit func(account string, c *api.StreamConfig, recovering bool))
}

// Uploader runs the backup of one server.
type Uploader struct {
	config Config

	mu      sync.Mutex // guards current
	current *session   // nil without a backup

	failures, damage, requests, sent atomic.Uint64

	closingClients atomic.Bool // other members that stop wait for this one until Finish
}

// New returns an uploader without settings.
func New(c Config) *Uploader { return &Uploader{config: c} }

// Configure starts, changes or, with nil, ends the backup. Only another repository interrupts an upload.
func (u *Uploader) Configure(settings *objects.Backup) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if s := u.current; s != nil && settings != nil && s.settings.Load().Repository == settings.Repository {
		s.settings.Store(settings)
		s.task.Wake()
		return
	} else if s != nil {
		s.cancel()
		s.task.Wake()
	}
	u.current = nil
	if settings == nil {
		return
	}
	s := &session{Config: &u.config, totals: u, task: u.config.Jobs.NewTask(), streams: map[backuprepo.Key]*tracked{}}
	if s.View != nil {
		s.members = &members{view: s.View, env: s.Env, heard: map[peers.ServerID]status{}}
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.settings.Store(settings)
	s.covered.Store(s.Env.Now())
	u.current = s
	s.task.Start(s.run)
}

// Survey returns the figures of the backup, or nil if there is none.
func (u *Uploader) Survey() *survey.Backup {
	u.mu.Lock()
	s := u.current
	u.mu.Unlock()
	if s == nil {
		return nil
	}
	b := &survey.Backup{Every: s.settings.Load().Every, Age: time.Duration(s.Env.Now() - s.covered.Load()),
		Failures: u.failures.Load(), Requests: u.requests.Load(), Sent: u.sent.Load(),
		Damage: u.damage.Load(), DamagedStreams: s.damagedStreams.Load()}
	for _, t := range []*trouble{&s.verifying, &s.pruning, &s.comparing, &s.uploading} {
		if text := t.text.Load(); text != nil {
			b.Error = *text
		}
	}
	return b
}

// session is the backup to one repository.
type session struct {
	*Config
	totals   *Uploader
	task     transfer.Task
	ctx      context.Context
	cancel   func()
	settings atomic.Pointer[objects.Backup]
	covered  atomic.Int64 // the steady time up to which the repository has all changes

	damagedStreams atomic.Int64 // that this server leads, and whose newest point depends on known damage

	requests roundRequests

	uploading, pruning, verifying, comparing trouble
	members                                  *members // nil without a cluster

	// Owned by the job.
	applied      *objects.Backup // whose keys repository has
	repository   *backuprepo.Repository
	table        backuprepo.Table
	buffers      backuprepo.Buffers
	quick, large backuprepo.Writer
	access       backuprepo.Access
	looked       bool  // access is from the repository
	lookedAt     int64 // the steady time of access
	refusals     int   // rounds that have failed at a write since the last successful round
	full         bool  // the repository has refused the last round
	streams      map[backuprepo.Key]*tracked
	looks        uint // counts the calls of track

	lastRound int64 // the wall time at its beginning
	retryAt   int64 // steady time of a round before the next interval; 0: none
	lookAt    int64 // steady time of the next look for new leaderships
	retries   int   // in this interval
	unsaved   struct{ rounds, bytes int64 }
	sendAt    int64 // steady time from which the rate allows the next request
	turn      uint  // counts the calls of checkIndexes
	pruner    pruner
	verifier  verifier
	age       savedAge
	lineage
	takeover
	claimMemory
}

// startDelay leaves a starting server the time to serve its streams.
const startDelay = 500 * time.Millisecond

func (s *session) run() {
	defer s.cancel()
	defer s.members.unsubscribe()
	settings := s.settings.Load()
	s.Env.Log.Noticef("Backing up to %s every %v, and keeping %v", settings.Repository, settings.Every, settings.Keep)
	s.recallAge()
	s.refused = s.RefusalFile.Read() == s.repositoryID()
	s.recallClaim()
	s.recallLineage()
	if s.members != nil {
		s.Directory.OnSystem(s.task.Wake) // a member that stops relies on the subscription below
	}
	s.lastRound = s.wall()
	s.retryAt = s.Env.Now() + int64(min(startDelay, settings.Every))
	for s.ctx.Err() == nil {
		s.subscribeToRequests()
		if s.roundDue() {
			s.roundNow(false)
		}
		if s.untilPruning() <= 0 {
			s.report(&s.pruning, "pruning", s.prune())
		}
		if s.untilVerifying() <= 0 {
			s.verify()
		}
		s.nap(max(min(s.untilRound(), s.untilLook(), s.untilPruning(), s.untilVerifying()), 0))
	}
}

func (s *session) wall() int64 { return s.Env.Time().UnixNano() }

// untilRound aligns rounds with the wall clock, so that the points of all servers are close to each other.
func (s *session) untilRound() time.Duration {
	if s.requests.count() > 0 {
		return 0
	}
	every, now := int64(s.settings.Load().Every), s.wall()
	s.lastRound = min(s.lastRound, now) // the clock may have been set back
	wait := (s.lastRound/every+1)*every - now
	if s.retryAt != 0 {
		wait = min(wait, s.retryAt-s.Env.Now())
	}
	return time.Duration(wait)
}

// retriesMax bounds the further rounds of an interval.
const retriesMax = 4

// roundNow runs a round and reports its result. nested means that a large upload or pruning waits for it.
func (s *session) roundNow(nested bool) {
	every := s.settings.Load().Every
	now := s.wall()
	if now/int64(every) != s.lastRound/int64(every) {
		s.retries = 0
	}
	s.lastRound, s.retryAt = now, 0
	requests := s.requests.take()
	begun := s.Env.Now()
	err := s.round(nested, len(requests) > 0)
	s.saveAge(err != nil)
	if _, refused := errors.AsType[writeError](err); refused {
		s.refusals++
	} else if err == nil {
		s.refusals = 0
	}
	s.full = errors.Is(err, objects.ErrFull)
	s.report(&s.uploading, "upload", err)
	s.report(&s.comparing, "comparison with the other members", s.compare())
	if s.retries < retriesMax && err != nil {
		s.retryAt = s.Env.Now() + int64(min(every/4, time.Second))<<s.retries
		s.retries++
	}
	for _, done := range requests {
		done(s.outcomeOf(begun, err))
	}
}

// between runs a round within other work, if one is due.
func (s *session) between() error {
	claim := s.access.Claim
	if s.roundDue() {
		s.roundNow(true)
	}
	if s.access.Claim != claim {
		return errRepositoryChanged
	}
	return s.ctx.Err()
}

var errRepositoryChanged = errors.New("the repository was emptied or adopted meanwhile")

// looksPerInterval is the number of times in an interval that a member looks for streams whose leader it has become.
const looksPerInterval = 8

// roundDue reports whether the next interval has begun, or a further round is needed. A stream that comes from another leader gets
// one, because that leader may have ended before its last upload.
func (s *session) roundDue() bool {
	if s.untilRound() <= 0 {
		return true
	} else if s.untilLook() > 0 {
		return false
	}
	s.lookAt = s.Env.Now() + int64(min(s.settings.Load().Every/looksPerInterval, 2*time.Second))
	for _, account := range s.Directory.Enabled() {
		for _, handle := range account.Streams() {
			if !host.Of(handle).Leads() || s.streams[backuprepo.Key{Account: account.Name, Name: handle.Name}] != nil {
				continue
			}
			if a := s.View.Stream(account.Name, []byte(handle.Name)); a != nil && a.Created.UnixNano() < s.lastRound {
				s.retries++
				return true
			}
		}
	}
	return false
}

func (s *session) untilLook() time.Duration {
	if s.View == nil || s.retries >= retriesMax {
		return math.MaxInt64
	}
	return time.Duration(s.lookAt - s.Env.Now())
}

// nap sleeps for at most d.
func (s *session) nap(d time.Duration) {
	stop := s.Env.After(d, s.task.Wake)
	defer stop()
	if s.ctx.Err() == nil && s.task.Sleep() != nil {
		s.cancel()
	}
}

// pause sleeps for d. Errors: that of the context.
func (s *session) pause(d time.Duration) error {
	for end := s.Env.Now() + int64(d); s.ctx.Err() == nil && s.Env.Now() < end; {
		s.nap(time.Duration(end - s.Env.Now()))
	}
	return s.ctx.Err()
}

// countdown counts the answers that the job waits for.
type countdown struct {
	task transfer.Task
	left atomic.Int64
}

func (s *session) expect(n int) *countdown {
	c := &countdown{task: s.task}
	c.left.Store(int64(n))
	return c
}

// done counts one answer. Any goroutine may call it.
func (c *countdown) done() {
	if c.left.Add(-1) == 0 {
		c.task.Wake()
	}
}

// patience is the time without any answer after which the job goes on without the rest. A former leader never answers.
const patience = 2 * time.Second

func (s *session) await(c *countdown) error {
	for before, end := int64(-1), int64(0); s.ctx.Err() == nil; {
		left, now := c.left.Load(), s.Env.Now()
		if left != before {
			before, end = left, now+int64(patience)
		}
		if left <= 0 || now >= end {
			break
		}
		s.nap(time.Duration(end - now))
	}
	return s.ctx.Err()
}

// trouble is the failure of one kind of work.
type trouble struct {
	text     atomic.Pointer[string] // nil: the last attempt has succeeded
	loggedAt int64
}

// repeatAfter is the time between the lines about a lasting failure.
const repeatAfter = time.Minute

func (s *session) report(t *trouble, work string, err error) {
	repository := s.settings.Load().Repository
	if s.ctx.Err() != nil || (errors.Is(err, backuprepo.ErrChanged) && t == &s.pruning) { // another server prunes
		return
	}
	if err == nil {
		if t.text.Swap(nil) != nil {
			s.Env.Log.Noticef("Backup to %s: the %s works again", repository, work)
		}
		return
	}
	s.totals.failures.Add(1)
	if now := s.Env.Now(); t.text.Swap(new(err.Error())) == nil || now-t.loggedAt >= int64(repeatAfter) {
		t.loggedAt = now
		s.Env.Log.Errorf("Backup to %s: the %s has failed, and the backup is %v old: %v (see docs/backup.md#when-it-fails)", repository, work,
			time.Duration(now-s.covered.Load()).Round(time.Second), err)
	}
}
