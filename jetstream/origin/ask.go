package origin

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
)

// These are API levels that a request to the origin may require. If the origin has a lower
// level, the link asks again with less, and finally for an ordinary consumer.
const (
	levelMirror   = 4 // consumers for mirrors and sources
	levelSource   = 5 // identities of streams in addition
	headerLevel   = "Nats-Required-Api-Level"
	headerStream  = "Nats-Stream-Identity"
	sourceLevelOf = 4
)

// ask requests a consumer that begins after the last copied message. If the configuration
// names a consumer, ask requests a reset of that one.
//
// The repetition of an unanswered request keeps its number, and so its reply subject. A hub tells all its leaf nodes of each new
// subscription, and each new link makes all sources repeat.
func (l *Link) ask(now int64) {
	if !l.open || l.plain || l.o.Source.Consumer != nil {
		l.number++
		l.firstAsked = now
	}
	l.level = levelSource
	if l.o.Mirror {
		l.level = levelMirror
	}
	l.plain = false
	l.window.restart()
	l.send(now)
}

// askOtherwise sends another request after an answer.
func (l *Link) askOtherwise(now int64) {
	l.number++
	l.firstAsked = now
	l.send(now)
}

func (l *Link) send(now int64) {
	l.stage = asking
	l.asked = now
	l.at = now + requestLate
	l.open = true
	var header []byte
	if l.level > 0 {
		header = codec.AppendHeaderAdd(nil, nil, headerLevel, strconv.Itoa(l.level))
		if l.level >= levelSource {
			header = codec.AppendHeaderAdd(nil, header, headerStream, l.identity)
		}
	}
	if b := l.requestBookmark(); b.Seq > 0 && l.level > 0 {
		header = codec.AppendHeaderAdd(nil, header, bookmark.Header, b.String())
	}
	if c := l.o.Source.Consumer; c != nil {
		l.at, header = now+resetLate+l.patience, codec.AppendHeaderAdd(nil, header, progress.PaceHeader, "1")
		l.publish(l.subject("CONSUMER.RESET."+l.o.Source.Name+"."+c.Name), header, nil, now)
		return
	}
	request := l.request()
	l.requested = request.Config.DeliverSubject
	body, err := json.Marshal(request)
	if err != nil {
		l.failed(l.setupFailed(err.Error()), now)
		return
	}
	subject := "CONSUMER.CREATE." + request.Stream
	if filter := request.Config.FilterSubject; filter != "" {
		subject += "." + request.Config.Name + "." + filter
	}
	l.publish(l.subject(subject), header, body, now)
}

// request returns the request for a consumer.
func (l *Link) request() *api.CreateConsumerRequest {
	s := l.o.Source
	kind, deliver := "src", "$JS.S."
	if l.o.Mirror {
		kind, deliver = "mirror", "$JS.M."
	}
	if s.External != nil && s.External.DeliverPrefix != "" {
		deliver = strings.ReplaceAll(s.External.DeliverPrefix+strings.TrimPrefix(deliver, "$JS"), "..", ".")
	}
	c := api.ConsumerConfig{
		Name: l.name(), DeliverSubject: deliver + l.id(), AckPolicy: api.AckNone, AckWait: ackWaitForced, MaxDeliver: 1,
		Heartbeat: heartbeat, FlowControl: true, Direct: true, Sourcing: !l.plain,
		InactiveThreshold: time.Duration(min(max(silenceMost, 3*l.took), patienceMost)), // nobody listens before the answer has arrived
		Metadata:          map[string]string{"_nats." + kind + ".stream": l.o.Stream, "_nats." + kind + ".acc": l.o.Account},
	}
	if l.o.Domain != "" {
		c.Metadata["_nats."+kind+".domain"] = l.o.Domain
	}
	l.window.apply(&c)
	if l.plain {
		c.Name += "_" + l.id() // so that it does not replace the previous consumer
	}
	if l.o.Mirror {
		l.startMirror(&c)
	} else {
		l.startSource(&c)
	}
	c.FilterSubject = s.FilterSubject
	for _, t := range s.SubjectTransforms {
		c.FilterSubjects = append(c.FilterSubjects, t.Source)
	}
	if c.FilterSubject == "" && len(c.FilterSubjects) == 1 {
		c.FilterSubject = c.FilterSubjects[0]
		c.FilterSubjects = nil
	}
	return &api.CreateConsumerRequest{Stream: s.Name, Config: c}
}

// startMirror makes the consumer begin after the mirror's last message. The
// configured start counts only for a mirror that never had a message.
func (l *Link) startMirror(c *api.ConsumerConfig) {
	st := l.o.Port.State()
	s := l.o.Source
	l.seq = st.LastSeq
	fresh := st.Msgs == 0 && st.FirstSeq == 0
	switch {
	case !fresh:
		c.DeliverPolicy = api.DeliverByStartSequence
		c.OptStartSeq = st.LastSeq + 1
	case s.OptStartSeq > 0:
		c.DeliverPolicy = api.DeliverByStartSequence
		c.OptStartSeq = s.OptStartSeq
	case s.OptStartTime != nil:
		c.DeliverPolicy = api.DeliverByStartTime
		c.OptStartTime = s.OptStartTime
	}
}

// startSource makes the consumer begin after the last message that was copied from this
// origin. If there is none, the configured start counts.
func (l *Link) startSource(c *api.ConsumerConfig) {
	s := l.o.Source
	if l.seq > 0 || (l.bookmark.Seq == 0 && l.bookmark.Time != 0) { // the origin may have gone back to its beginning
		c.DeliverPolicy = api.DeliverByStartSequence
		c.OptStartSeq = l.seq + 1
		return
	}
	if s.OptStartSeq > 0 {
		c.DeliverPolicy = api.DeliverByStartSequence
		c.OptStartSeq = max(l.progress.StartOf(s).Seq, 1)
		return
	}
	if s.OptStartTime != nil {
		c.DeliverPolicy = api.DeliverByStartTime
		c.OptStartTime = s.OptStartTime
	}
}

func (l *Link) setupFailed(text string) *api.Error {
	if l.o.Mirror {
		return api.ErrMirrorConsumerSetupFailed.With(text)
	}
	return api.ErrSourceConsumerSetupFailed.With(text)
}

// Answered handles the answer to a request. Answers to earlier requests are
// ignored.
func (l *Link) Answered(number int, header, body []byte, now int64) {
	if l.stage == comparing && number == l.number {
		l.compare(body, now)
		return
	}
	if !l.open || l.stage == closed || number != l.number {
		return
	}
	var r api.ConsumerInfoResponse
	err := json.Unmarshal(body, &r)
	asked := l.asked
	if r.ConsumerInfo != nil && r.Config != nil && l.o.Source.Consumer == nil && r.Config.DeliverSubject != l.requested {
		if r.Config.AckPolicy != api.AckNone || l.window.size > 0 {
			return // the repetition may have moved that consumer to another subject, or has another window
		}
		asked = l.firstAsked
	}
	l.open = false
	l.took = max(now-asked, 1)
	l.window.noteTrip(l.took)
	if err != nil {
		l.failed(api.ErrInvalidJSON.With(err.Error()), now)
		return
	}
	switch {
	case r.Error != nil && l.rewind(header, now):
	case r.Error != nil && r.Error.Code == api.ErrConsumerStreamIdentityMismatch:
		l.changed(now)
	case r.Error != nil && l.level > 0 && (r.Error.Code == api.ErrRequiredApiLevel || r.Error.Code == api.ErrInvalidJSON):
		if l.level--; l.level < sourceLevelOf {
			l.level = 0
			l.plain = true
			l.window.size = 0
		}
		l.askOtherwise(now)
	case r.Error != nil && r.Error.Code == api.ErrClusterNotAvail && l.mayAskEarly(now):
		l.setProblem(r.Error, now)
		l.interrupted(now)
	case r.Error != nil && r.Error.Code == api.ErrConsumerNameExist && l.mayAskEarly(now): // the origin still sees the last subscription
		l.window.resized = true
		l.interrupted(now)
		l.at += int64(100 * time.Millisecond)
	case r.Error != nil && l.window.size > 0: // a limit of the origin may forbid the window
		l.window.size = 0
		l.window.declined = true
		l.askOtherwise(now)
	case r.Error != nil:
		l.window.declined = false
		l.failed(r.Error, now)
	case r.ConsumerInfo == nil || r.Config == nil:
		l.failed(l.setupFailed("invalid consumer create response"), now)
	case l.o.Source.Consumer != nil && r.Config.AckPolicy != api.AckFlowControl:
		problem := api.ErrSourceConsumerRequiresAckFC
		if l.o.Mirror {
			problem = api.ErrMirrorConsumerRequiresAckFC
		}
		l.failed(problem.Err(), now)
	case l.mayPace() && !l.window.needed && codec.HeaderGet(header, progress.PaceHeader) == nil:
		l.window.needed = true
		l.window.size = windowFirst
		l.askOtherwise(now) // the consumer has sent nothing, because nobody listens
	default:
		l.window.needed = l.mayPace() && codec.HeaderGet(header, progress.PaceHeader) == nil
		if identity := string(codec.HeaderGet(header, headerStream)); !l.doubts(identity, now) {
			confirms := l.level > 0 && l.o.Source.Consumer == nil && codec.HeaderGet(header, progress.PaceHeader) != nil
			l.begin(r.ConsumerInfo, identity, confirms, progress.ParseGap(codec.HeaderGet(header, progress.GapHeader)), now)
		}
	}
}

// begin starts following a consumer of the origin, unless a claim needs another request. See checksClaims for confirms.
// removed is the value of progress.GapHeader.
func (l *Link) begin(c *api.ConsumerInfo, identity string, confirms bool, removed progress.Gap, now int64) {
	start := passed(c)
	p := l.progress
	// Without a position, only an origin that was known while it was empty can have removed something unseen.
	placed := l.seq > 0 || ((p.Reached || l.identity != "") && p.StartOf(l.o.Source) == progress.Start{} && p.Guess == 0)
	if !l.o.Mirror {
		if l.recreated || (identity != "" && l.identity != "" && identity != l.identity) {
			l.forget()
			placed = false
		}
		l.identity = identity
		l.recreated = false
		if l.checksClaims(confirms, now) {
			return
		}
	} else if start > l.seq {
		l.o.Port.Advance(start)
	}
	// After an update, the consumer of the former selection has kept the messages until now.
	unkept := p.Beyond(l.seq) || (p.Reached && !p.Durable)
	p.Reached = true
	p.Durable = c.Config.Durable != ""
	p.Filters = progress.Narrow(c.Config.Filters())
	switch {
	case !placed:
	case removed.Count > 0 && unkept:
		p.AddGap(removed)
	case start > l.seq && (len(p.Filters) == 0 || !p.Durable): // a durable consumer also passes what its filter leaves out
		p.Miss(l.seq+1, start)
	}
	l.stage = following
	l.fails = 0
	l.diverged = false
	l.window.declined = false
	l.window.inUse = l.window.size
	l.window.pending = c.NumPending
	l.window.beginRound(now)
	if c.NumPending == 0 {
		l.forgetMisses(now)
	}
	if (l.problem != l.block.reason && l.problem != l.misses.reason) || c.NumPending == 0 { // else that message is likely to come again
		l.setProblem(nil, now)
	}
	l.noteSkipped(c, start)
	l.seq = max(l.seq, start)
	l.consumer = c.Name
	l.delivered = 0
	l.counted = start
	l.heard = now
	l.stalled = ""
	l.stalls = 0
	l.lag = c.NumPending
	l.beat = int64(min(c.Config.Heartbeat, time.Minute))
	l.deliver = c.Config.DeliverSubject
	if l.o.Source.Consumer != nil {
		l.deliver = l.o.Source.Consumer.DeliverSubject
	}
	l.o.Port.Listen(l.deliver)
}

// passed returns the sequence up to which a consumer has nothing for the link. The link does not
// listen before it has the answer, so it has missed each delivery that the answer counts. Such
// messages do not count as passed: the link would acknowledge them without a copy.
func passed(c *api.ConsumerInfo) uint64 {
	switch {
	case c.Delivered.Consumer == 0 && c.NumAckPending == 0:
		return c.Delivered.Stream
	case c.Config.AckPolicy == api.AckFlowControl:
		return c.AckFloor.Stream
	}
	return 0
}
