package jetstream

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// originLink connects a stream with one of its origins, on the stream's shard. It
// implements origin.Port, which executes the link's decisions.
type originLink struct {
	stream *streamAsset
	source *api.StreamSource
	mirror bool
	link   *origin.Link
	moved  bool // it is in shard.moved
	direct bool // it is in Account.mirrors
	gone   bool
	timer

	// place stores the position of a source. It is a consumer for the engine. A mirror
	// has none: its position is its last message.
	place    *engine.ConsumerAsset
	reached  store.Position // for place: after the last complete copy, because the stream may be paused in the next
	identity string         // of the origin, as place has it

	unasked func() // ends the subscription for an answer; nil: none
	unheard func() // ends the subscription for messages
}

// sourceMeta identifies the source whose position a consumer of the engine stores.
type sourceMeta struct {
	Index    string `json:"index"` // see origin.IndexName
	Identity string `json:"identity,omitempty"`
}

// follow starts the links for the configured origins, and ends links that are no longer
// configured. It keeps the positions of former sources, so a source that is configured
// again continues from there.
func (a *streamAsset) follow() error {
	cfg := a.core.Config()
	wanted := cfg.Sources
	if cfg.Mirror != nil {
		wanted = []*api.StreamSource{cfg.Mirror}
	}
	uses := map[string]int{}
	for _, s := range wanted {
		uses[s.Name]++
	}
	old := a.origins
	a.origins = nil
	for _, s := range wanted {
		index := origin.IndexName(s)
		if o := old[index]; o != nil && o.mirror == (cfg.Mirror != nil) {
			a.keepOrigin(index, o)
			delete(old, index)
			o.after()
			continue
		}
		o := &originLink{stream: a, source: s, mirror: cfg.Mirror != nil}
		if err := o.begin(index, uses[s.Name] > 1); err != nil {
			return err
		}
		a.keepOrigin(index, o)
	}
	for _, o := range old {
		o.end(true)
	}
	return nil
}

func (a *streamAsset) keepOrigin(index string, o *originLink) {
	if a.origins == nil {
		a.origins = make(map[string]*originLink)
	}
	a.origins[index] = o
}

// keepPlace records the consumer that stores the position of a source.
func (a *streamAsset) keepPlace(index string, place *engine.ConsumerAsset) {
	if a.places == nil {
		a.places = make(map[string]*engine.ConsumerAsset)
	}
	a.places[index] = place
}

// begin creates the link. It continues after the messages that were copied
// before.
func (o *originLink) begin(index string, shared bool) (err error) {
	a, s := o.stream, o.stream.shard
	options := origin.Options{
		Source: o.source, Mirror: o.mirror, Stream: a.handle.name, Account: a.handle.acc.name, Domain: s.js.options.Domain,
		Shared: shared, Port: o, Random: rand.Uint64,
	}
	if !o.mirror {
		meta := sourceMeta{Index: index}
		if o.place = a.places[index]; o.place != nil {
			if m, _, err := readConsumerMeta(o.place.Meta()); err == nil && m.Source != nil {
				meta = *m.Source
			}
		} else if o.place, err = s.engine.CreateConsumer(a.engine, encodeMeta(&consumerMeta{Source: &meta})); err != nil {
			return err
		}
		a.keepPlace(index, o.place)
		options.Seq, options.Identity = uint64(o.place.State.Delivered().Stream), meta.Identity
		o.identity = meta.Identity
		if p := a.traced[index]; p.Seq > options.Seq {
			options.Seq, options.Identity = p.Seq, p.Identity
		}
		delete(a.traced, index)
	}
	if o.link, err = origin.New(options, s.now); err != nil {
		return err
	}
	a.handle.acc.setFollower(o, true)
	o.after()
	return nil
}

// end stops copying.
func (o *originLink) end(remove bool) {
	o.gone = true
	o.stream.shard.disarm(&o.timer)
	o.stream.handle.acc.setFollower(o, false)
	o.link.Close(remove)
	if o.unasked != nil {
		o.unasked()
		o.unasked = nil
	}
	if o.direct {
		o.direct = false
		o.stream.handle.acc.setMirror(o.source.Name, o.stream.handle, false)
	}
}

// after arms the link's timer and marks its position for storing.
func (o *originLink) after() {
	s := o.stream.shard
	s.arm(o.link.NextTick(), o)
	_, last := o.stream.core.Messages().Bounds()
	o.reached = store.Position{Delivery: store.DeliverySeq(last), Stream: store.Seq(o.link.Seq())}
	if o.place != nil && !o.moved && (uint64(o.place.State.Delivered().Stream) != o.link.Seq() || o.identity != o.link.Identity()) {
		o.moved = true
		s.moved = append(s.moved, o)
	}
	if answers := o.mirror && o.stream.core.Config().MirrorDirect && (o.direct || o.link.Caught()); answers != o.direct {
		o.direct = answers
		o.stream.handle.acc.setMirror(o.source.Name, o.stream.handle, answers)
	}
}

// setMirror records whether a stream answers direct gets for an origin.
func (a *Account) setMirror(name string, s *Stream, answers bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !answers && a.mirrors[name] == s:
		delete(a.mirrors, name)
	case answers && a.mirrors[name] == nil:
		if a.mirrors == nil {
			a.mirrors = make(map[string]*Stream)
		}
		a.mirrors[name] = s
	}
}

// mirrorOf returns a stream that answers direct gets for a stream on another
// server, or nil.
func (a *Account) mirrorOf(name []byte) *Stream {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.mirrors[string(name)]
}

// tick implements ticker.
func (o *originLink) tick() (more bool) {
	o.link.Tick(o.stream.shard.now)
	o.after()
	return false
}

// savePlaces stores the positions of sources, after the messages that they have copied.
// The field Delivery holds the stream's last message at that time. If a crash loses this
// record, the headers of later messages show the position.
func (s *shard) savePlaces() {
	for i, o := range s.moved {
		s.moved[i] = nil
		o.moved = false
		if o.gone || o.stream.gone {
			continue
		}
		o.place.State.Stand(o.reached, store.Position{})
		// If this consumer has stopped, Failed reports that.
		_ = o.place.State.Commit()
		if o.identity != o.link.Identity() {
			o.identity = o.link.Identity()
			s.engine.UpdateConsumer(o.place, encodeMeta(&consumerMeta{Source: &sourceMeta{origin.IndexName(o.source), o.identity}}))
		}
	}
	s.moved = s.moved[:0]
}

// Ask implements origin.Port.
func (o *originLink) Ask(number int, subject string, header, body []byte) {
	a := o.stream
	out := Outgoing{Place: a.handle.acc.place, To: []byte(subject), Header: header, Payload: body, Asks: true}
	if o.unasked != nil {
		o.unasked()
		o.unasked = nil
	}
	if number > 0 {
		inbox := o.replyPrefix(body) + a.shard.js.newID()[:8]
		leave, err := a.handle.acc.place.Join(inbox, answerReceiver{o, number})
		if err != nil {
			a.shard.js.log.Errorf("JetStream stream %q cannot ask for %q: %v", a.handle.name, o.source.Name, err)
			return // the link will ask again
		}
		o.unasked, out.Reply = leave, []byte(inbox)
	}
	a.shard.box(0).add(out)
}

// answerReceiver receives the answer to a request of a link.
type answerReceiver struct {
	o      *originLink
	number int
}

// Take implements Receiver.
func (r answerReceiver) Take(in *Incoming) Verdict {
	header, body := bytes.Clone(in.Header), bytes.Clone(in.Payload)
	s := r.o.stream.shard
	r.o.stream.handle.do(func() {
		if !r.o.gone {
			r.o.link.Answered(r.number, header, body, s.now)
			r.o.after()
		}
	})
	return Taken
}

// Listen implements origin.Port.
func (o *originLink) Listen(subject string) {
	if o.unheard != nil {
		o.unheard()
		o.unheard = nil
	}
	if subject == "" {
		return
	}
	leave, err := o.stream.handle.acc.place.Join(subject, o)
	if err != nil {
		o.stream.shard.js.log.Errorf("JetStream stream %q cannot listen for %q: %v", o.stream.handle.name, o.source.Name, err)
		return // the link will notice the silence and ask again
	}
	o.unheard = leave
}

// Take implements Receiver for the messages that the origin's consumer
// delivers.
func (o *originLink) Take(in *Incoming) Verdict {
	s := o.stream.shard
	s.js.feeders[in.Loop].batch(s).add(itemOrigin, in).origin = o
	return o.stream.handle.verdict(s.verdict())
}

// take passes a message to the link.
func (o *originLink) take(i *item) {
	if o.gone {
		return
	}
	subject, reply, header, payload := i.parts()
	o.link.Received(&origin.Message{Subject: subject, Reply: reply, Header: header, Payload: payload}, o.stream.shard.now)
	o.after()
}

// Send implements origin.Port.
func (o *originLink) Send(subject string, header []byte) {
	s := o.stream.shard
	s.box(0).add(Outgoing{Place: o.stream.handle.acc.place, To: []byte(subject), Header: header, Asks: true})
	s.waits()
}

// Copy implements origin.Port.
func (o *originLink) Copy(c *origin.Copy) origin.Result {
	a, s := o.stream, o.stream.shard
	defer a.after(0)
	if o.mirror {
		m := store.Message{Seq: store.Seq(c.Seq), Time: c.Time, Subject: c.Subject, Header: c.Header, Payload: c.Payload}
		if a.core.Copy(&m, &s.effects) != nil {
			return origin.Refused
		}
		return origin.Stored
	}
	m := stream.Message{Subject: c.Subject, Header: c.Header, Payload: c.Payload, Sourced: true}
	ack, _ := a.core.Publish(&m, s.now, &s.effects)
	switch {
	case ack.Error != nil:
		return origin.Refused
	case ack.Duplicate:
		return origin.Known
	}
	return origin.Stored
}

// Advance implements origin.Port.
func (o *originLink) Advance(seq uint64) {
	// If the stream has stopped, Failed reports that.
	_ = o.stream.core.Advance(store.Seq(seq), o.stream.shard.now, &o.stream.shard.effects)
}

// State implements origin.Port.
func (o *originLink) State() api.StreamState {
	st, _ := o.stream.core.State()
	return st
}

// describeOrigins adds the state of the stream's links to i.
func (a *streamAsset) describeOrigins(i *api.StreamInfo) {
	if m := i.Config.Mirror; m != nil {
		if o := a.origins[origin.IndexName(m)]; o != nil {
			i.Mirror = o.link.Info(a.shard.now)
		}
	}
	for _, s := range i.Config.Sources {
		if o := a.origins[origin.IndexName(s)]; o != nil {
			i.Sources = append(i.Sources, o.link.Info(a.shard.now))
		}
	}
}

// trace finds the positions of sources that a crash has lost. It reads the headers of the
// messages after the stored positions. done runs on the shard.
func (a *streamAsset) trace(done func(error)) {
	if len(a.core.Config().Sources) == 0 {
		done(nil)
		return
	}
	from := store.Seq(math.MaxUint64)
	for _, s := range a.core.Config().Sources {
		last := store.Seq(0)
		if place := a.places[origin.IndexName(s)]; place != nil {
			last = store.Seq(place.State.Delivered().Delivery)
		}
		from = min(from, last+1)
	}
	a.traced = make(map[string]origin.Position)
	a.scanSourced(from, new(store.Reader), func(p origin.Position, _ *store.Message) bool {
		for _, s := range a.core.Config().Sources {
			if p.Is(s) {
				a.traced[origin.IndexName(s)] = p
			}
		}
		return true
	}, done)
}

// traceNew is like trace, but reads nothing if the positions of all sources are known. A new source
// may have been copied before: by a stream that is restored, or by the origin of a former mirror.
func (a *streamAsset) traceNew(done func(error)) {
	for _, s := range a.core.Config().Sources {
		if a.places[origin.IndexName(s)] == nil {
			a.trace(done)
			return
		}
	}
	done(nil)
}

// scanSourced calls visit for the copied messages from a sequence on, until it returns false. The
// message is borrowed. visit and done run on the shard.
func (a *streamAsset) scanSourced(from store.Seq, reader *store.Reader, visit func(origin.Position, *store.Message) bool, done func(error)) {
	if a.gone {
		done(api.ErrStreamNotFound.Err())
		return
	}
	views := make([]store.View, 0, 256)
	for bytes := 0; len(views) < cap(views) && bytes < fetchMax; {
		seq, err := a.core.Messages().NextHeader(from)
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		v, err := a.core.Messages().View(seq)
		if err != nil {
			done(err)
			return
		}
		views, bytes = append(views, v), bytes+v.Size()
		from = seq + 1
	}
	if len(views) == 0 {
		done(nil)
		return
	}
	a.read(readJob{reader: reader, views: views, then: func(msgs []store.Message) {
		for i := range msgs {
			if p, ok := sourceOf(&msgs[i]); ok && !visit(p, &msgs[i]) {
				done(nil)
				return
			}
		}
		a.scanSourced(from, reader, visit, done)
	}})
}

// sourceOf reads the position of a source from the header of a message.
func sourceOf(m *store.Message) (origin.Position, bool) {
	var h api.Headers
	h.Parse(m.Header)
	return origin.ParseHeader(string(h.Value(m.Header, api.HeaderStreamSource)))
}

// retryOrigins makes links try again that wait for the stream name, because it has just
// been created.
func (a *Account) retryOrigins(name string) {
	a.mu.RLock()
	links := slices.Collect(maps.Keys(a.followers[name]))
	a.mu.RUnlock()
	for _, o := range links {
		s := o.stream.shard
		o.stream.handle.do(func() {
			if !o.gone {
				o.link.Retry(s.now)
				o.after()
			}
		})
	}
}

// Linked tells the streams of an account that the server has a new link to another server, which may
// have their origins. Any goroutine may call it.
func (js *JetStream) Linked(account string) {
	a := js.account(account)
	if a == nil {
		return
	}
	for _, stream := range a.all() {
		if c := stream.config.Load(); c.Mirror == nil && len(c.Sources) == 0 {
			continue
		}
		s := stream.shard
		stream.do(func() {
			if stream.asset == nil {
				return
			}
			for _, o := range stream.asset.origins {
				if !o.gone {
					o.link.Linked(s.now)
					o.after()
				}
			}
		})
	}
}

// setFollower records whether a link to an origin in this account exists.
func (a *Account) setFollower(o *originLink, exists bool) {
	name := o.source.Name
	if o.source.External != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !exists:
		if delete(a.followers[name], o); len(a.followers[name]) == 0 {
			delete(a.followers, name)
		}
		return
	case a.followers == nil:
		a.followers = make(map[string]map[*originLink]bool)
	}
	if a.followers[name] == nil {
		a.followers[name] = make(map[*originLink]bool)
	}
	a.followers[name][o] = true
}
