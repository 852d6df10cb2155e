package origin

import (
	"math"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/sublist/transform"
)

// A Port executes the decisions of a link.
type Port interface {
	// Ask publishes a request. Link.Answered receives the answer with the same number.
	// Numbers increase, unless a request is repeated. A request with number 0 needs no answer.
	Ask(number int, subject string, header, body []byte)
	// Listen passes messages on subject to Link.Received, and ends the previous
	// subscription. An empty subject only ends that.
	Listen(subject string)
	// Send publishes an answer to flow control. It leaves when the copied messages are
	// durable.
	Send(subject string, header []byte)
	// Copy stores a message.
	Copy(c *Copy) Result
	// Advance makes seq+1 the next sequence of a mirror.
	Advance(seq uint64)
	// State returns the state of the stream that copies.
	State() api.StreamState
}

// Result is the result of Port.Copy.
type Result uint8

const (
	Stored  Result = iota
	Known          // the message is a duplicate; continue with the next one
	Refused        // the stream is full; try again later
)

// A Copy is a message for the stream that copies. Its bytes are borrowed.
type Copy struct {
	Subject []byte
	Header  []byte // for a source, with the header that names the origin
	Payload []byte
	Seq     uint64 // at the origin
	Time    int64  // at the origin, Unix nanoseconds
	// Indirect is set for a source if the origin has copied the message from a source of its own.
	Indirect bool
}

// Options of a link.
type Options struct {
	Source *api.StreamSource
	Mirror bool
	// Stream, Account and Domain belong to the stream that copies.
	Stream, Account, Domain string
	// Shared means that the stream has another source with the same name. Then the names
	// of their consumers depend on their filters.
	Shared bool
	// Seq and Identity are the position of a source before a restart.
	Seq      uint64
	Identity string
	// BookmarkSeq and BookmarkTime are the result of Link.Bookmark before a restart. Either may be 0 if it is unknown.
	BookmarkSeq  uint64
	BookmarkTime int64
	// Progress is the state that the link shares with its stream. With nil, the link has its own.
	Progress *progress.State
	Port     Port
	Random   func() uint64
}

type stage uint8

const (
	resting stage = iota
	asking
	comparing // the origin has a new identity, and is compared with the copies
	following
	holding // the stream has refused a copy
	closed
)

// A Link copies from one origin.
type Link struct {
	o          Options
	transforms []*transform.Transform
	index      string // name of the source in headers, see IndexName
	progress   *progress.State

	stage  stage
	at     int64 // while resting: time of the next request; while asking: time at which the answer is late
	asked  int64 // time of the last request
	number int   // number of the last request
	fails  int
	level  int // API level that the request requires; 0: any
	plain  bool
	open   bool  // the last request has no answer yet; a late one counts, too
	took   int64 // time that the last answer has needed

	requested  string // deliver subject of the last request
	firstAsked int64  // time of the first request with the present number

	// consumer remains after a silence, until the origin answers: the line may just be slow, see resume.
	consumer   string
	deliver    string // deliver subject of the consumer
	seq        uint64 // sequence in the origin of the last handled message
	delivered  uint64 // last sequence of the consumer
	counted    uint64 // sequence in the origin of the last delivery
	heard      int64
	linked     int64 // time of the last call of Linked
	earlyUntil int64 // limits the rate of early requests
	lag        uint64
	problem    *api.Error
	identity   string
	recreated  bool   // the origin is a new stream with the old name
	stalled    string // the flow control subject for whose answer the consumer waits
	beat       int64  // time between the heartbeats of the consumer
	stalls     int    // number of heartbeats that have reported this wait
	stalledAt  int64  // time of the first one
	patience   int64  // the time without a message after which the consumer counts as lost

	held   held
	block  block
	misses misses
	window window
	reach  reach

	bookmark, suspected bookmark.Bookmark // detect an origin that has gone back
	diverged            bool              // the origin of a mirror has refused the bookmark
	claiming            bool              // requests have the bookmark of the first claim, see claims.go

	copy   Copy                                           // for the Port, so that a message needs no allocation
	buffer struct{ plain, value, header, subject []byte } // memory for the copy
}

// These are the times of a link, in nanoseconds.
const (
	requestRest   = int64(2 * time.Second)
	requestLate   = int64(30 * time.Second)
	resetLate     = int64(5 * time.Second)
	silenceMost   = int64(10 * time.Second)
	silenceLinked = int64(3 * time.Second)  // after Linked
	failureRest   = int64(10 * time.Second) // added for each failure in a row
	failureMost   = int64(2 * time.Minute)
	earlyInterval = int64(10 * time.Second)
	patienceMost  = int64(10 * time.Minute)
	stallLeast    = int64(1500 * time.Millisecond) // heartbeats that have waited for a slow line arrive together
	earlySpread   = 20 * time.Millisecond
	heartbeat     = time.Second
	ackWaitForced = 22 * time.Hour
)

// New returns a link. It will send its first request soon after now. Errors: invalid
// transforms.
func New(o Options, now int64) (*Link, error) {
	l := &Link{o: o, index: IndexName(o.Source), seq: o.Seq, identity: o.Identity, progress: o.Progress,
		bookmark: bookmark.Bookmark{Seq: o.BookmarkSeq, Time: o.BookmarkTime}}
	for _, t := range o.Source.SubjectTransforms {
		if t.Destination == "" { // only a filter; the subjects stay the same
			continue
		}
		tr, err := transform.New(t.Source, t.Destination)
		if err != nil {
			return nil, err
		}
		l.transforms = append(l.transforms, tr)
	}
	if l.progress == nil {
		l.progress = new(progress.State)
	}
	l.reach.early = o.Source.External != nil
	l.rest(now)
	return l, nil
}

// rest schedules the next request.
func (l *Link) rest(now int64) {
	l.stage = resting
	l.at = now + int64(100*time.Millisecond) + int64(l.o.Random()%uint64(100*time.Millisecond))
	if l.asked > 0 {
		l.at = max(l.at, l.asked+requestRest) + min(int64(l.fails)*failureRest, failureMost)
	}
}

// again stops following the consumer and schedules another request.
func (l *Link) again(now int64) {
	if l.stage == closed {
		return
	}
	l.o.Port.Listen("")
	l.consumer, l.deliver = "", ""
	l.dropHeld()
	l.rest(now)
}

// replace asks for another consumer at once, because the link has given up one that worked.
func (l *Link) replace(now int64) {
	l.again(now)
	l.at = now + 1 + int64(l.o.Random()%uint64(earlySpread))
}

// setProblem sets the error that the info shows.
func (l *Link) setProblem(problem *api.Error, now int64) {
	l.problem = problem
	if problem == nil {
		l.progress.Failing = 0
	} else if l.progress.Failing == 0 {
		l.progress.Failing = now
	}
}

// interrupted is like again, after a loss that a change of the origin's leader can cause. The next leader is there
// by then, so the link asks at once unless that has happened too often.
func (l *Link) interrupted(now int64) {
	l.again(now)
	if l.stage == resting && l.mayAskEarly(now) {
		l.earlyUntil = max(l.earlyUntil, now) + earlyInterval
		l.at = now + 1 + int64(l.o.Random()%uint64(earlySpread))
	}
}

// mayAskEarly allows two early requests in a row, and then one for each earlyInterval.
func (l *Link) mayAskEarly(now int64) bool { return l.earlyUntil <= now+earlyInterval }

// failed is like again, after a failed request.
func (l *Link) failed(problem *api.Error, now int64) {
	l.setProblem(problem, now)
	l.fails++
	l.again(now)
}

// Retry makes a link that waits after a failure ask soon, because the reason may be gone,
// for instance if the origin has been created. A link that holds a refused message tries again with the next Tick.
func (l *Link) Retry(now int64) {
	switch l.stage {
	case resting:
		at := l.at
		l.fails = 0
		l.rest(now)
		l.at = min(l.at, at)
	case holding:
		l.at = now
	}
}

// Linked is called when the server has a new link to another server, which may have the origin. A
// link that waits after a failure, or for an answer that seems to be lost, asks soon. A link that
// follows its consumer, or has just asked, asks soon if the origin remains silent.
func (l *Link) Linked(now int64) {
	switch {
	case l.stage == asking && now >= l.asked+requestRest+l.patience:
		l.fails = 0
		l.reach.early = true
		l.rest(now)
	case l.stage == asking, l.stage == following:
		l.linked = now
	case l.stage == resting:
		l.reach.early = true
		l.Retry(now)
	}
}

// Close ends the link. With remove, it deletes the origin's consumer, unless the
// configuration names that consumer.
func (l *Link) Close(remove bool) {
	if l.stage == closed {
		return
	}
	l.o.Port.Listen("")
	if remove && l.o.Source.Consumer == nil {
		l.o.Port.Ask(0, l.subject("CONSUMER.DELETE."+l.o.Source.Name+"."+l.name()), nil, nil)
	}
	l.dropHeld()
	l.stage = closed
}

// Tick does everything that is due at now.
func (l *Link) Tick(now int64) {
	if now >= l.nextLook() {
		l.look(now)
	}
	if now < l.stageEnd() {
		return
	}
	switch l.stage {
	case resting:
		l.ask(now)
	case asking:
		l.unanswered(now)
	case comparing:
		l.restart(now)
	case following:
		l.silent(now)
	case holding:
		l.release(now)
	}
}

// unanswered gives up waiting for an answer.
func (l *Link) unanswered(now int64) {
	if now < l.at { // the request has gone to a link between servers that was about to end
		l.fails = 0
		l.rest(now)
		return
	}
	l.setProblem(l.setupFailed("the origin does not answer"), now)
	l.fails++
	l.rest(now)
	if c := l.o.Source.Consumer; c != nil {
		l.o.Port.Listen(c.DeliverSubject) // a message from the consumer ends the wait
	}
}

// silent asks for another consumer, and goes on listening to the old one: a large message may still be on its way. That is
// impossible with a configured consumer, which the request resets. There the link waits longer the next time.
func (l *Link) silent(now int64) {
	if l.o.Source.Consumer == nil {
		l.rest(now)
		return
	}
	if l.lag > 0 {
		l.patience = min(2*l.patience+silenceMost, patienceMost)
	}
	l.again(now)
}

// silence returns the time without a message after which the consumer counts as lost. A consumer that an
// operator has created may have a heartbeat of up to a minute.
func (l *Link) silence() int64 { return max(silenceMost, 3*l.beat) + l.patience }

// NextTick returns the time of the next call of Tick, or math.MaxInt64 for
// never.
func (l *Link) NextTick() int64 { return min(l.stageEnd(), l.nextLook()) }

// stageEnd returns the time at which the link stops waiting in its stage.
func (l *Link) stageEnd() int64 {
	switch l.stage {
	case resting, comparing, holding:
		return l.at
	case asking:
		if l.asked <= l.linked {
			return min(l.at, l.linked+silenceLinked+l.patience)
		}
		return l.at
	case following:
		if l.heard < l.linked {
			return min(l.heard+l.silence(), l.linked+silenceLinked+l.patience)
		}
		return l.heard + l.silence()
	}
	return math.MaxInt64
}

// Seq returns the sequence of the origin up to which all messages are copied.
// Identity returns the identity of the stream to which that sequence belongs. After
// a restart, a source needs both.
func (l *Link) Seq() uint64      { return l.seq }
func (l *Link) Identity() string { return l.identity }

// Caught reports whether the link follows its origin and is less than ten messages
// behind. Then a mirror may answer direct gets for the origin.
func (l *Link) Caught() bool { return l.stage == following && l.lag < 10 }

// Connected reports whether the link has a consumer that it hears from, or messages that wait for room.
func (l *Link) Connected() bool { return l.stage == following || l.stage == holding }

// Info returns the state of the link for clients.
func (l *Link) Info(now int64) *api.StreamSourceInfo {
	s := l.o.Source
	info := &api.StreamSourceInfo{
		Name: s.Name, External: s.External, Lag: l.lag, Active: -1, Error: l.problem,
		FilterSubject: s.FilterSubject, SubjectTransforms: s.SubjectTransforms,
	}
	switch {
	case l.problem == nil || l.problem != l.block.reason:
	case now < l.progress.Failing+blockShown:
		info.Error = nil
	default:
		info.Lag = l.block.lag
	}
	if !l.o.Mirror {
		info.Seq = l.seq
	}
	if l.heard > 0 {
		info.Active = time.Duration(now - l.heard)
	}
	return info
}
