package transfer

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/formats/feed"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
)

// upload receives an archive that a client sends in chunks, for the job that reads it. Each chunk
// is answered after it was read, so the client sends as fast as the archive is processed. An empty
// chunk is the end.
type upload struct {
	job       *job
	env       *port.Env
	call      *call.Call
	abandoned atomic.Bool // another upload takes the place of this one

	// Owned by the job.
	total int64  // bytes read
	rest  []byte // unread part of the present chunk
	reply []byte // reply subject of the present chunk
	err   error  // result of every later Read
	feed  bool   // the first chunk was feed.Hello

	mu     sync.Mutex // guards all fields below
	chunks []chunk
	bytes  int
	full   bool
	closed bool
}

type chunk struct{ reply, data []byte }

// uploadStall is the time without a chunk after which the client counts as gone.
const uploadStall = 5 * time.Second

var (
	errStalled     = errors.New("no data for 5 seconds")
	errFeedStalled = errors.New("no data for " + feed.Patience.String())
	errNoReply     = errors.New("chunks need a reply subject")
	errAbandoned   = errors.New("another restore has begun")
)

// Take implements port.Receiver.
func (u *upload) Take(in *port.Incoming) port.Verdict {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return port.Passed
	}
	u.chunks = append(u.chunks, chunk{bytes.Clone(in.Reply), bytes.Clone(in.Payload)})
	u.count(len(in.Payload))
	u.job.wake()
	u.full = u.full || (len(u.chunks) > 1 && u.bytes > u.job.all.memory.uploadMax())
	if u.full {
		return port.TakenFull
	}
	return port.Taken
}

// count follows each change of chunks. The caller holds the lock.
func (u *upload) count(bytes int) {
	u.bytes += bytes
	u.job.all.memory.budget.Pool(memory.Transfers).Add(int64(bytes))
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	for len(u.rest) == 0 {
		if u.err != nil {
			return 0, u.err
		}
		if u.reply != nil {
			answer := &port.Outgoing{Namespace: u.call.Account.Namespace, To: u.reply}
			if u.feed {
				answer.Payload = []byte(feed.Accepted)
			}
			u.env.Send(u.call.Loop, answer)
		}
		c, err := u.next()
		switch {
		case err != nil:
			u.err = err
		case len(c.reply) == 0:
			u.err = errNoReply
		case len(c.data) == 0:
			u.err = io.EOF
		}
		u.reply, u.rest = c.reply, c.data
		u.feed = u.feed || (u.total == 0 && string(c.data) == feed.Hello)
		u.total += int64(len(c.data))
	}
	n := copy(p, u.rest)
	u.rest = u.rest[n:]
	return n, nil
}

// isFeed waits for the first chunk, and reports whether the client sends a feed instead of an archive.
func (u *upload) isFeed() bool {
	if u.total == 0 {
		_, _ = u.Read(nil) // the next Read returns the error again
	}
	return u.feed
}

// next waits for a chunk.
func (u *upload) next() (chunk, error) {
	var stalled atomic.Bool
	patience := uploadStall
	gone := errStalled
	if u.feed {
		patience = feed.Patience
		gone = errFeedStalled
	}
	stop := u.env.After(patience, func() {
		stalled.Store(true)
		u.job.wake()
	})
	defer stop()
	for {
		if u.abandoned.Load() {
			return chunk{}, errAbandoned
		}
		if c, ok := u.pop(); ok {
			return c, nil
		}
		if stalled.Load() {
			return chunk{}, gone
		}
		if err := u.job.sleep(); err != nil {
			return chunk{}, err
		}
	}
}

func (u *upload) pop() (c chunk, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.chunks) == 0 {
		return c, false
	}
	c = u.chunks[0]
	u.chunks[0] = chunk{}
	u.chunks = u.chunks[1:]
	u.count(-len(c.data))
	if u.full && u.bytes < u.job.all.memory.uploadMax()/2 {
		u.full = false
		u.env.Core.Room()
	}
	return c, true
}

// close accepts no more chunks. It returns the reply subject of the oldest chunk without an answer,
// or nil.
func (u *upload) close() (reply []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if reply = u.reply; reply == nil && len(u.chunks) > 0 {
		reply = u.chunks[0].reply
	}
	u.closed, u.chunks = true, nil
	u.count(-u.bytes)
	if u.full {
		u.full = false
		u.env.Core.Room()
	}
	return reply
}
