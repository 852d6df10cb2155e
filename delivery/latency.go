package delivery

import (
	"encoding/json"
	"time"

	"github.com/nats-io/nuid"

	"peregrine/account"
)

// latencyType is the type of a service's latency event.
const latencyType = "io.nats.server.metric.v1.service_latency"

// serviceLatency is the latency event of one request. It is published in the account of
// the service. All durations are in nanoseconds.
type serviceLatency struct {
	Type        string              `json:"type"`
	ID          string              `json:"id"`
	Time        time.Time           `json:"timestamp"`
	Status      int                 `json:"status"`
	Description string              `json:"description,omitempty"`
	Requestor   *ClientInfo         `json:"requestor,omitempty"`
	Responder   *ClientInfo         `json:"responder,omitempty"`
	Header      map[string][]string `json:"header,omitempty"`
	Start       time.Time           `json:"start"`
	Service     time.Duration       `json:"service"` // from the delivery of the request to the answer, without the responder's round trip
	System      time.Duration       `json:"system"`  // time spent in the server
	Total       time.Duration       `json:"total"`   // as the requestor sees it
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
	v.Type, v.ID, v.Time = latencyType, NewEventID(), time.Now().UTC()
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
