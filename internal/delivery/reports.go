package delivery

import (
	"bytes"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/internal/base/tracking"
	"peregrine/loop"
)

// A consumer does not see the readers on other servers, so their servers send it reports (tracking.Report).
//
// Most consumers need no report of a success. If one does, its messages cross links with awaitedMark behind their reply subject. The
// server that passes such a message to a client, or to a link that does not know the mark, reports it.

// awaitedMark cannot end a valid subject.
const awaitedMark = '.'

const (
	passedBytes   = 512 // size of a report from which further messages begin another one
	passedSearch  = 8   // number of open reports that are searched for a message's consumer
	slowReaderMax = 1 << 14
	slowPoll      = 5 * time.Millisecond
	slowRepeat    = tracking.SlowFor / 4
	ackNumbers    = 5 // tokens at the end of an ack subject; the second one is the stream sequence
)

// reports are those of a dispatcher that have not been sent or have to be repeated.
type reports struct {
	passed []passedReport // a task of the loop sends them

	slow      []*slowReader // oldest first; readers beyond slowReaderMax are not reported
	slowByKey map[slowKey]*slowReader
	timer     loop.Timer
}

type passedReport struct {
	acc        *Account
	ackSubject []byte
	payload    []byte
}

// slowReader is a subject with a backlog, and a consumer that delivers there.
type slowReader struct {
	slowKey
	ackSubject []byte
	reportedAt int64 // loop time; 0: not yet
}

type slowKey struct {
	acc               *Account
	consumer, subject string
}

// cutAwaitedMark removes the mark from the reply subject of another server's message.
func (m *Message) cutAwaitedMark() {
	last := len(m.Reply) - 1
	if last > 0 && m.Reply[last] == awaitedMark && bytes.Contains(m.Reply, ackReply) && bytes.IndexByte(m.Reply, '@') > 0 {
		m.Reply = m.Reply[:last]
		m.Tail = nil
		m.awaited = true
	}
}

// beginRelayed precedes the delivery of another server's message.
func (d *Dispatcher) beginRelayed(m *Message) {
	d.tracking = m.as != nil
	d.output = pacedMessage{paced: m.looksPaced(), awaited: m.awaited && d.tracking}
}

// endRelayed follows that delivery, and reports its result to a consumer. left means that all subscribers have gone. It overwrites d.msg.
func (d *Dispatcher) endRelayed(acc *Account, m *Message, reached, left bool) {
	output := d.output
	d.output = pacedMessage{}
	d.tracking = false
	switch {
	case m.as == nil:
	case left && (output.awaited || m.From.Kind == account.Routes):
		d.report(acc, m.Reply, []byte(tracking.Undelivered))
	case m.denied && !reached:
		d.report(acc, m.Reply, []byte(tracking.Denied))
	default:
		if output.awaited && (reached || m.skipped) && (output.taken || !output.handedOn) {
			d.notePassed(acc, m.Reply)
		}
		if output.backlogged {
			d.noteSlowReader(acc, m)
		}
	}
}

// report sends a report in this turn, so that it precedes the acknowledgements of later messages. It overwrites d.msg.
func (d *Dispatcher) report(acc *Account, ackSubject, payload []byte) {
	d.filled.Add(&Outgoing{Account: acc, Subject: ackSubject, Payload: payload, Asks: true})
	d.deliverItem(&d.filled.items[0])
	d.filled.Reset()
}

// splitAck returns the part of an ack subject that names the consumer, and the stream sequence.
func splitAck(subject []byte) (consumer, seq []byte) {
	consumer = subject
	for left := ackNumbers; left > 0; left-- {
		var token []byte
		consumer, token, _ = bytes.CutLast(consumer, []byte{'.'})
		if left == 2 {
			seq = token
		}
	}
	return consumer, seq
}

// notePassed adds a message to the next report for its consumer. ackSubject is borrowed.
func (d *Dispatcher) notePassed(acc *Account, ackSubject []byte) {
	consumer, seq := splitAck(ackSubject)
	open := d.reports.passed
	for i := len(open) - 1; i >= max(len(open)-passedSearch, 0); i-- {
		r := &open[i]
		if r.acc == acc && len(r.payload) < passedBytes && bytes.HasPrefix(r.ackSubject, ackSubject[:min(len(consumer)+1, len(ackSubject))]) {
			r.payload = append(append(r.payload, ' '), seq...)
			return
		}
	}
	if len(open) == 0 {
		d.Loop.Later(d.sendPassed)
	}
	d.reports.passed = append(open, passedReport{acc, bytes.Clone(ackSubject), append([]byte(tracking.Passed+" "), seq...)})
}

func (d *Dispatcher) sendPassed() {
	all := d.reports.passed
	d.reports.passed = nil
	for _, r := range all {
		d.report(r.acc, r.ackSubject, r.payload)
		d.flushTally(r.acc)
	}
}

// noteSlowReader watches the subject of a consumer's message until its backlog ends.
func (d *Dispatcher) noteSlowReader(acc *Account, m *Message) {
	all := &d.reports
	consumer, _ := splitAck(m.Reply)
	if all.slowByKey[slowKey{acc, string(consumer), string(m.Subject)}] != nil || len(all.slow) == slowReaderMax {
		return
	}
	if len(all.slow) == 0 {
		all.slowByKey = map[slowKey]*slowReader{}
		d.pollSlowReadersLater()
	}
	r := &slowReader{slowKey: slowKey{acc, string(consumer), string(m.Subject)}, ackSubject: bytes.Clone(m.Reply)}
	all.slow = append(all.slow, r)
	all.slowByKey[r.slowKey] = r
	if Backlogged(acc, r.subject) { // else the output of this turn does not count yet
		d.reportSlow(r)
	}
}

func (d *Dispatcher) reportSlow(r *slowReader) {
	r.reportedAt = max(d.Loop.Now(), 1)
	d.report(r.acc, r.ackSubject, []byte(string(tracking.Slow)+" "+r.subject))
}

// pollSlowReadersLater arms the next poll. Many readers are polled less often.
func (d *Dispatcher) pollSlowReadersLater() {
	pause := slowPoll + time.Duration(len(d.reports.slow))*20*time.Microsecond
	d.Loop.AfterFunc(&d.reports.timer, pause, func() { d.Loop.Later(d.pollSlowReaders) })
}

// readyAtOnce is the number of consumers that one poll lets continue. They may share a connection, which all of them together would flood.
const readyAtOnce = 8

// pollSlowReaders repeats or withdraws the reports about slow readers.
func (d *Dispatcher) pollSlowReaders() {
	all := &d.reports
	ready := 0
	all.slow = slices.DeleteFunc(all.slow, func(r *slowReader) bool {
		defer d.flushTally(r.acc)
		if ready == readyAtOnce || Backlogged(r.acc, r.subject) {
			if r.reportedAt == 0 || d.Loop.Now()-r.reportedAt >= int64(slowRepeat) {
				d.reportSlow(r)
			}
			return false
		}
		if r.reportedAt != 0 {
			ready++
			d.report(r.acc, r.ackSubject, []byte(string(tracking.Ready)+" "+r.subject))
		}
		delete(all.slowByKey, r.slowKey)
		return true
	})
	if len(all.slow) > 0 {
		d.pollSlowReadersLater()
		return
	}
	all.slow = nil
	all.slowByKey = nil
}
