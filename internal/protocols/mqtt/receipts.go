package mqtt

import (
	"errors"
	"slices"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/receipt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// receipts delays the answers of a runner's jobs until their shares are settled. The runner's loop owns it.
//
//	outcome             in the publisher's account                       in another account
//	Refused             the job fails, see reject                        a loss
//	Failed              the job fails, and the client sends it again     a loss, and the receiver lags
//	none within Timeout likewise, unless earlier messages get outcomes   the receiver lags
//
// Nobody waits for a lagging receiver until it has settled a share in time. A job without an answer, such as a will, never fails.
type receipts struct {
	runner    *runner
	waiting   []*pendingReceipt // oldest first; some may have finished
	receivers map[receiverName]*receiverState
	resumed   []*Conn // their first parked event may have become ready
	reviewAt  int64   // 0: never
}

// pendingReceipt is a message with shares. The publisher's loop sets the first four fields, and the runner's loop the others.
type pendingReceipt struct {
	runner *runner
	job    *broker.Job // nil after the end
	issued int64       // loop time
	shares []*pendingShare

	conn *Conn // may have parked events; nil: none
	open int   // shares that the job waits for
	err  error
}

// pendingShare is the share of one receiver. The runner's loop owns the last two fields.
type pendingShare struct {
	of       *pendingReceipt
	name     receiverName
	sessions *runner // the receiver, unless that is a stream

	awaited, settled bool
}

// receiverName names a stream or, without one, the sessions of an account.
type receiverName struct{ account, stream string }

// receiverState describes a receiver that has recently taken shares.
type receiverState struct {
	heardAt        int64 // of its last outcome or timeout
	lastIssued     int64 // of the message with that outcome
	lagging        bool
	losses         lossReport
	rejectionLogAt int64 // earliest time of the next line of reject
}

// settlement is a call of receipt.Share.
type settlement struct {
	share   *pendingShare
	outcome receipt.Outcome
	reason  string
}

const (
	// reviewInterval is the precision of timeouts.
	reviewInterval = 250 * time.Millisecond
	// laggingLife is the time for which a lagging receiver is remembered without an outcome.
	laggingLife = 10 * time.Minute
)

var errUnconfirmed = errors.New("a stream has not confirmed the message")

// settle implements receipt.Share.
func (s *pendingShare) settle(outcome receipt.Outcome, reason string) {
	r := s.of.runner
	r.mu.Lock()
	r.settlements = append(r.settlements, settlement{s, outcome, reason})
	r.unlockAndRing()
}

// binding reports whether the receiver can fail the job.
func (s *pendingShare) binding() bool {
	return s.name.account == s.of.runner.account.Name && s.of.job != nil && s.of.job.Answer != 0
}

// await begins to wait for the open shares of p, and reports whether there are any. If so, Broker.Settle follows later.
func (rs *receipts) await(p *pendingReceipt) bool {
	for _, s := range p.shares {
		s.awaited = !s.settled && (s.binding() || !rs.stateOf(s).lagging)
		if s.awaited {
			p.open++
		}
	}
	if p.open == 0 {
		p.job = nil
		return false
	}
	rs.runner.work.Add(1)
	rs.waiting = append(rs.waiting, p)
	return true
}

func (rs *receipts) stateOf(s *pendingShare) *receiverState {
	state := rs.receivers[s.name]
	if state == nil {
		state = new(receiverState)
		rs.receivers[s.name] = state
	}
	return state
}

// take handles an outcome. It may precede await.
func (rs *receipts) take(e settlement, now int64) {
	s := e.share
	if s.settled {
		return
	}
	s.settled = true
	settings := rs.runner.settings.Load()
	state := rs.stateOf(s)
	state.heardAt = now
	state.lastIssued = s.of.issued
	rs.setLagging(s, state, e.outcome == receipt.Failed || now-s.of.issued >= int64(settings.Timeout))
	switch {
	case e.outcome == receipt.Stored:
	case e.outcome == receipt.Failed && s.binding():
		s.of.err = errUnconfirmed
	case s.of.err != nil: // the client gets no acknowledgement
	case settings.ReportRefusals && s.binding() && (s.of.job.Conn.TakesReasonCodes() || !slices.Contains(lastingReasons, e.reason)):
		rs.reject(s, state, e.reason, now)
	default:
		rs.runner.countLoss(s.name, &state.losses, e.reason, now)
	}
	rs.release(s)
}

// lastingReasons are the refusals that the same message gets at each attempt. Version 3.1.1 has no negative answer, so its client would
// send such a message forever, and no other one. The reason is all that a stream's leader reports.
//
// An MQTT client sets no header that instructs a stream, so the other refusals are a lack of room and failures of the store. Those
// have no fixed text, and an acknowledgement would lose a message that a later attempt stores.
var lastingReasons = []string{
	api.ErrStreamMessageExceedsMaximum.Err().Description, api.ErrStreamHeaderExceedsMaximum.Err().Description,
	api.ErrStreamSealed.Err().Description, api.ErrMessageIncrMissing.Err().Description,
	store.ErrMaxMsgsPerSubject.Error(), store.ErrTooLarge.Error(), "message too large", receipt.DeniedByRoute,
}

// countUnstored reports an acknowledged message that the account's sessions or retained messages lack.
func (rs *receipts) countUnstored(reason string, now int64) {
	name := receiverName{account: rs.runner.account.Name}
	state := rs.stateOf(&pendingShare{name: name})
	state.heardAt = now
	rs.runner.countLoss(name, &state.losses, reason, now)
}

// reject fails the job of a share. The client gets a reason code, or else the broker closes its connection.
func (rs *receipts) reject(s *pendingShare, state *receiverState, reason string, now int64) {
	j := s.of.job
	s.of.err = &broker.Rejection{Stream: s.name.stream, Reason: reason}
	if j.Answer == mqtt.PubRec && j.Conn.TakesReasonCodes() {
		(*Conn)(j.Conn.Peer.(*peer)).noteRejected(j.ID)
	}
	if now >= state.rejectionLogAt {
		state.rejectionLogAt = now + int64(lossInterval)
		rs.runner.service.Log.Warnf("MQTT in account %q: a publish of client %.100q fails, because %v",
			s.name.account, j.Conn.ClientID, s.of.err)
	}
}

func (rs *receipts) setLagging(s *pendingShare, state *receiverState, lagging bool) {
	if lagging && !state.lagging {
		rs.runner.logLagging(s.name, &state.losses, state.heardAt)
	}
	state.lagging = lagging
	if s.sessions != nil {
		s.sessions.lagging.Store(lagging)
	}
}

// release ends the wait for a share.
func (rs *receipts) release(s *pendingShare) {
	if !s.awaited {
		return
	}
	s.awaited = false
	p := s.of
	p.open--
	if p.open > 0 {
		return
	}
	rs.runner.broker.Settle(p.job, p.err)
	rs.runner.work.Add(-1)
	if p.conn != nil {
		rs.resumed = append(rs.resumed, p.conn)
	}
	p.job = nil
	p.conn = nil
}

// review handles timeouts and delayed reports, if they are due.
func (rs *receipts) review(now int64) {
	for len(rs.waiting) > 0 && rs.waiting[0].open == 0 {
		rs.waiting[0] = nil
		rs.waiting = rs.waiting[1:]
	}
	if rs.reviewAt == 0 || now < rs.reviewAt {
		return
	}
	rs.reviewAt = 0
	timeout := int64(rs.runner.settings.Load().Timeout)
	for _, p := range rs.waiting {
		for _, s := range p.shares {
			if s.awaited {
				rs.expire(s, now, timeout)
			}
		}
	}
	rs.waiting = slices.DeleteFunc(rs.waiting, func(p *pendingReceipt) bool { return p.open == 0 })
	for name, state := range rs.receivers {
		rs.runner.reportLosses(name, &state.losses, now)
		life := max(timeout, int64(lossInterval))
		if state.lagging {
			life = int64(laggingLife)
		}
		if now-state.heardAt > life && now >= state.losses.lagLogAt {
			delete(rs.receivers, name)
		}
	}
}

// expire ends the wait for a share whose time is over.
func (rs *receipts) expire(s *pendingShare, now, timeout int64) {
	state := rs.stateOf(s)
	progresses := state.lastIssued <= s.of.issued && now-state.heardAt < timeout
	switch {
	case !s.binding() && state.lagging:
	case now-s.of.issued < timeout, s.binding() && progresses:
		return
	case s.binding():
		s.of.err = errUnconfirmed
		rs.runner.logLagging(s.name, &state.losses, now)
	default:
		state.heardAt = now
		rs.setLagging(s, state, true)
	}
	rs.release(s)
}

// nextReview returns the earlier of next and the time of the next review. 0 is never.
func (rs *receipts) nextReview(now, next int64) int64 {
	if rs.reviewAt == 0 && len(rs.waiting)+len(rs.receivers) > 0 {
		rs.reviewAt = now + int64(reviewInterval)
	}
	if next == 0 || (rs.reviewAt != 0 && rs.reviewAt < next) {
		return rs.reviewAt
	}
	return next
}

// admit takes an event from the inbox, and reports whether the broker gets it now.
//
// Once a session has the packet id of a QoS 2 message, the client's second attempt reaches no receiver. So the broker gets such a
// message only after its shares are settled. It is parked until then, and so are the later events of its connection that depend on it.
func (rs *receipts) admit(e *event) bool {
	b := rs.runner.broker
	if p := e.receipt; p != nil {
		b.Await(e.job)
		if !rs.await(p) {
			b.Settle(e.job, p.err)
		}
	}
	if !e.ordered || (len(e.conn.parked) == 0 && e.ready()) {
		return true
	}
	if e.job != nil {
		b.Reserve(e.job)
	}
	if !e.ready() {
		e.receipt.conn = e.conn
	}
	e.conn.parked = append(e.conn.parked, *e)
	rs.runner.work.Add(1)
	return false
}

func (e *event) ready() bool { return e.receipt == nil || e.receipt.open == 0 || e.job.Key == "" }

// unpark removes the next parked event that is ready.
func (rs *receipts) unpark() (e event, ok bool) {
	for len(rs.resumed) > 0 {
		c := rs.resumed[0]
		if len(c.parked) > 0 && c.parked[0].ready() {
			e = c.parked[0]
			c.parked[0] = event{}
			c.parked = c.parked[1:]
			return e, true
		}
		if len(c.parked) == 0 {
			c.parked = nil
		}
		rs.resumed[0] = nil
		rs.resumed = rs.resumed[1:]
	}
	return e, false
}
