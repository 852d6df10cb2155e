package leader

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// deadLetterSender publishes a consumer's dead letters in rounds, and settles each message once the target has stored its dead letter. The
// failure record is safe before the dead letter is sent, and determines its id. A later leader therefore sends an identical dead letter,
// which the target deduplicates. Several rounds are in flight, so that workers, origin and target keep working during an fsync.
//
//	failed messages ─▶ read ─▶ publish ─▶ PubAcks ─▶ settled
//	       ▲                                 │
//	       └───── after a pause ◀── refused ─┘
type deadLetterSender struct {
	c         *Consumer
	prefix    string
	exchanges []*exchange // at most roundsMax
	timer     exchange    // only waits

	reserved int64        // bytes of Budget.DeadLetters
	granted  atomic.Int64 // further bytes that a wait has brought, or -1 after close
	waits    bool

	source  *consumer.DeadLetters // of fresh and refused
	fresh   []store.Seq           // failed messages that are not yet in any round
	rounds  []*deadLetterRound    // in progress, the oldest first
	refused []store.Seq           // the longest wait first
	due     bool                  // the refused dead letters may be sent again
	pause   time.Duration

	// The failures of one turn have one number. A round waits only until its own failures are safe.
	collected, safe uint64

	reason   string // why the refused dead letters wait
	failures int    // consecutive attempts with a refusal
	quiet    int64  // no further line is logged before this time
	unlogged uint64 // lost dead letters
	lostBy   string // the cause of the last loss
}

const (
	// The rounds in progress share these bounds equally. The last dead letter of a round may exceed its share.
	sentDeadLetters, sentBytes = 1024, 2 << 20
	roundsMax                  = 4
	// The retry backoff doubles from pauseFirst up to pauseLast.
	pauseFirst, pauseLast = 50 * time.Millisecond, 2 * time.Second
	// deadLetterLogEvery is the time between two log lines about the dead letters of one consumer.
	deadLetterLogEvery = int64(10 * time.Second)
)

// attrDeadLetterCounts is the attribute with the numbers of stored and lost dead letters, as two uvarints.
const attrDeadLetterCounts = "C"

func (l *deadLetterSender) init(c *Consumer) {
	l.c = c
	l.prefix = queues.Prefix(c.stream.handle.Name, c.handle.Name)
	l.timer.stream = c.stream
}

func (l *deadLetterSender) close() {
	for _, e := range l.exchanges {
		e.close()
	}
	l.timer.close()
	l.reserved += max(l.granted.Swap(-1), 0)
	l.keepReserved(nil)
}

// reserve reserves the memory for a round. A sender without rounds waits for it. Any other one tries again when a round ends.
func (l *deadLetterSender) reserve() bool {
	c := l.c
	queue := c.set.shared.Budget.DeadLetters
	account := &c.stream.handle.Account.Memory
	bytes := int64(sentBytes / l.roundsAllowed())
	switch {
	case l.waits || c.gone:
	case len(l.rounds) == 0 && l.reserved > 0:
		return true
	case queue.Reserve(account, bytes):
		l.reserved += bytes
		return true
	case len(l.rounds) == 0:
		l.waits = true
		host := c.stream.host
		queue.Enqueue(account, bytes, func() bool {
			defer host.Do(l.resume)
			return l.granted.CompareAndSwap(0, bytes)
		})
	}
	return false
}

// resume ends the wait of reserve.
func (l *deadLetterSender) resume() {
	if l.granted.Load() > 0 {
		l.waits = false
		l.reserved += l.granted.Swap(0)
		l.proceed()
		l.keepReserved(l.rounds)
		l.c.afterEvent()
	}
}

// keepReserved adjusts the reservation to the size of the rounds.
func (l *deadLetterSender) keepReserved(rounds []*deadLetterRound) {
	unused := l.reserved
	for _, r := range rounds {
		unused -= int64(r.bytes)
	}
	l.reserved -= unused
	l.c.set.shared.Budget.DeadLetters.Release(&l.c.stream.handle.Account.Memory, unused)
}

// keepPubAck returns an empty ack for a dead letter that is stored, a copy of a refusal, and nil for the reply of another subscriber.
func keepPubAck(ack []byte) []byte {
	switch {
	case !bytes.HasPrefix(ack, []byte(`{"stream":`)) && !bytes.HasPrefix(ack, []byte(`{"error":`)):
		return nil
	case !bytes.Contains(ack, []byte(`"error":`)) && bytes.Contains(ack, []byte(`"seq":`)):
		return []byte{}
	}
	return bytes.Clone(ack)
}

// proceed begins rounds for the dead letters that are due, as far as there is room.
func (l *deadLetterSender) proceed() {
	deadLetters := l.c.rules.DeadLetters()
	if !l.collect(deadLetters) || !l.hasRoom() || l.c.cannotStore() {
		return
	}
	if deadLetters == nil || deadLetters.Waiting() == 0 {
		l.recovered()
		return
	}
	if len(l.refused) > 0 && !l.due && !l.timer.busy() {
		l.retryLater()
	}
	for l.hasRoom() && (len(l.fresh) > 0 || l.due) && l.reserve() {
		l.begin(deadLetters)
		l.keepReserved(l.rounds)
	}
	l.sendReady()
}

// roundsAllowed returns the number of rounds that may be in progress. A target that refuses gets one at a time.
func (l *deadLetterSender) roundsAllowed() int {
	if l.failures > 0 {
		return 1
	}
	return roundsMax
}

func (l *deadLetterSender) hasRoom() bool { return len(l.rounds) < l.roundsAllowed() }

// begin makes a round of the next dead letters, and starts to read their messages.
func (l *deadLetterSender) begin(deadLetters *consumer.DeadLetters) {
	r := deadLetterRounds.Get().(*deadLetterRound)
	for r.bytes = 0; len(r.failures) < sentDeadLetters/l.roundsAllowed() && r.bytes < sentBytes/l.roundsAllowed(); {
		seq, ok := l.next()
		if !ok {
			break
		}
		switch f, waits := deadLetters.Failure(seq); {
		case !waits:
		case deadLetters.Gone(seq): // a stream reports only the removals that match the current filter
			l.c.Removed(seq, l.c.set.now)
		default:
			m, v := l.find(deadLetters, seq)
			r.bytes += r.add(f, m, v)
		}
	}
	if len(r.failures) == 0 {
		r.free()
		return
	}
	r.needed = l.collected
	r.attempt = l.failures + 1
	l.rounds = append(l.rounds, r)
	if len(r.cold) == 0 {
		r.state = roundRead
		return
	}
	l.c.stream.host.Read(r.job(l.sendReady))
}

// sendReady sends the rounds that are read and safe, in their order.
func (l *deadLetterSender) sendReady() {
	for _, r := range l.rounds {
		if l.c.gone || r.state == roundReading || r.needed > l.safe {
			return
		}
		if r.state == roundRead {
			r.state = roundSent
			l.send(r, l.idleExchange())
		}
	}
}

// idleExchange returns an exchange that no round uses.
func (l *deadLetterSender) idleExchange() *exchange {
	for _, e := range l.exchanges {
		if !e.busy() {
			return e
		}
	}
	e := &exchange{stream: l.c.stream, keep: keepPubAck}
	l.exchanges = append(l.exchanges, e)
	return e
}

// collect takes the messages that have just failed, and notes when their failures are safe. It returns false while the rounds of a
// former source have to end first.
func (l *deadLetterSender) collect(deadLetters *consumer.DeadLetters) bool {
	if deadLetters != l.source { // it gives out all failed messages again
		if len(l.rounds) > 0 {
			return false // a round may add to refused
		}
		l.source = deadLetters
		l.fresh = nil
		l.refused = nil
	}
	before := len(l.fresh)
	for deadLetters != nil {
		seq, ok := deadLetters.Next()
		if !ok {
			break
		}
		l.fresh = append(l.fresh, seq)
	}
	if len(l.fresh) > before {
		l.collected++
		number := l.collected
		l.c.stream.out.Then(func() {
			l.safe = number
			l.c.stream.host.Do(l.sendReady)
		})
	}
	return true
}

// next returns a message that has just failed, or else a refused one that is due.
func (l *deadLetterSender) next() (store.Seq, bool) {
	from := &l.fresh
	if len(l.fresh) == 0 {
		l.fresh = nil
		l.due = l.due && len(l.refused) > 0
		if !l.due {
			return 0, false
		}
		from = &l.refused
	}
	seq := (*from)[0]
	*from = (*from)[1:]
	return seq, true
}

// find returns a failed message, or its view if it is on disk. A message without a subject cannot be read.
func (l *deadLetterSender) find(deadLetters *consumer.DeadLetters, seq store.Seq) (m store.Message, cold store.View) {
	if deadLetters.Returned(seq, &m) {
		return m, cold
	}
	v, err := l.c.stream.rules.Messages().View(seq)
	if err == nil && !v.Hot() {
		return m, v
	}
	if err != nil || v.Load(&m) != nil {
		m = store.Message{}
	}
	return m, cold
}

// send publishes the dead letters of a round.
func (l *deadLetterSender) send(r *deadLetterRound, e *exchange) {
	c := l.c
	namespace := l.c.stream.handle.Account.Namespace
	target, reason := c.findTarget()
	msgs := r.msgs
	sent := make([]int, 0, len(r.msgs))
	for i := range msgs {
		if len(msgs[i].Subject) > 0 {
			sent = append(sent, i)
		}
	}
	switch {
	case reason != "":
	case c.cannotStore(): // the failures may not be on disk
		reason = "the store of the consumer has stopped"
	case len(sent) == 0:
		reason = "the messages cannot be read"
	case !namespace.Listening(l.prefix + string(msgs[sent[0]].Subject)):
		reason = fmt.Sprintf("stream %q has no leader, or does not take the subject", target.Name)
	}
	if reason != "" {
		e.wait(0, func() { l.finish(r, nil, nil, reason) })
		return
	}
	e.begin(len(sent), func(acks [][]byte) { l.finish(r, sent, acks, "the message cannot be read") })
	buf := c.set.scratch.Take()
	var out port.Outgoing
	for i, at := range sent {
		m := &msgs[at]
		buf = append(append(buf[:0], l.prefix...), m.Subject...)
		to := len(buf)
		buf = queues.AppendHeader(buf, c.stream.handle.Name, c.handle.Name, &r.failures[at], m)
		out = port.Outgoing{To: buf[:to], Header: buf[to:], Payload: m.Payload, Retried: true}
		e.send(i, &out, true)
	}
	c.set.scratch.Return(buf)
}

// finish ends a round. sent has the indexes of the dead letters that belong to the acks. reason is why the others were not sent.
func (l *deadLetterSender) finish(r *deadLetterRound, sent []int, acks [][]byte, reason string) {
	c := l.c
	deadLetters := l.c.rules.DeadLetters()
	var stored, lost uint64
	refusals := 0
	for i := range r.failures {
		f := &r.failures[i]
		why := reason
		if len(sent) > 0 && sent[0] == i {
			why = l.refusalIn(acks[0])
			sent = sent[1:]
			acks = acks[1:]
		}
		switch removed := slices.Contains(r.removed, f.Seq); {
		case why == "" && (removed || (deadLetters != nil && deadLetters.Stored(f, c.set.now))):
			stored++
		case why == "":
		case removed:
			lost++
		default:
			l.refused = append(l.refused, f.Seq)
			l.reason = why
			refusals++
		}
	}
	l.count(stored, lost)
	if refusals == 0 && len(l.refused) == 0 {
		l.recovered()
	} else if refusals > 0 {
		l.due = false
		l.failures = max(l.failures, r.attempt)
		l.logRefusal()
	}
	l.rounds = slices.DeleteFunc(l.rounds, func(other *deadLetterRound) bool { return other == r })
	l.keepReserved(l.rounds)
	r.free()
	l.proceed() // the next round is read while the consumer delivers
	c.afterEvent()
}

// refusalIn returns "" if an ack says that the target has the dead letter.
func (l *deadLetterSender) refusalIn(ack []byte) string {
	switch {
	case ack == nil:
		return fmt.Sprintf("stream %q does not answer", l.c.queue.target)
	case len(ack) == 0:
		return ""
	}
	var refusal struct{ Error *api.Error }
	if json.Unmarshal(ack, &refusal) != nil || refusal.Error == nil {
		return fmt.Sprintf("stream %q gives an unknown answer", l.c.queue.target)
	}
	return fmt.Sprintf("stream %q refuses: %.200s", l.c.queue.target, refusal.Error.Description)
}

func (l *deadLetterSender) retryLater() {
	l.pause = min(max(2*l.pause, pauseFirst), pauseLast)
	l.timer.wait(l.pause, func() {
		l.due = true
		l.c.afterEvent()
	})
}

// recovered is called when no refused dead letter is left.
func (l *deadLetterSender) recovered() {
	if l.failures > 1 {
		l.c.stream.env.Log.Noticef("JetStream %s has no more refused dead letters", l.c.Title())
	}
	if l.timer.busy() {
		l.timer.cancel()
	}
	l.refused = nil
	l.due = false
	l.pause = 0
	l.reason = ""
	l.failures = 0
}

// logRefusal does not log the first refusal, because the target may be starting.
func (l *deadLetterSender) logRefusal() {
	if c := l.c; l.failures > 1 && c.set.now >= l.quiet {
		l.quiet = c.set.now + deadLetterLogEvery
		c.stream.env.Log.Warnf("JetStream %s has %d dead letters that wait: %s (see docs/operations.md#dead-letters-wait)", c.Title(),
			len(l.refused), l.reason)
	}
}

// lose is called when a message ends without a dead letter. If its dead letter is in flight, the round decides the outcome.
func (l *deadLetterSender) lose(seq store.Seq, cause string) {
	l.lostBy = cause
	for _, r := range l.rounds {
		if slices.ContainsFunc(r.failures, func(f consumer.Failure) bool { return f.Seq == seq }) {
			r.removed = append(r.removed, seq)
			return
		}
	}
	l.count(0, 1)
}

// counts returns the numbers of stored and lost dead letters.
func (l *deadLetterSender) counts() (stored, lost uint64) {
	value := l.c.asset.State.Attribute(attrDeadLetterCounts)
	stored, n := binary.Uvarint(value)
	lost, _ = binary.Uvarint(value[max(n, 0):])
	return stored, lost
}

func (l *deadLetterSender) count(stored, lost uint64) {
	if stored+lost == 0 {
		return
	}
	allStored, allLost := l.counts()
	l.c.asset.State.SetAttribute(attrDeadLetterCounts, binary.AppendUvarint(binary.AppendUvarint(nil, allStored+stored), allLost+lost))
	l.unlogged += lost
	l.c.stream.env.Losses.StoredDeadLetters.Add(stored)
	l.c.stream.env.Losses.LostDeadLetters.Add(lost)
}

// logLosses runs once for all losses of a turn.
func (l *deadLetterSender) logLosses() {
	if l.unlogged > 0 {
		l.c.stream.env.Log.Warnf("JetStream %s has lost %d dead letters: %s (see docs/operations.md#dead-letters-wait)", l.c.Title(),
			l.unlogged, l.lostBy)
		l.unlogged = 0
	}
}

// forgetCounts removes the counts of a consumer that makes no dead letters. Losses stay while the setting is "false".
func (l *deadLetterSender) forgetCounts() {
	if _, lost := l.counts(); l.c.rules.DeadLetters() == nil && (lost == 0 || !l.c.queue.Off) {
		l.c.asset.State.SetAttribute(attrDeadLetterCounts, nil)
	}
}
