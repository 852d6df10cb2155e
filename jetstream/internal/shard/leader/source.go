package leader

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Source copies messages from one origin into its stream, as a source or as the mirror. It implements
// origin.Port, which executes the decisions of its link.
type Source struct {
	stream *Stream
	config *api.StreamSource
	index  string // tells the source apart from the other sources of its stream
	mirror bool
	link   *origin.Link
	timer  timers.Timer
	gone   bool
	moved  bool // in Set.moved
	direct bool // the stream answers direct gets for the origin
	copyOf standIn

	// position stores how far a source has copied; the engine treats it as a consumer. A mirror has none, because its last
	// message is its position.
	position *engine.ConsumerAsset
	reached  store.Position // after the last complete copy, because the stream may be paused in the next one
	bookmark store.Position // of the same moment, see storedBookmark
	identity string         // of the origin, as the entry of position has it

	progress  progress.State
	unnamed   bool       // the name of the consumer was not stored, see origins.confirmed
	confirmed bool       // origins.confirmed has run
	refusal   *api.Error // of the last refused copy
	waits     bool       // in origins.waiting
	logged    sourceLog
	flow      heldFlow

	answers, messages subscription
	number            int    // of the last request
	inbox             string // subject of answers
}

// subscription is the function that ends a subscription, or nil.
type subscription func()

func (s *subscription) end() {
	if *s != nil {
		(*s)()
		*s = nil
	}
}

// Linked reports a new link to another server, which may have the stream's origins.
func (s *Stream) Linked() {
	if s.origins == nil || s.gone {
		return
	}
	for _, src := range s.origins.inOrder() {
		src.link.Linked(s.set.now)
		src.afterChange()
	}
	s.origins.retirer.soon(retireBackoffMin)
}

// start creates the link, which continues at a position.
func (src *Source) start(at startingPoint) (err error) {
	s := src.stream
	src.timer = timers.New(src)
	options := origin.Options{
		Source: src.config, Mirror: src.mirror, Stream: s.handle.Name, Account: s.handle.Account.Name, Domain: s.env.Domain,
		Seq: at.seq, Identity: at.identity, BookmarkSeq: at.bookmark.Seq, BookmarkTime: at.bookmark.Time,
		Progress: &src.progress, Port: src, Random: s.env.Random,
	}
	if src.link, err = origin.New(options, s.set.now); err != nil {
		return err
	}
	if src.config.External == nil || src.mirror { // a mirror must not answer for a new stream with its origin's name
		s.handle.Account.AddFollower(src.config.Name, src)
	}
	return nil
}

// end stops copying. With remove, it asks the origin once to delete the consumer.
func (src *Source) end(remove bool) {
	s := src.stream
	src.gone = true
	s.set.timers.Disarm(&src.timer)
	s.handle.Account.RemoveFollower(src.config.Name, src)
	src.link.Close(remove)
	src.answers.end()
	if src.direct {
		src.setDirect(false)
	}
}

// setDirect begins or ends answering direct gets for the origin.
func (src *Source) setDirect(answers bool) {
	s := src.stream
	switch src.direct = answers; {
	case s.cluster == nil:
		s.handle.Account.SetMirror(src.config.Name, s.handle, answers)
	case answers:
		s.cluster.AnswerFor(src.config.Name)
	default:
		s.cluster.AnswerFor("")
	}
}

// afterChange arms the timer, and schedules the position to be stored at the end of the turn.
func (src *Source) afterChange() {
	s := src.stream
	s.set.timers.Arm(&src.timer, src.link.NextTick(), s.set.now)
	_, last := s.rules.Messages().Bounds()
	src.reached = store.Position{Delivery: store.DeliverySeq(last), Stream: store.Seq(src.link.Seq())}
	seq, time := src.link.Bookmark()
	src.bookmark = store.Position{Delivery: store.DeliverySeq(time), Stream: store.Seq(seq)}
	if src.position != nil && !src.moved && src.unsaved() {
		src.moved = true
		s.set.moved = append(s.set.moved, src)
	}
	if src.progress.Reached && !src.confirmed {
		s.origins.confirmed(src)
	}
	src.report()
	answers := src.mirror && s.rules.Config().MirrorDirect && (src.direct || src.link.Caught()) && src.copyOf.allowed(s)
	if answers != src.direct {
		src.setDirect(answers)
	}
}

// unsaved reports whether the link differs from the stored position.
func (src *Source) unsaved() bool {
	state := src.position.State
	return state.Delivered().Stream != src.reached.Stream || state.AckFloor() != src.bookmark || src.identity != src.link.Identity() ||
		src.progress.Changed
}

// savePositions stores the positions of sources, after the messages that they have copied. The field
// Delivery holds the stream's last message at that time. If a crash loses this record, the headers
// of later messages show the position.
func (s *Set) savePositions() {
	for _, src := range s.moved {
		src.moved = false
		if !src.gone && !src.stream.gone {
			src.save()
		}
	}
	clear(s.moved)
	s.moved = s.moved[:0]
}

// save stores the position. The entry comes first, because a position that has gone back is wrong without its spans.
func (src *Source) save() {
	if src.identity != src.link.Identity() || src.progress.Changed {
		src.identity = src.link.Identity()
		src.progress.Changed = false
		src.stream.journal.RedefineConsumer(src.position, src.entry())
	}
	src.position.State.Stand(src.reached, src.bookmark)
	_ = src.position.State.Commit() // the engine reports a consumer that has stopped
}

func (src *Source) entry() *replica.ConsumerEntry {
	return &replica.ConsumerEntry{Source: &replica.SourceEntry{Index: src.index, Identity: src.identity},
		Config: api.ConsumerConfig{Metadata: progress.Metadata(&src.progress.Record)}}
}

// Fire implements timers.Owner.
func (src *Source) Fire() (more bool) { return src.stream.fireLast(src) }

// Title implements timers.Owner.
func (src *Source) Title() string { return "origin '" + src.config.Name + "' of " + src.stream.Title() }

func (src *Source) ended() bool { return src.gone }

func (src *Source) tick() (more bool) {
	src.link.Tick(src.stream.set.now)
	src.afterChange()
	return false
}

// post passes an event to the link on the shard, unless the source has ended by then. Any goroutine
// may call post.
func (src *Source) post(event func(now int64)) {
	src.stream.host.Do(func() {
		if !src.gone {
			event(src.stream.set.now)
			src.afterChange()
		}
	})
}

// OriginCreated implements directory.Follower.
func (src *Source) OriginCreated() {
	src.post(func(now int64) {
		src.copyOf.doubted = true
		src.link.Retry(now)
	})
}

// Receive handles a message that the origin's consumer has delivered. m is borrowed.
func (src *Source) Receive(m *origin.Message) {
	switch {
	case src.gone:
		return
	case len(m.Reply) == 0 && string(m.Subject) == src.inbox:
		src.answered(src.number, m.Header, m.Payload)
	default:
		src.copyOf.heard(src.stream, m.Header, isStatus(m.Header, m.Reply))
		src.link.Received(m, src.stream.set.now)
	}
	src.afterChange()
}

// answered handles the answer to a request. header and body are borrowed.
func (src *Source) answered(number int, header, body []byte) {
	src.link.Answered(number, header, body, src.stream.set.now)
	src.copyOf.heard(src.stream, header, true)
	src.stream.origins.retirer.heard(src, header)
}

// Ask implements origin.Port.
func (src *Source) Ask(number int, subject string, header, body []byte) {
	s := src.stream
	namespace := src.stream.handle.Account.Namespace
	out := port.Outgoing{Namespace: namespace, To: []byte(subject), Header: header, Payload: body, Asks: true}
	if number != src.number {
		src.answers.end()
	}
	src.number = number
	if number > 0 && src.answers == nil {
		consumer := ""
		if c := src.config.Consumer; c != nil {
			consumer = c.Name
		} else if s.env.ScopedReplies.Load() {
			var create struct{ Config struct{ Name string } }
			_ = json.Unmarshal(body, &create) // the link has made the request
			consumer = create.Config.Name
		}
		inbox := s.origins.inbox(locationOf(src.config), consumer)
		var receiver port.Receiver = answerReceiver{src, number}
		if src.messages != nil && src.config.Consumer == nil { // the answer must not overtake a large message of the silent consumer
			receiver = s.host.Receiver(src)
		}
		unsubscribe, err := namespace.Join(inbox, receiver)
		if err != nil {
			s.env.Log.Errorf("JetStream stream %q cannot ask for %q: %v", s.handle.Name, src.config.Name, err)
			return // the link will ask again
		}
		src.answers = unsubscribe
		src.inbox = inbox
	}
	if number > 0 {
		out.Reply = []byte(src.inbox)
	}
	s.out.Add(0, &out)
}

// inbox returns a new reply subject for a request. With js_api_reply_v2, the subject names the domain and stream of the
// origin, this account, and the consumer of the request. The permissions of a leaf node can then name one consumer.
func (o *origins) inbox(at progress.Location, consumer string) string {
	const prefix = "$JSC.R."
	s := o.stream
	id := s.env.NewID()[:8]
	if !s.env.ScopedReplies.Load() {
		return prefix + id
	}
	_, rest, _ := strings.Cut(at.API, ".")
	domain, _, _ := strings.Cut(rest, ".")
	return prefix + strings.Join([]string{cmp.Or(domain, "_"), api.Hash(s.handle.Account.Name), at.Stream, cmp.Or(consumer, "_"), id}, ".")
}

// answerReceiver receives the answer to one request of a link.
type answerReceiver struct {
	source *Source
	number int
}

// Take implements port.Receiver. It runs on a loop.
func (r answerReceiver) Take(in *port.Incoming) port.Verdict {
	header, body := bytes.Clone(in.Header), bytes.Clone(in.Payload)
	r.source.post(func(int64) { r.source.answered(r.number, header, body) })
	return port.Taken
}

// Reaches is called by the link.
func (src *Source) Reaches(subject string) bool {
	namespace := src.stream.handle.Account.Namespace
	if p, ok := namespace.(port.ServiceNamespace); ok {
		return p.Served(subject)
	}
	return namespace.Listening(subject)
}

// Listen implements origin.Port.
func (src *Source) Listen(subject string) {
	src.messages.end()
	if subject == "" {
		return
	}
	s := src.stream
	unsubscribe, err := s.handle.Account.Namespace.Join(subject, s.host.Receiver(src))
	if err != nil {
		s.env.Log.Errorf("JetStream stream %q cannot listen for %q: %v", s.handle.Name, src.config.Name, err)
		return // the link will notice the silence and ask again
	}
	src.messages = unsubscribe
}

// answerFlow sends the answer in src.flow, if there is one.
func (src *Source) answerFlow() {
	if src.flow.subject == "" {
		return
	}
	s := src.stream
	s.out.Add(0, &port.Outgoing{Namespace: s.handle.Account.Namespace, To: []byte(src.flow.subject), Header: src.flow.header, Asks: true})
	src.flow.subject = ""
}

var requestInfo = []byte(api.HeaderRequestInfo.String())

// Copy implements origin.Port.
func (src *Source) Copy(c *origin.Copy) origin.Result {
	s := src.stream
	defer s.afterChange()
	if src.mirror {
		m := store.Message{Seq: store.Seq(c.Seq), Time: c.Time, Subject: c.Subject, Header: c.Header, Payload: c.Payload}
		if err := s.rules.Copy(&m, &s.set.effects); err != nil {
			return src.refuse(c, err)
		}
		return origin.Stored
	}
	m := stream.Message{Subject: c.Subject, Header: c.Header, Payload: c.Payload, Sourced: true}
	if src.config.External != nil && bytes.Contains(m.Header, requestInfo) { // this account has not verified the sender
		m.Header = api.AppendStored(nil, m.Header, 0)
	}
	if !s.rules.Decider().FollowCopy(&m, stream.Origin{Stream: src.config.Name, Seq: c.Seq, Time: c.Time}, c.Indirect, s.set.now) {
		s.env.Dropped(s.handle.Account.Name, s.handle.Name, "its source "+src.config.Name+" has copied it from this stream")
		return origin.Known
	}
	ack, _ := s.rules.Publish(&m, s.set.now, &s.set.effects)
	switch {
	case ack.Error != nil:
		return src.refuse(c, ack.Error)
	case ack.Duplicate:
		return origin.Known
	}
	return origin.Stored
}

// Advance implements origin.Port.
func (src *Source) Advance(seq uint64) {
	s := src.stream
	_ = s.rules.Advance(store.Seq(seq), s.set.now, &s.set.effects) // the engine reports a stream that has stopped
}

// State implements origin.Port.
func (src *Source) State() api.StreamState {
	st, _ := src.stream.rules.State()
	return st
}
