package migrate

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/api"
)

// findings are the result of a comparison. Remarks are differences that lose nothing.
type findings struct {
	differences, remarks, doubts []string
	dropped                      int // messages that only the source has, and no consumer needs
}

// same adds a line to a list unless both sides have the same value.
func same[T comparable](list *[]string, what string, source, target T) {
	if source != target {
		*list = append(*list, fmt.Sprintf("%s: %v on the source, %v on the target", what, source, target))
	}
}

// compareInfo compares everything but the messages. It compares the consumers if the source has listed them.
func (c *streamCopy) compareInfo(source, target *stream) (f findings) {
	if !c.toNATS.Load() { // nats-server gives a restored stream a new time
		same(&f.differences, "time of creation", source.Created.UTC(), target.Created.UTC())
	}
	f.differences = append(f.differences, c.configDifferences(source, target)...)
	a, b := &source.State, &target.State
	// A mirror that starts passes over the removed messages at the end of its origin. A running one waits for the next message.
	if passed := source.Config.Mirror != nil && b.LastSeq > a.LastSeq && b.Msgs == a.Msgs && b.Bytes == a.Bytes; !passed {
		same(&f.differences, "last sequence", a.LastSeq, b.LastSeq)
	}
	counts := &f.differences
	// Messages expire by the clock of each side. compareMessages looks at the missing ones.
	surplus := b.Msgs > a.Msgs && !source.Config.AllowMsgTTL && !target.isExpiring()
	if (source.expires() && !surplus) || (c.planned.mayDrop() && b.Msgs < a.Msgs) {
		counts = &f.remarks
	}
	same(counts, "messages", a.Msgs, b.Msgs)
	if a.Msgs == b.Msgs && a.Msgs > 0 {
		same(counts, "first sequence", a.FirstSeq, b.FirstSeq)
		if !c.dropsIdentities() && !c.alteredSubjects {
			same(counts, "bytes", a.Bytes, b.Bytes)
		}
		if !c.alteredSubjects {
			same(counts, "subjects", a.NumSubjects, b.NumSubjects)
		}
	}
	if !source.listed {
		return f
	}
	for _, consumer := range source.consumers {
		c.compareConsumer(&f, consumer, target.consumer(consumer.Name))
	}
	if b.Msgs > a.Msgs || c.diverges() { // that explains further waiting messages
		f.doubts = nil
	}
	for _, consumer := range target.consumers {
		if source.consumer(consumer.Name) == nil && (consumer.Config.Durable != "" || !c.copied) && !servesStream(consumer.Config) {
			f.differences = append(f.differences, fmt.Sprintf("only the target has the consumer %q", consumer.Name))
		}
	}
	return f
}

func (c *streamCopy) compareConsumer(f *findings, source, target *api.ConsumerInfo) {
	title := fmt.Sprintf("consumer %q", source.Name)
	if c.planned != nil && c.planned.omitted[source.Name] {
		return
	}
	if target != nil && servesStream(source.Config) { // the stream that it serves takes it over as soon as that starts
		return
	}
	if target == nil {
		list := &f.differences
		if source.Config.Durable == "" || (c.mode != awaitingPause && source.Config.InactiveThreshold > 0) { // it ends without a client
			list = &f.remarks
		}
		*list = append(*list, "only the source has the "+title)
		return
	}
	if !c.toNATS.Load() {
		same(&f.differences, title+", time of creation", source.Created.UTC(), target.Created.UTC())
	}
	for _, field := range c.consumerDifferences(source, target) {
		f.differences = append(f.differences, title+", "+field)
	}
	// The plan may have a later state than the info, and a push consumer may go on at once.
	if c.mode == rehearsing || (c.mode == cuttingOver && target.Delivered.Consumer > source.Delivered.Consumer) {
		return
	}
	same(&f.differences, title+", deliveries", source.Delivered.Consumer, target.Delivered.Consumer)
	if target.NumAckPending > source.NumAckPending {
		same(&f.differences, title+", unacknowledged messages", source.NumAckPending, target.NumAckPending)
		return
	}
	if target.NumPending > source.NumPending && countsMatches(source.Config) && (c.planned == nil || !c.planned.rewound[source.Name]) {
		f.doubts = append(f.doubts, passedOver(source.Name))
	}
	// The counts of nats-server can be wrong. A consumer that goes on at its ack floor has more to deliver.
	same(&f.remarks, title+", unacknowledged and new messages", uint64(source.NumAckPending)+source.NumPending,
		uint64(target.NumAckPending)+target.NumPending)
}

// servesStream reports whether a consumer belongs to a mirror or a source.
func servesStream(c *api.ConsumerConfig) bool { return c.Sourcing || c.AckPolicy == api.AckFlowControl }

// These are the sizes of the comparison of messages: a stream is read in spans, and a sample has some of them.
const (
	sampleAll   = 1024 // messages up to which all are compared
	sampleSpans = 32
	sampleSpan  = 32   // sequences
	wholeSpan   = 8192 // messages
)

// diverges reports whether the two sides have gone on since the copy ended. Only the messages that both have can be compared.
func (c *streamCopy) diverges() bool {
	return c.mode == rehearsing || c.advanced || (c.copied && c.serverWrites())
}

// hasAdvanced reports whether a stream has stored a message, or lost or moved a consumer that may have kept one. checkUnused finds out
// whether a client was the cause.
func (st *stream) hasAdvanced(since *stream) bool {
	if st.State.LastSeq > since.State.LastSeq {
		return true
	}
	released := st.Config.Retention != api.RetentionLimits && st.State.Msgs < since.State.Msgs
	return released && slices.ContainsFunc(since.consumers, func(was *api.ConsumerInfo) bool {
		now := st.consumer(was.Name)
		return now == nil || servesStream(now.Config) || (now.Config.IsPush() && now.Delivered.Consumer > was.Delivered.Consumer)
	})
}

// compare reads both sides again. A cutover relies on its last round instead, and checks the source afterwards.
func (c *streamCopy) compare() (r Result, err error) {
	r = Result{Name: c.name, Copied: c.copied, Losses: c.lost(), Compared: c.verified}
	source := c.source
	if c.mode == awaitingPause && !c.diverges() {
		if source, err = c.from.stream(c.name); err != nil {
			return r, err
		}
	}
	source.restoredTTLs = c.dropsElapsed()
	target, err := c.to.stream(c.name)
	if err != nil {
		return r, err
	}
	r.State = target.State
	r.Consumers = len(target.consumers)
	c.advanced = c.mode == cuttingOver && target.hasAdvanced(source)
	if c.diverges() && target.State.LastSeq >= source.State.LastSeq {
		target.State = source.State
	}
	f := c.compareInfo(source, target)
	if len(f.differences) == 0 {
		err = c.compareMessages(source, &r, &f)
	}
	for _, remark := range f.remarks {
		c.note("%s: %s", c.name, remark)
	}
	if f.dropped > 0 {
		r.Losses = append(r.Losses, fmt.Sprintf("the retention of the target has removed %d messages that no consumer needs", f.dropped))
	}
	if c.planned != nil {
		f.doubts = append(f.doubts, c.planned.doubts...)
	}
	r.Doubts = slices.Compact(slices.Sorted(slices.Values(f.doubts)))
	r.Unaccepted = len(c.unaccepted(ofStream(c.name, r.Doubts))) > 0
	r.Differences = f.differences
	return r, err
}

func (c *streamCopy) compareMessages(source *stream, r *Result, f *findings) error {
	first, last := max(source.State.FirstSeq, 1), source.State.LastSeq
	// A sample can miss messages that the target lacks after its first one.
	holes := r.State.Msgs+max(r.State.FirstSeq, first)-first < source.State.Msgs
	dropped := c.planned.mayDrop() && !source.expires() && r.State.Msgs < source.State.Msgs
	whole := c.CompareAll || source.State.Msgs <= sampleAll || holes || dropped
	if c.mode != awaitingPause && !c.toNATS.Load() && (!dropped || c.diverges()) { // verify and checkCount have covered the rest
		first = max(first, last-min(last, tailSpan)+1)
		whole = true
	}
	for i := uint64(1); first <= last && len(f.differences) == 0; i++ {
		end := last
		if !whole {
			end = min(first+sampleSpan-1, last)
		}
		end, err := c.compareSpan(source, first, end, r, f)
		if err != nil {
			return err
		}
		first = end + 1
		if !whole && i < sampleSpans {
			first = max(first, last-sampleSpan+1-(last-sampleSpan+1-source.State.FirstSeq)/(sampleSpans-1)*(sampleSpans-1-i))
		}
	}
	return nil
}

var errEnough = errors.New("the span is complete")

// compareSpan compares up to wholeSpan messages from first to last, and returns the last sequence that it has covered.
func (c *streamCopy) compareSpan(source *stream, first, last uint64, r *Result, f *findings) (uint64, error) {
	type summary struct {
		sum    []byte
		expiry time.Time
		head   api.StoredMsg // without header and payload
	}
	sums := map[uint64]summary{}
	err := c.from.read(c.name, first, last, func(m *api.StoredMsg) error {
		head := api.StoredMsg{Subject: m.Subject, Sequence: m.Sequence, Time: m.Time}
		sums[m.Sequence] = summary{sum(c.asOnTarget(m)), source.expiry(m), head}
		if len(sums) < wholeSpan {
			return nil
		}
		last = m.Sequence
		return errEnough
	})
	if err != nil && !errors.Is(err, errEnough) {
		return 0, err
	}
	required := func(expiry time.Time) bool { return !due(expiry) && !c.diverges() }
	wrong := 0
	err = c.to.read(c.name, first, last, func(m *api.StoredMsg) error {
		want, both := sums[m.Sequence]
		inCut := c.mode == cuttingOver && c.held.Contains(m.Sequence) // the source may have removed it since
		if (both && !bytes.Equal(want.sum, sum(m))) || (!both && !inCut && required(source.expiry(m))) {
			wrong++
		}
		if m.Sequence > c.verifiedTo {
			r.Compared++
		}
		delete(sums, m.Sequence)
		return nil
	})
	for _, missing := range sums {
		switch {
		case !required(missing.expiry):
		case c.planned.unneeded(&missing.head):
			f.dropped++
		default:
			wrong++
		}
	}
	if wrong > 0 && err == nil {
		f.differences = append(f.differences, fmt.Sprintf("%d of the messages from %d to %d differ", wrong, first, last))
	}
	return last, err
}

// clockSlack is the difference between the clocks of the servers and of this program that a comparison allows.
const clockSlack = time.Minute

// due reports whether one side may have removed a message with this expiry.
func due(expiry time.Time) bool { return !expiry.IsZero() && time.Until(expiry) < clockSlack }

// isExpiring reports whether max_age is about to remove the first message.
func (st *stream) isExpiring() bool {
	return st.Config.MaxAge > 0 && due(st.State.FirstTime.Add(st.Config.MaxAge))
}

// expiry returns the earliest time at which a message of the stream expires, or the zero time.
func (st *stream) expiry(m *api.StoredMsg) time.Time {
	life := st.Config.MaxAge
	var h api.Headers
	h.Parse(m.Header)
	if (st.Config.AllowMsgTTL || st.restoredTTLs) && h.Has(api.HeaderTTL) {
		if ttl, ok := api.ParseTTL(h.Value(m.Header, api.HeaderTTL)); ok && ttl > 0 && (life <= 0 || ttl.Duration() < life) {
			life = ttl.Duration()
		}
	}
	if life <= 0 {
		return time.Time{}
	}
	return m.Time.Add(life)
}

func sum(m *api.StoredMsg) []byte {
	h := sha256.New()
	fmt.Fprintf(h, "%d %d %d %s", m.Time.UnixNano(), len(m.Header), len(m.Subject), m.Subject)
	h.Write(m.Header)
	h.Write(m.Data)
	return h.Sum(nil)
}
