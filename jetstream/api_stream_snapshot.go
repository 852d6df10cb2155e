package jetstream

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

var _ = serves(endpoint{
	name: "STREAM.SNAPSHOT", answer: "stream_snapshot_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamSnapshotResponse{Response: r} },
	read: func(c *call) (any, *api.Error) {
		if api.IsEmpty(c.body) {
			return nil, api.ErrBadRequest.Err()
		}
		return nil, nil
	},
	stream: func(c *call, a *streamAsset) {
		r := new(api.StreamSnapshotRequest)
		err := c.decode(r)
		if err == nil {
			err = r.Check()
		}
		if err != nil {
			c.fail(err)
			return
		}
		s, failed := a.snapshot(c, r)
		if failed != nil {
			c.fail(api.ErrStreamSnapshot.WithError(failed))
			return
		}
		state := s.state
		state.Consumers = s.present
		c.answer(&api.StreamSnapshotResponse{Response: c.response(), Config: a.core.Config(), State: &state})
		a.shard.after(func() { a.shard.js.jobs.running.Go(s.run) }) // after the answer
	},
})

// A snapshot sends the archive of a stream. It has a goroutine of its own, which asks the
// shard for the positions of messages, reads the messages, and waits for the receiver.
type snapshot struct {
	call      *call
	asset     *streamAsset
	to        string
	state     api.StreamState
	consumers []*backup.Consumer
	present   int    // consumers that the stream has, archived or not
	prefix    string // of the reply subjects of chunks
	begun     time.Time

	mu     sync.Mutex // guards sender
	sender *backup.Sender
	bell   chan struct{}
	chunk  []byte
}

// snapshot prepares an archive of the stream's present content.
func (a *streamAsset) snapshot(c *call, r *api.StreamSnapshotRequest) (*snapshot, error) {
	st, err := a.core.State()
	if err != nil {
		return nil, err
	}
	s := &snapshot{call: c, asset: a, to: r.DeliverSubject, state: st, bell: make(chan struct{}, 1), begun: time.Now().UTC()}
	if !r.NoConsumers {
		s.consumers = a.archivedLost()
		for _, m := range a.consumers {
			if !m.handle.hidden {
				s.consumers = append(s.consumers, m.archived(st.LastSeq))
			}
		}
		slices.SortFunc(s.consumers, func(a, b *backup.Consumer) int { return strings.Compare(a.Config.Name, b.Config.Name) })
	}
	s.present, s.state.Consumers = st.Consumers, len(s.consumers)
	s.prefix = "$JS.SNAPSHOT.ACK." + a.handle.name + "." + a.shard.js.newID() + "."
	s.sender = backup.NewSender(r, s.prefix, false, time.Now().UnixNano())
	return s, nil
}

// archived returns the consumer for an archive. Its position is limited to last,
// the last sequence in the archive.
func (m *consumerAsset) archived(last uint64) *backup.Consumer {
	st := m.engine.State
	place := func(p store.Position) backup.Position {
		return backup.Position{Consumer: uint64(p.Delivery), Stream: min(uint64(p.Stream), last)}
	}
	cfg := *m.config
	cfg.Name = m.handle.name
	c := &backup.Consumer{Config: &cfg, State: &backup.ConsumerState{Delivered: place(st.Delivered()), AckFloor: place(st.AckFloor())}}
	st.Each(func(p store.PendingMessage) bool {
		if uint64(p.Stream) > last {
			return true
		}
		if c.State.Pending == nil {
			c.State.Pending, c.State.Redelivered = map[uint64]backup.Pending{}, map[uint64]uint64{}
		}
		c.State.Pending[uint64(p.Stream)] = backup.Pending{Sequence: uint64(p.Delivery), Timestamp: p.Time}
		if p.Deliveries > 1 {
			c.State.Redelivered[uint64(p.Stream)] = uint64(p.Deliveries - 1)
		}
		return true
	})
	return c
}

// run creates and sends the archive.
func (s *snapshot) run() {
	place := s.asset.handle.acc.place
	leave, err := place.Join(s.prefix+">", snapshotReceiver{s})
	if err != nil {
		s.finish(err)
		return
	}
	defer leave()
	defer place.Watch(s.to, "", s.watched)()
	s.reportBegin()
	s.call.adviseTransfer(api.EventSnapshotCreate, api.TypeSnapshotCreate, func(e *api.TransferEvent) { e.State = &s.state })
	s.finish(s.write())
}

// write creates the archive. The archive writer calls Write, which sends it.
func (s *snapshot) write() error {
	w, err := backup.NewWriter(s, s.state, s.consumers, s.begun.UnixNano())
	if err != nil {
		return err
	}
	var reader store.Reader
	next, last := store.Seq(s.state.FirstSeq), store.Seq(s.state.LastSeq)
	for next <= last && s.state.Msgs > 0 {
		views, err := s.views(&next)
		if err != nil {
			return err
		}
		if len(views) == 0 {
			break
		}
		for i := range views {
			var m store.Message
			err := reader.Load(&views[i], &m)
			if errors.Is(err, store.ErrNotFound) { // the message was removed or moved meanwhile
				if err = s.again(&reader, views[i].Seq(), &m); errors.Is(err, store.ErrNotFound) {
					continue
				}
			}
			if err != nil {
				return fmt.Errorf("message %d: %w", views[i].Seq(), err)
			}
			if m.Seq > last {
				return w.Close()
			}
			if err := w.Add(&m); err != nil {
				return err
			}
		}
	}
	return w.Close()
}

// errGone ends a snapshot because its stream was deleted.
var errGone = errors.New("stream deleted")

// onShard runs f on the stream's shard and waits for its result.
func (s *snapshot) onShard(f func() error) error {
	return s.asset.shard.js.jobs.await(s.asset.handle.do, func() error {
		if s.asset.gone {
			return errGone
		}
		return f()
	})
}

// views returns the positions of the next messages.
func (s *snapshot) views(next *store.Seq) (views []store.View, err error) {
	err = s.onShard(func() (err error) {
		var lost *store.LostError
		views, *next, err = s.asset.core.Messages().Views(store.Filter{}, *next, make([]store.View, 0, 1024))
		if errors.As(err, &lost) {
			return fmt.Errorf("messages %d to %d are damaged", lost.First, lost.Last)
		}
		return err
	})
	return views, err
}

// again reads a message whose position has changed.
func (s *snapshot) again(reader *store.Reader, seq store.Seq, m *store.Message) error {
	var v store.View
	if err := s.onShard(func() (err error) { v, err = s.asset.core.Messages().View(seq); return err }); err != nil {
		return err
	}
	return reader.Load(&v, m)
}

// Write collects bytes and sends each full chunk as soon as the window allows.
func (s *snapshot) Write(b []byte) (int, error) {
	n := len(b)
	size := s.sender.ChunkSize()
	for len(b) > 0 {
		part := min(size-len(s.chunk), len(b))
		s.chunk = append(s.chunk, b[:part]...)
		b = b[part:]
		if len(s.chunk) == size {
			if err := s.ready(); err != nil {
				return 0, err
			}
			s.mu.Lock()
			reply := s.sender.Chunk(time.Now().UnixNano())
			s.mu.Unlock()
			s.send("", reply, s.chunk)
			s.chunk = make([]byte, 0, size)
		}
	}
	return n, nil
}

// errStalled ends a snapshot without a receiver. Sender.Failed has the reason.
var errStalled = errors.New("receiver is gone or does not answer")

// ready waits until another chunk may be sent.
func (s *snapshot) ready() error {
	for {
		now := time.Now().UnixNano()
		s.mu.Lock()
		s.sender.Tick(now)
		failed, next := s.sender.Failed(), s.sender.NextTick()
		ready := s.sender.Ready()
		s.mu.Unlock()
		switch {
		case failed != "":
			return errStalled
		case ready:
			return nil
		}
		wait := time.Hour
		if next != math.MaxInt64 {
			wait = time.Duration(next - now)
		}
		timer := time.NewTimer(wait)
		select {
		case <-s.bell:
		case <-timer.C:
		case <-s.asset.shard.js.jobs.closing:
			timer.Stop()
			return errClosed
		}
		timer.Stop()
	}
}

func (s *snapshot) send(header, reply string, payload []byte) {
	m := Outgoing{Place: s.asset.handle.acc.place, To: []byte(s.to), Header: []byte(header), Payload: payload}
	if reply != "" {
		m.Reply = []byte(reply)
	}
	s.asset.shard.js.send(s.asset.shard.loopOf(s.to), m)
}

// finish sends the rest of the archive and the end, or the reason for a
// failure.
func (s *snapshot) finish(err error) {
	if err == nil {
		err = s.ready()
	}
	s.mu.Lock()
	failed, end := s.sender.Failed(), s.sender.End()
	s.mu.Unlock()
	switch {
	case failed != "":
		end = failed
	case err != nil:
		end = string(api.AppendStatus(nil, 500, err.Error()))
	case len(s.chunk) > 0:
		s.send("", "", s.chunk)
	}
	s.send(end, "", nil)
	s.reportEnd(err)
	s.call.adviseTransfer(api.EventSnapshotComplete, api.TypeSnapshotComplete, func(e *api.TransferEvent) {
		end := time.Now().UTC()
		e.Start, e.End = &s.begun, &end
		if err != nil {
			e.Error = err.Error()
		}
	})
}

func (s *snapshot) ring() {
	select {
	case s.bell <- struct{}{}:
	default:
	}
}

func (s *snapshot) watched(listening bool) {
	s.mu.Lock()
	s.sender.Listening(listening, time.Now().UnixNano())
	s.mu.Unlock()
	s.ring()
}

// snapshotReceiver receives the answers to chunks.
type snapshotReceiver struct{ s *snapshot }

// Take implements Receiver.
func (r snapshotReceiver) Take(*Incoming) Verdict {
	r.s.mu.Lock()
	r.s.sender.Answered(time.Now().UnixNano())
	r.s.mu.Unlock()
	r.s.ring()
	return Taken
}
