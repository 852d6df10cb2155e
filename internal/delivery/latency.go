package delivery

import (
	"encoding/json"
	"time"

	"github.com/nats-io/nuid"

	"peregrine/account"
	"peregrine/internal/delivery/internal/latency"
)

// serviceLatency is the latency event of one request.
type serviceLatency = latency.Event[ClientInfo]

// sampling says whether a request is measured. The zero value means no. header is
// immutable.
type sampling struct {
	on      bool
	header  map[string][]string // the header lines that asked for the measurement
	asker   *Origin             // nil: the server itself asks
	asks    *ClientInfo         // the asker at the time of the request
	started time.Time
}

// begin records the asker and the time.
func (s *sampling) begin(asker *Origin, share bool) {
	s.started = time.Now()
	if asker != nil {
		s.asker, s.asks = asker, asker.Info(share)
	}
}

// requestor describes the asker with its current round trip time. Any goroutine.
func (s *sampling) requestor() *ClientInfo {
	if s.asker == nil {
		return nil
	}
	v := *s.asks
	v.RTT = time.Duration(s.asker.RTT.Load())
	return &v
}

// sampleRequest decides whether to measure m: by chance, or by its headers.
func sampleRequest(d *Dispatcher, l *account.Latency, m *Message) sampling {
	// The reference measures one percent more than configured, too.
	if l.Sampling >= 100 || l.Sampling > 0 && int(d.Random()%100) <= l.Sampling {
		return sampling{on: true}
	}
	header := m.Header()
	if header == nil {
		return sampling{}
	}
	lines := latency.SampledByHeaders(header)
	return sampling{on: lines != nil, header: lines}
}

// reportAnswer publishes the latency of request p, which from answers on the subject request. On from's loop.
func (x *Exchange) reportAnswer(p *pendingReply, from *Origin, request string) {
	now := time.Now()
	took := now.Sub(p.sample.started)
	v := &serviceLatency{Status: 200, Requestor: p.sample.requestor()}
	var asked, answers time.Duration
	if v.Requestor != nil {
		asked = v.Requestor.RTT
	}
	if from != nil {
		v.Responder = from.Info(true)
		answers = v.Responder.RTT
	}
	v.Service, v.Total = max(took-answers, 0), asked+took
	if answers > 0 {
		v.System = time.Since(now)
		v.Total += v.System
	}
	if from != nil && from.Neighbour != nil {
		v.Responder, v.System = nil, 0
		x.reportRemote(p, request, v)
		return
	}
	x.report(p.export, &p.sample, v)
}

// reportLoss publishes that request p gets no answer. Any goroutine.
func (x *Exchange) reportLoss(p *pendingReply, why lostReason) {
	v := &serviceLatency{Requestor: p.sample.requestor()}
	switch why {
	case noDelivery:
		v.Status, v.Description = 503, "Service Unavailable"
	case timedOut:
		v.Status, v.Description = 504, "Service Timeout"
	case interestLost:
		v.Status, v.Description = 408, "Request Timeout"
	}
	x.report(p.export, &p.sample, v)
}

// reportBadRequest publishes that request m has no reply subject.
func (x *Exchange) reportBadRequest(im *account.ServiceImport, m *Message, s sampling) {
	s.begin(m.From, im.Share)
	x.report(im.Export, &s, &serviceLatency{Status: 400, Description: "Bad Request", Requestor: s.requestor()})
}

// report completes and publishes v.
func (x *Exchange) report(export *account.ServiceExport, s *sampling, v *serviceLatency) {
	if export.Latency == nil {
		return
	}
	start := s.started
	if v.Requestor != nil {
		start = start.Add(-v.Requestor.RTT)
	}
	v.Type, v.ID, v.Time = latency.EventType, NewEventID(), time.Now().UTC()
	v.Start, v.Header = start.UTC(), s.header
	text, err := json.Marshal(v)
	if err == nil {
		err = x.hub.Publish(x.Account, &OwnedMessage{Subject: export.Latency.Subject, Payload: text}, nil)
	}
	if err != nil {
		x.hub.log.Debugf("Latency of service %q of account %q not published: %v", export.Subject, x.Account.Name, err)
	}
}

// NewEventID returns a unique id for an event.
func NewEventID() string { return nuid.Next() }
