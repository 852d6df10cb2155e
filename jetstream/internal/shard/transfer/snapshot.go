package transfer

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/store"
)

// Source is the stream of a snapshot. Any goroutine may call its methods, and done runs on any
// goroutine.
type Source interface {
	// Views finds the next messages from a sequence on. next is the sequence after them.
	Views(from store.Seq, done func(views []store.View, next store.Seq, err error))
	// View finds one message.
	View(seq store.Seq, done func(store.View, error))
}

// Snapshot sends the archive of a stream to a client.
type Snapshot struct {
	*job
	env       *port.Env
	call      *call.Call
	source    Source
	stream    string
	to        string
	state     api.StreamState
	consumers []*backup.Consumer
	extras    backup.Extras
	prefix    string // of the reply subjects of chunks
	begun     time.Time
	chunk     []byte // owned by the job

	mu     sync.Mutex // guards sender
	sender *backup.Sender
}

// NewSnapshot prepares the archive that a call asks for. state, consumers and extras describe the stream at
// the moment of the call.
func (all *Jobs) NewSnapshot(c *call.Call, r *api.StreamSnapshotRequest, source Source, state api.StreamState,
	consumers []*backup.Consumer, extras backup.Extras) *Snapshot {
	env := all.env
	s := &Snapshot{
		job: all.newJob(), env: env, call: c, source: source, stream: c.Args[0], to: r.DeliverSubject,
		state: state, consumers: consumers, extras: extras, begun: env.Time(),
	}
	s.state.Consumers = len(consumers)
	s.prefix = "$JS.SNAPSHOT.ACK." + s.stream + "." + env.NewID() + "."
	s.sender = backup.NewSender(all.memory.withinBudget(*r), s.prefix, false, env.Now())
	return s
}

// Start begins to send the archive.
func (s *Snapshot) Start() { s.start(s.run) }

func (s *Snapshot) run() {
	namespace := s.call.Account.Namespace
	unsubscribe, err := namespace.Join(s.prefix+">", chunkAcks{s})
	if err != nil {
		s.finish(err)
		return
	}
	defer unsubscribe()
	defer namespace.Watch(s.to, "", s.interestChanged)()
	s.env.Log.Noticef("Starting snapshot for stream '%s > %s'", s.call.Account.Name, s.stream)
	s.call.AdviseTransfer(api.EventSnapshotCreate, api.TypeSnapshotCreate, func(e *api.TransferEvent) { e.State = &s.state })
	s.finish(s.withArchive(s.call.Account.Name, s.writeArchive))
}

func (s *Snapshot) writeArchive() error {
	w, err := backup.NewWriterWithExtras(chunkWriter{s}, s.state, s.consumers, s.extras, s.begun.UnixNano())
	s.extras = backup.Extras{}
	if err != nil {
		return err
	}
	var reader store.Reader
	next, last := store.Seq(s.state.FirstSeq), store.Seq(s.state.LastSeq)
	for next <= last && s.state.Msgs > 0 {
		var views []store.View
		if views, next, err = s.views(next); err != nil {
			return err
		}
		if len(views) == 0 {
			break
		}
		for i := range views {
			var m store.Message
			switch err := s.load(&reader, &views[i], &m); {
			case errors.Is(err, store.ErrNotFound): // the message was removed meanwhile
				continue
			case err != nil:
				return fmt.Errorf("message %d: %w", views[i].Seq(), err)
			case m.Seq > last:
				return w.Close()
			}
			m.Header = s.call.ShownHeader(m.Header)
			if err := w.Add(&m); err != nil {
				return err
			}
		}
	}
	return w.Close()
}

// views waits for Source.Views.
func (s *Snapshot) views(from store.Seq) ([]store.View, store.Seq, error) {
	var views []store.View
	var next store.Seq
	if err := s.await(func(done func(error)) {
		s.source.Views(from, func(found []store.View, after store.Seq, err error) {
			views = found
			next = after
			done(err)
		})
	}); err != nil {
		return nil, 0, err
	}
	return views, next, nil
}

// load reads a message. If a compaction has moved the message, load asks for its new position.
func (s *Snapshot) load(reader *store.Reader, v *store.View, m *store.Message) error {
	if err := reader.Load(v, m); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	var moved store.View
	if err := s.await(func(done func(error)) {
		s.source.View(v.Seq(), func(found store.View, err error) {
			moved = found
			done(err)
		})
	}); err != nil {
		return err
	}
	return reader.Load(&moved, m)
}

// chunkWriter collects the bytes of the archive, and sends each full chunk as soon as the window
// allows.
type chunkWriter struct{ *Snapshot }

// Write implements io.Writer.
func (s chunkWriter) Write(b []byte) (int, error) {
	n, size := len(b), s.sender.ChunkSize()
	for len(b) > 0 {
		part := min(size-len(s.chunk), len(b))
		s.chunk = append(s.chunk, b[:part]...)
		b = b[part:]
		if len(s.chunk) == size {
			if err := s.awaitWindow(); err != nil {
				return 0, err
			}
			s.mu.Lock()
			reply := s.sender.Chunk(s.env.Now())
			s.mu.Unlock()
			s.send("", reply, s.chunk)
			s.chunk = make([]byte, 0, size)
		}
	}
	return n, nil
}

// errNoReceiver ends a snapshot without a receiver. Sender.Failed has the status for the client.
var errNoReceiver = errors.New("receiver is gone or does not answer")

// awaitWindow waits until another chunk may be sent.
func (s *Snapshot) awaitWindow() error {
	for {
		now := s.env.Now()
		s.mu.Lock()
		s.sender.Tick(now)
		failed := s.sender.Failed()
		next := s.sender.NextTick()
		ready := s.sender.Ready()
		s.mu.Unlock()
		switch {
		case failed != "":
			return errNoReceiver
		case ready:
			return nil
		}
		stop := func() {}
		if next != math.MaxInt64 {
			stop = s.env.After(time.Duration(next-now), s.wake)
		}
		err := s.sleep()
		stop()
		if err != nil {
			return err
		}
	}
}

func (s *Snapshot) send(header, reply string, payload []byte) {
	m := port.Outgoing{Namespace: s.call.Account.Namespace, To: []byte(s.to), Header: []byte(header), Payload: payload}
	m.Paced = true // by the window
	if reply != "" {
		m.Reply = []byte(reply)
	}
	s.env.Send(s.env.LoopOf(s.to), &m)
}

// finish sends the rest of the archive and its end, or the reason for a failure.
func (s *Snapshot) finish(err error) {
	if err == nil {
		err = s.awaitWindow()
	}
	s.mu.Lock()
	failed, status := s.sender.Failed(), s.sender.End()
	s.mu.Unlock()
	switch {
	case failed != "":
		status = failed
	case err != nil:
		status = string(api.AppendStatus(nil, 500, err.Error()))
	case len(s.chunk) > 0:
		s.send("", "", s.chunk)
	}
	s.send(status, "", nil)
	account := s.call.Account.Name
	end := s.env.Time()
	if err != nil {
		s.env.Log.Warnf("Snapshot for stream '%s > %s' failed after %v: %s", account, s.stream, end.Sub(s.begun), err)
	} else {
		s.env.Log.Noticef("Completed snapshot of %s for stream '%s > %s' in %v", port.FormatSize(int64(s.state.Bytes)), account, s.stream,
			end.Sub(s.begun))
	}
	s.call.AdviseTransfer(api.EventSnapshotComplete, api.TypeSnapshotComplete, func(e *api.TransferEvent) {
		e.Start, e.End = &s.begun, &end
		if err != nil {
			e.Error = err.Error()
		}
	})
}

func (s *Snapshot) interestChanged(listening bool) {
	s.mu.Lock()
	s.sender.Listening(listening, s.env.Now())
	s.mu.Unlock()
	s.wake()
}

// chunkAcks receives the answers to chunks.
type chunkAcks struct{ *Snapshot }

// Take implements port.Receiver.
func (s chunkAcks) Take(*port.Incoming) port.Verdict {
	s.mu.Lock()
	s.sender.Answered(s.env.Now())
	s.mu.Unlock()
	s.wake()
	return port.Taken
}
