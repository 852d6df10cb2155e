package delivery

import (
	"bytes"
	"slices"
	"sync/atomic"

	"peregrine/account"
	"peregrine/sublist"
)

// serviceImport receives the messages that the importing account publishes on the
// subject of an imported service. It passes them to the exporting account as requests.
// It is a subscription in the importing account.
//
//	importer                      exporter
//	PUB sum inbox ─▶ serviceImport ─▶ "add", reply _R_.…, to its subscribers
//	inbox ◀─ replyTable of the exporter ◀─ PUB _R_.…
type serviceImport struct {
	sub    Subscription
	from   *Exchange
	target atomic.Pointer[serviceTarget] // replaced when the import changes
}

// serviceTarget is the destination of a service import. It is immutable.
type serviceTarget struct {
	im *account.ServiceImport
	to *Exchange
}

// importsFollowed bounds the chain of imports that Served follows.
const importsFollowed = 8

// Served reports whether a request on subject may have a receiver. Unlike Interested, it counts an imported service only if that has
// a receiver in its own account, and it does not count a silent server, which gets no request to JetStream. Any goroutine.
func Served(acc *Account, subject []byte) bool { return served(acc, subject, importsFollowed) }

func served(acc *Account, subject []byte, imports int) bool {
	var r Receivers
	acc.Interest.Match(subject, &r)
	for _, g := range r.Groups {
		r.Plain = append(r.Plain, g.Members...)
	}
	return slices.ContainsFunc(r.Plain, func(sub *Subscription) bool {
		if link := linkOf(sub); link != nil {
			return !link.Silent()
		}
		s, imported := sub.Via.(*serviceImport)
		if !imported || imports == 0 {
			return true
		}
		t := s.target.Load()
		next := t.im.AppendSubject(nil, subject)
		if ms := t.to.Account.Mappings.Load(); ms != nil && slices.ContainsFunc(ms.Sources(), func(source string) bool {
			return sublist.SubsetMatch(next, source)
		}) {
			return true // a mapping may choose among several subjects
		}
		return served(t.to.Account, next, imports-1)
	})
}

// Receive implements Receiver. It returns false if the request had no receiver.
func (s *serviceImport) Receive(d *Dispatcher, m *Message, _ *Subscription) bool {
	t := s.target.Load()
	h := s.enter(d, m, t)
	if h == nil {
		return false
	}
	export := t.im.Export
	var sample sampling
	if export.Latency != nil {
		sample = sampleRequest(d, export.Latency, m)
	}
	var waits replyKey
	switch {
	case len(m.Reply) == 0:
		if sample.on {
			t.to.reportBadRequest(t.im, m, sample)
		}
	case !bytes.HasPrefix(m.Reply, ackReply):
		// An acknowledgement keeps its reply subject, because a consumer knows no
		// other.
		waits = t.to.replies.expect(d, h, &awaited{
			asker: s.from, reply: m.Reply, export: export, share: t.im.Share, sample: sample, from: m.From,
			pull: t.to.counts() && isPull(m, h.subject),
		})
	}
	if m.Trace != nil {
		h.markTraced(m, export.AllowTrace)
	}
	reached := d.cross(h, s.from, t.to)
	switch {
	case !reached && h.msg.choice == notChosen:
		waits.giveUp(complete) // another server of the cluster has the request, and measures its latency
	case !reached:
		waits.giveUp(noDelivery)
	case m.Trace != nil && m.Trace.record.Only:
		waits.giveUp(complete) // a trace-only message: no service has received the request
	}
	d.leave(h)
	return reached
}

// enter returns m as the account of t sees it, but without the new reply subject. It
// returns nil if the message may not enter the account.
func (s *serviceImport) enter(d *Dispatcher, m *Message, t *serviceTarget) *hop {
	if m.hop == nil && m.From != nil && m.From.Relays {
		return nil
	}
	if d.passed(t.im.Export) || m.hop != nil && !m.hop.mayAsk(t, m.Subject) {
		return nil
	}
	h := d.enter(m, t.im.Export)
	if h == nil {
		return nil
	}
	h.subject = t.im.AppendSubject(h.subject[:0], m.Subject)
	if m.answer && commandsJetStream(m.Subject, h.subject) {
		d.leave(h)
		return nil
	}
	h.frame.Subject, h.frame.Tail = h.subject, nil
	h.msg.choice = m.choice
	if m.hop == nil && !m.mapped && !m.returned { // a link's message is then in Relay, which has set d.named
		h.msg.choice = choiceOf(m.From, m.Subject, d.named)
	}
	if m.groupsOnly && h.msg.choice != chosen { // the import has plain interest, which has had the message
		d.leave(h)
		return nil
	}
	h.msg.groupsOnly = m.groupsOnly
	h.info, h.into = nextInfo(m, s.from, t), t.to.Account
	if m.hop != nil {
		h.traceDest = m.hop.traceDest
	}
	return h
}

// commandsJetStream reports whether an answer on subject would become a request to
// JetStream, because a name that the asker chose leads to one. Acknowledgements keep
// their subject, so they pass.
func commandsJetStream(subject, target []byte) bool {
	before, _ := jetStreamSubject(subject)
	after, _ := jetStreamSubject(target)
	return after && !before
}

// mayAsk reports whether a message that has already passed an account boundary may become
// a request to t. For an answer, the asker has chosen the subject. The answer may therefore
// reach only services that the asker could have called itself. It never reaches services
// that every account imports by itself, because they tell about the client that answers.
func (h *hop) mayAsk(t *serviceTarget, subject []byte) bool {
	if h.asker == nil {
		return true
	}
	rules := h.asker.Permissions.Rules()
	return !t.im.Given && (rules == nil || rules.MayPublish(subject))
}

// Repeats implements RunReceiver. A run has no reply subjects. Messages with headers
// are excluded because each needs a header line of its own that says who asks.
func (s *serviceImport) Repeats(d *Dispatcher, m *Message) bool {
	t := s.target.Load()
	if t.im.Export.Latency != nil || m.HeaderLen > 0 || d.hub.silentLinks.Load() > 0 || t.to.Account.Mappings.Load() != nil {
		return false
	}
	h := s.enter(d, m, t)
	if h == nil {
		return true // no message gets there
	}
	r := d.cache.MatchInto(t.to.Account.Interest, h.msg.Subject, &h.scratch)
	ok := len(r.Groups) == 0 && d.allRepeat(&h.msg, r)
	d.leave(h)
	return ok
}

func (s *serviceImport) ReceiveRun(d *Dispatcher, r *Run) {
	t := s.target.Load()
	h := s.enter(d, &r.first, t)
	if h == nil {
		return
	}
	before := d.tally.own()
	to := d.cache.MatchInto(t.to.Account.Interest, h.msg.Subject, &h.scratch)
	h.msg.among = to
	n := h.runOf(r)
	n.fan = len(to.Plain)
	for _, sub := range to.Plain {
		d.deliverRun(n, sub)
	}
	n.end()
	d.attribute(t.to.Account, before)
	d.leave(h)
}

// cross applies the mappings of the account of to and delivers h's message there.
func (d *Dispatcher) cross(h *hop, from, to *Exchange) bool {
	m := &h.msg
	if ms := to.Account.Mappings.Load(); ms != nil {
		var changed bool
		if h.mapped, changed = ms.Map(h.mapped[:0], m.Subject, d.hub.options().ClusterName, nil); changed {
			if m.answer && commandsJetStream(m.Subject, h.mapped) {
				return false
			}
			m.Subject = h.mapped
		}
	}
	if !h.info.asked {
		h.nameAccount(d, from.Account, to.Account)
	}
	t := m.Trace
	if t != nil && !h.crossTraced(d, to) {
		return false
	}
	if d.receipt != nil {
		d.reportCrossing(h, to.Account)
	}
	before := d.tally.own()
	r := d.cache.MatchInto(to.Account.Interest, m.Subject, &h.scratch)
	if m.shared == nil && len(m.Payload) >= shareMin && len(r.Plain)+len(r.Groups) > 1 {
		m.share()
	}
	if sequencer := d.hub.sequencing.Load(); sequencer != nil {
		m.among = r
		d.sequence(sequencer, to.Account, m)
	}
	reached := d.deliverAll(m, r)
	if m.own {
		m.shared.Release()
	}
	d.attribute(to.Account, before)
	if t != nil {
		t.record.Here = h.traced.before
	}
	return reached
}
