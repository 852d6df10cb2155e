package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/codec"
)

// Limits of one caller.
const (
	batchBytesMax = 32 << 20
	inboxesMax    = 16
	// batchTimeout is the time after which a session that the server does not read is given up.
	batchTimeout = 30 * time.Second
)

// caller is a session that several exchanges share. It sends their frames in batches, one batch at a time, so a busy caller needs
// few system calls. A PING follows each frame: an -ERR before its PONG belongs to that frame.
type caller struct {
	*pipe // set before lease.ready is closed
	lease
	ended       atomic.Bool
	bucket      atomic.Pointer[knownPrefix]
	wake        chan struct{} // for the writer
	subscribing sync.Mutex    // held while an inbox is added

	mu        sync.Mutex // guards the rest
	gathering *batch     // nil: none
	sent      *batch     // nil: none
	spare     []byte
	inboxes   map[string]string      // the subscribed beginning of reply subjects, by prefix
	answers   map[string]chan answer // by reply subject; for a pull, by pullKey
	lastID    uint64                 // of subscriptions and requests
}

// batch is frames that travel together.
type batch struct {
	frames    []byte
	errs      []error // by frame; complete when done is closed
	confirmed int
	done      chan struct{}
}

type answer struct {
	m   *message
	err error
}

func newCaller() *caller {
	return &caller{
		wake:    make(chan struct{}, 1),
		inboxes: make(map[string]string), answers: make(map[string]chan answer),
	}
}

// send returns when the server has handled the frame that add appends.
func (c *caller) send(ctx context.Context, add func([]byte) []byte) error {
	c.mu.Lock()
	if c.ended.Load() {
		c.mu.Unlock()
		return errNotSent
	}
	b := c.gathering
	if b == nil {
		b = &batch{frames: c.spare, done: make(chan struct{})}
		c.gathering = b
		c.spare = nil
		c.wakeWriter()
	} else if len(b.frames) > batchBytesMax {
		c.mu.Unlock()
		return failf(http.StatusTooManyRequests, "too many messages of this client wait for the server")
	}
	b.frames = codec.AppendPing(add(b.frames))
	b.errs = append(b.errs, nil)
	i := len(b.errs) - 1
	c.mu.Unlock()
	if err := await(ctx, b.done); err != nil {
		return err
	}
	return b.errs[i]
}

// wakeWriter runs under the lock.
func (c *caller) wakeWriter() {
	if c.sent == nil && c.gathering != nil {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}

func (c *caller) publish(ctx context.Context, m *message) error {
	if limit := c.MaxPayload(); limit >= 0 && len(m.header)+len(m.data) > limit {
		return tooLarge(limit)
	}
	return c.send(ctx, m.appendTo)
}

// request publishes m with a reply subject below prefix, and returns the first answer.
func (c *caller) request(ctx context.Context, m message, prefix string, timeout time.Duration) (*message, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errTimeout)
	defer cancel()
	if isPull(m.subject) {
		return c.pull(ctx, m, prefix)
	}
	inbox, err := c.inbox(ctx, prefix)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	m.reply = inbox + strconv.FormatUint(c.nextID(), 36)
	return c.awaitAnswer(ctx, &m, m.reply, nil)
}

func (c *caller) nextID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastID++
	return c.lastID
}

// awaitAnswer publishes m, and returns the first answer for a key of c.answers. If ctx ends first, it calls drain, which may be nil,
// and accepts an answer that arrives meanwhile.
func (c *caller) awaitAnswer(ctx context.Context, m *message, key string, drain func()) (*message, error) {
	answered := make(chan answer, 1)
	c.mu.Lock()
	c.answers[key] = answered
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.answers, key)
	}()
	if err := c.publish(ctx, m); err != nil && ctx.Err() == nil {
		return nil, err
	}
	select {
	case a := <-answered:
		return a.m, a.err
	case <-ctx.Done():
	}
	if drain != nil {
		drain()
	}
	select {
	case a := <-answered:
		return a.m, a.err
	default:
		return nil, context.Cause(ctx)
	}
}

// inbox returns the beginning of reply subjects, and subscribes to them at the first use.
func (c *caller) inbox(ctx context.Context, prefix string) (string, error) {
	c.subscribing.Lock()
	defer c.subscribing.Unlock()
	c.mu.Lock()
	c.lastID++
	inbox := c.inboxes[prefix]
	known := len(c.inboxes)
	sid := c.lastID
	c.mu.Unlock()
	if inbox != "" {
		return inbox, nil
	} else if known >= inboxesMax {
		return "", failf(http.StatusTooManyRequests, "this client uses more than %d values of %s", inboxesMax, inboxPrefix)
	}
	inbox = newInbox(prefix)
	// The subscription is made even if the exchange leaves, so it has to be noted.
	err := c.send(context.WithoutCancel(ctx), func(b []byte) []byte {
		return codec.AppendSub(b, []byte(inbox+"*"), nil, codec.AppendUint(nil, sid))
	})
	if err != nil {
		if failureOf(err) == errSessionEnded {
			err = errNotSent // the request itself
		}
		return "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inboxes[prefix] = inbox
	return inbox, nil
}

// newInbox returns a subject that nobody can guess, with a dot at its end.
func newInbox(prefix string) string { return prefix + "." + rand.Text() + "." }

// run reads the session until it ends or ctx does.
func (c *caller) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { c.Close() })
	go c.write(ctx)
	why := errSessionEnded
	for {
		f, err := c.next(nil)
		switch {
		case err != nil:
			c.end(why)
			return
		case f.Op == codec.OpPong:
			c.confirmed()
		case f.Op == codec.OpErr:
			if e := c.refused(f.Arg); e.Code == http.StatusUnauthorized {
				why = e
			}
		case isMessage(f):
			c.answered(f)
		}
	}
}

func (c *caller) write(ctx context.Context) {
	stuck := time.AfterFunc(batchTimeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.sent != nil {
			c.Close()
		}
	})
	defer stuck.Stop()
	for await(ctx, c.wake) == nil {
		c.mu.Lock()
		b := c.gathering
		if b == nil || c.sent != nil {
			c.mu.Unlock()
			continue
		}
		c.sent, c.gathering = b, nil
		stuck.Reset(batchTimeout)
		c.mu.Unlock()
		_, _ = c.Write(b.frames) // the reader notices an error
		if cap(b.frames) <= readMax {
			c.mu.Lock()
			c.spare = b.frames[:0]
			c.mu.Unlock()
		}
	}
}

func (c *caller) confirmed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.sent
	if b == nil {
		return
	}
	if b.confirmed++; b.confirmed == len(b.errs) {
		close(b.done)
		c.sent = nil
		c.wakeWriter()
	}
}

func (c *caller) refused(arg []byte) *failure {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := refusal(arg)
	if bytes.HasSuffix(arg, []byte(`")'`)) { // ends with a sid: a reload has taken the permission for an inbox
		clear(c.inboxes)
	} else if b := c.sent; b != nil {
		b.errs[b.confirmed] = e
	}
	return e
}

func (c *caller) answered(f *codec.Frame) {
	if code, _ := statusOf(f.Header()); code == http.StatusContinue { // a heartbeat; the answer follows
		return
	}
	c.mu.Lock()
	key := pullKey(f.SID)
	to, pulled := c.answers[key]
	if !pulled {
		key = string(f.Subject)
		to = c.answers[key]
	}
	delete(c.answers, key)
	c.mu.Unlock()
	if to != nil {
		m, err := answerIn(f)
		if pulled && err == nil {
			m.subject, m.reply = string(f.Subject), string(f.Reply)
		}
		to <- answer{m, err}
	}
}

// end fails everything that waits.
func (c *caller) end(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended.Store(true)
	c.sent.fail(why)
	c.gathering.fail(errNotSent)
	c.sent, c.gathering = nil, nil
	for reply, to := range c.answers {
		delete(c.answers, reply)
		to <- answer{err: why}
	}
}

// fail ends the frames without a confirmation. b may be nil.
func (b *batch) fail(why error) {
	if b == nil {
		return
	}
	for i := b.confirmed; i < len(b.errs); i++ {
		b.errs[i] = cmp.Or(b.errs[i], why)
	}
	close(b.done)
}
