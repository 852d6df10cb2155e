package jetstream

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

var _ = serves(endpoint{
	name: "STREAM.RESTORE", answer: "stream_restore_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamRestoreResponse{Response: r} },
	read:  required[api.StreamRestoreRequest],
	serve: func(c *call) {
		if s := c.acc.changing[c.args[0]]; s != nil && s.restoring != nil {
			s.restoring.abandon() // a client that begins again has given up what it sent before
			s.postpone(c)
			return
		}
		cfg, err := c.acc.rules().RestoreStream(c.args[0], c.request.(*api.StreamRestoreRequest))
		if err == nil && c.waitsFor(c.args[0]) {
			return
		}
		if err == nil {
			err = c.restore(cfg)
		}
		if err != nil {
			c.fail(err)
		}
	},
})

// restoration creates a stream from an archive. It has a goroutine of its own, which
// reads the chunks from the client and passes the messages to the stream's shard. The
// stream is served only when it is complete. After a crash, the next start removes an
// incomplete stream.
type restoration struct {
	call   *call
	stream *Stream
	asset  *engine.StreamAsset
	meta   *streamMeta
	in     *upload
	used   streamAsset // bytes that count for the account during the restore
	begun  time.Time
	// refused is why the account cannot have the stream. As with nats-server, the client gets the
	// reason as the answer to its archive.
	refused error
	// exact is set for an archive that begins with the stream's state. Archives of old servers tell
	// it last. They also contain deleted messages, and consumers that today's rules refuse.
	exact bool
}

// restore starts the restore of a stream with a complete configuration, and tells the
// client the subject for the archive.
func (c *call) restore(cfg *api.StreamConfig) *api.Error {
	a := c.acc
	in := newUpload(c)
	var refused error
	again := *cfg
	if _, _, err := a.rules().AddStream(&again, false); err != nil {
		if refused = fmt.Errorf("error adding stream: %w", err); err.Code == api.ErrStreamCreate {
			refused = errors.New("error adding stream: " + err.Description) // the general code says nothing more
		}
		cfg = &api.StreamConfig{Name: cfg.Name} // it takes no subjects and no room meanwhile
	}
	s := &Stream{acc: a, name: cfg.Name, shard: c.js.pick(), consumers: map[string]*Consumer{}, restoring: in}
	s.config.Store(cfg)
	r := &restoration{call: c, stream: s, in: in, begun: time.Now().UTC(), refused: refused}
	r.used = streamAsset{handle: s, shard: s.shard, memory: cfg.Storage == api.StorageMemory}
	subject := "$JS.SNAPSHOT.RESTORE." + cfg.Name + "." + c.js.newID()
	leave, err := a.place.Join(subject, r.in)
	if err != nil {
		return api.ErrRestoreSubscribeFailed.With(subject, err.Error())
	}
	a.begin(s)
	a.reserve(cfg, 1)
	a.set.Put(cfg, time.Time{}, "")
	r.reportBegin()
	c.adviseTransfer(api.EventRestoreCreate, api.TypeRestoreCreate, func(*api.TransferEvent) {})
	c.answer(&api.StreamRestoreResponse{Response: c.response(), DeliverSubject: subject})
	c.js.jobs.running.Go(func() {
		defer leave()
		r.finish(r.run())
	})
	return nil
}

func (r *restoration) onShard(f func() error) error {
	return r.call.js.jobs.await(r.stream.do, f)
}

// sentOn is the number of bytes that a client may send after its restore has failed. Until
// then it gets the reason only at the end of the archive, because the nats command shows an
// earlier answer as JSON.
const sentOn = 64 << 20

// run restores the stream. After an error it deletes what was stored.
func (r *restoration) run() error {
	err := r.read()
	if err != nil {
		r.onShard(func() error { r.drop(); return nil })
		io.CopyN(io.Discard, r.in, sentOn)
	}
	return err
}

func (r *restoration) read() error {
	if r.refused != nil {
		return r.refused
	}
	if err := r.create(); err != nil {
		return err
	}
	in, err := backup.NewReader(r.in)
	if err == nil {
		r.exact = in.State.Msgs > 0 || len(in.Consumers) > 0
		err = r.fits(in.State.Bytes)
	}
	if err == nil {
		err = r.messages(in)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, r.in) // reads up to the client's end of the archive
	}
	if err == nil {
		err = r.consumers(in)
	}
	if err != nil {
		return err
	}
	return r.revive(in)
}

// fits refuses an archive whose declared size needs room that other streams have reserved.
func (r *restoration) fits(bytes uint64) error {
	js, a, cfg := r.call.js, r.stream.acc, r.stream.config.Load()
	if bytes <= uint64(max(cfg.MaxBytes, 0)) {
		return nil
	}
	return js.jobs.await(js.controller.do, func() error {
		if a.limits.Load() == nil {
			return api.ErrNotEnabledForAccount.Err()
		}
		larger := api.StreamConfigRequest{StreamConfig: *cfg}
		larger.MaxBytes = int64(min(bytes, math.MaxInt64))
		if _, err := a.rules().UpdateStream(cfg.Name, &larger); err != nil && err.Code == r.noRoom().Code {
			return err
		}
		return nil
	})
}

// noRoom is the error for an archive that exceeds a limit of the account or the server.
func (r *restoration) noRoom() *api.Error {
	if r.used.memory {
		return api.ErrMemoryResourcesExceeded.Err()
	}
	return api.ErrStorageResourcesExceeded.Err()
}

// checkSize refuses a message that no client could publish to the stream.
func (r *restoration) checkSize(m *store.Message) error {
	size := len(m.Header) + len(m.Payload)
	if most := r.call.js.options.MaxPayload; most > 0 && size > most {
		return fmt.Errorf("message sequence %d exceeds maximum payload size", m.Seq)
	}
	if most := r.meta.Config.MaxMsgSize; most >= 0 && size > int(most) {
		return fmt.Errorf("message sequence %d exceeds maximum message size", m.Seq)
	}
	return nil
}

// create creates the stream in the engine, without limits, because an archive may contain
// messages that are removed again at the end.
func (r *restoration) create() error {
	s := r.stream
	made := make(chan error, 1)
	err := r.onShard(func() error {
		r.meta = &streamMeta{Account: s.acc.name, Created: time.Unix(0, s.shard.now).UTC(), Config: *s.config.Load(), Restoring: true}
		o := r.call.js.streamOptions(r.meta)
		o.Options.Limits = store.Limits{IgnoreTTL: true}
		s.shard.engine.CreateStream(encodeMeta(r.meta), o, func(asset *engine.StreamAsset, err error) {
			r.asset = asset
			made <- err
		})
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err = <-made:
		return err
	case <-r.call.js.jobs.closing:
		return errClosed
	}
}

const (
	restoredItems = 1024 // messages that are stored together
	restoredBytes = 1 << 20
)

// messages stores the messages of the archive.
func (r *restoration) messages(in *backup.Reader) error {
	var room []byte
	batch, bytes := make([]store.Message, 0, restoredItems), 0
	for {
		var m store.Message
		err := in.Next(&m)
		if err == nil && r.exact {
			err = r.checkSize(&m)
		}
		if err == nil {
			room = keep(room, &m)
			batch = append(batch, m)
			bytes += len(m.Subject) + len(m.Header) + len(m.Payload)
			if len(batch) < restoredItems && bytes < restoredBytes {
				continue
			}
		} else if !errors.Is(err, io.EOF) {
			return err
		}
		if refused := r.onShard(func() error { return r.store(batch) }); refused != nil || err != nil {
			return refused
		}
		batch, bytes, room = batch[:0], 0, nil
	}
}

// store stores a batch of messages. It runs on the shard.
func (r *restoration) store(batch []store.Message) error {
	cfg, now := &r.meta.Config, r.stream.shard.now
	for i := range batch {
		m := &batch[i]
		m.TTL = storedTTL(m.Header)
		if cfg.AllowMsgTTL && m.TTL != 0 && m.TTL != store.TTLNever && m.Time < now-int64(m.TTL)*int64(time.Second) {
			continue // the archive has no message with this sequence
		}
		if err := r.asset.Messages.AppendAt(m); err != nil {
			return err
		}
	}
	_, held := r.asset.Messages.Held()
	r.used.holds(held)
	if r.stream.room(0) != nil {
		return r.noRoom()
	}
	return nil
}

// consumers creates the consumers in the archive.
func (r *restoration) consumers(in *backup.Reader) error {
	js, cfg := r.call.js, r.stream.config.Load()
	err := js.jobs.await(js.controller.do, func() error {
		if r.stream.acc.limits.Load() == nil {
			return api.ErrNotEnabledForAccount.Err()
		}
		rules, set := r.stream.acc.rules(), r.stream.acc.set.ConsumerSet(cfg.Name)
		for _, c := range in.Consumers {
			if !api.ValidName(c.Config.Name) || set.Consumer(c.Config.Name) != nil {
				return api.ErrConsumerBadDurableName.Err()
			}
			err := rules.CheckConsumer(cfg, c.Config, false)
			if err == nil && r.exact {
				target := api.Target{Stream: cfg.Name, Consumer: c.Config.Name}
				_, err = rules.CreateConsumer(target, &api.CreateConsumerRequest{Stream: cfg.Name, Config: *c.Config}, "")
			}
			if err != nil {
				return fmt.Errorf("failed to add consumer %q: %w", c.Config.Name, err)
			}
			set.Put(c.Config, "")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.onShard(func() error {
		for _, c := range in.Consumers {
			if err := r.consumer(c); err != nil {
				return err
			}
		}
		return nil
	})
}

// storedTTL returns the time to live of a stored message.
func storedTTL(header []byte) uint32 {
	var h api.Headers
	h.Parse(header)
	ttl, _ := api.ParseTTL(h.Value(header, api.HeaderTTL))
	if ttl == api.TTLNever {
		return store.TTLNever
	}
	return uint32(min(ttl, store.TTLNever-1))
}

func (r *restoration) consumer(c *backup.Consumer) error {
	e := r.stream.shard.engine
	make := e.CreateConsumer
	if c.Config.MemoryStorage {
		make = e.CreateMemoryConsumer
	}
	asset, err := make(r.asset, encodeMeta(&consumerMeta{Created: r.meta.Created, Config: *c.Config}))
	if err != nil || c.State == nil {
		return err
	}
	place := func(p backup.Position) store.Position {
		return store.Position{Delivery: store.DeliverySeq(p.Consumer), Stream: store.Seq(p.Stream)}
	}
	for seq, p := range c.State.Pending {
		asset.State.Put(store.PendingMessage{
			Stream: store.Seq(seq), Delivery: store.DeliverySeq(p.Sequence), Time: p.Timestamp,
			Deliveries: uint32(min(c.State.Redelivered[seq]+1, math.MaxUint32)),
		})
	}
	asset.State.Stand(place(c.State.Delivered), place(c.State.AckFloor))
	return asset.State.Commit()
}

// revive starts the stream like a stream from an earlier run.
func (r *restoration) revive(in *backup.Reader) error {
	alive := make(chan error, 1)
	complete := func() error {
		s, msgs := r.stream.shard, r.asset.Messages
		if err := msgs.RemoveSet(&in.Gone); err != nil {
			return err
		}
		last := store.Seq(in.State.LastSeq)
		if held, _ := msgs.Held(); held == 0 {
			if _, err := msgs.Compact(max(last+1, store.Seq(r.meta.Config.FirstSeq))); err != nil {
				return err
			}
		} else if _, have := msgs.Bounds(); have < last {
			if err := msgs.Skip(last, nanos.Of(in.State.LastTime)); err != nil {
				return err
			}
		}
		if err := msgs.SetLimits(stream.Limits(&r.meta.Config)); err != nil {
			return err
		}
		r.meta.Restoring = false
		s.engine.UpdateStream(r.asset, encodeMeta(r.meta))
		r.used.holds(0)
		s.revive(r.stream, r.asset, r.meta, nil, true, func(err error) { s.after(func() { alive <- err }) })
		return nil
	}
	err := r.onShard(func() error {
		r.asset.Messages.Pace(r.used.pace) // the limits may have to look at every subject
		r.used.perform(errand{do: func() {
			if err := complete(); err != nil {
				alive <- err
			}
		}})
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err = <-alive:
		return err
	case <-r.call.js.jobs.closing:
		return errClosed
	}
}

// finish starts serving the stream, or removes it after an error, and answers the
// client.
func (r *restoration) finish(err error) {
	js, s := r.call.js, r.stream
	to := r.in.end()
	js.controller.do(func() { // a client that receives the event can create another stream with this name
		r.call.adviseTransfer(api.EventRestoreComplete, api.TypeRestoreComplete, func(e *api.TransferEvent) {
			end := time.Now().UTC()
			e.Start, e.End, e.Bytes = &r.begun, &end, &r.in.total
		})
		var refused *api.Error
		if err != nil {
			refused = api.ErrStreamRestore.WithError(err)
		}
		if refused = s.acc.admit(s, refused); refused == nil {
			js.adviseStream(s, api.ActionCreated)
		}
		r.reportEnd(refused)
		s.restoring = nil
		s.acc.end(s)
		s.do(func() {
			answer := &api.StreamCreateResponse{Response: api.Response{Type: responseType + "stream_create_response", Error: refused}}
			if refused == nil && s.asset != nil && !s.asset.gone {
				answer.StreamInfo, answer.Error = s.asset.info(changed)
			}
			if answer.StreamInfo != nil { // copying begins after the answer
				answer.Mirror, answer.Sources = nil, nil
			}
			if refused != nil {
				r.drop()
				s.shard.streams.Add(-1)
			}
			if len(to) == 0 {
				return
			}
			body, err := json.Marshal(answer)
			if err != nil {
				js.log.Errorf("JetStream response to a restored stream: %v", err)
				return
			}
			s.shard.box(0).add(Outgoing{Place: s.acc.place, To: to, Payload: body})
			s.shard.waits()
		})
	})
}

// drop deletes the stream that was not restored, if it is still there. It runs on the shard.
func (r *restoration) drop() {
	s := r.stream
	switch {
	case s.asset != nil && !s.asset.gone:
		s.asset.delete()
	case s.asset == nil && r.asset != nil:
		r.used.holds(0)
		s.shard.engine.DeleteStream(r.asset)
		r.asset = nil
	}
}
