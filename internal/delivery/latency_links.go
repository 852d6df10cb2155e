package delivery

import (
	"bytes"
	"encoding/json"
	"time"

	"peregrine/account"
	"peregrine/internal/delivery/internal/latency"
)

// A measured request may be answered on another server. That server knows the responder and its response time. It reports
// them to the first server, which merges both halves:
//
//	asker's server ── request, reply "_R_.….<node>.T" ─▶ responder's server
//	asker's server ◀─ answer ─────────────────────────── responder's server
//	asker's server ◀─ $SYS.LATENCY.M2.<node> ─────────── responder's server

// LatencySubject is the subject on which other servers report their half of a measurement, without the name of the requesting server.
const LatencySubject = "$SYS.LATENCY.M2."

// measuredTime is how long an answer to another server is measured.
const measuredTime = 2 * time.Minute

// remoteLatency is the report of the responder's server.
type remoteLatency struct {
	Account string          `json:"account"`
	Request string          `json:"req_id"` // the reply subject
	Latency *serviceLatency `json:"m2"`
}

// nodeOfMeasured returns the name of the server that measures the request with this reply subject; nil if none does.
func nodeOfMeasured(reply []byte) []byte {
	rest, ok := bytes.CutSuffix(reply, []byte(trackedMark))
	if !ok || !bytes.HasPrefix(reply, serviceReply) {
		return nil
	}
	return rest[bytes.LastIndexByte(rest, '.')+1:]
}

// tellLatency tells the asker's server how long its request took here. from has answered on subject.
func (d *Dispatcher) tellLatency(acc *Account, from *Origin, subject []byte, since int64) {
	sys := d.hub.find(d.hub.options().SystemAccount)
	if sys == nil || from == nil {
		return
	}
	took := time.Duration(d.Loop.Now() - since)
	v := &serviceLatency{Type: latency.EventType, Status: 200, Responder: from.Info(true), Start: time.Now().Add(-took).UTC()}
	v.Service = max(took-v.Responder.RTT, 0)
	text, err := json.Marshal(&remoteLatency{acc.Name, string(subject), v})
	if err == nil {
		err = d.hub.Publish(sys, &OwnedMessage{Subject: LatencySubject + string(nodeOfMeasured(subject)), Payload: text}, nil)
	}
	if err != nil {
		d.hub.log.Debugf("Latency of a request in account %q not told: %v", acc.Name, err)
	}
}

// nearHalf is what the requestor's server knows about a measurement.
type nearHalf struct {
	x      *Exchange
	export *account.ServiceExport
	sample sampling
	event  *serviceLatency
}

// Report implements latency.Near. Without the other half, at least the total is known.
func (n *nearHalf) Report(far *serviceLatency) {
	if far != nil {
		rtt := time.Duration(0)
		if far.Responder != nil {
			rtt = far.Responder.RTT
		}
		n.event.Merge(far, rtt)
	}
	n.x.report(n.export, &n.sample, n.event)
}

// reportRemote publishes the latency of a request that another server has answered, when that server has reported its half.
func (x *Exchange) reportRemote(p *pendingReply, request string, v *serviceLatency) {
	x.halves.AddNear(request, &nearHalf{x, p.export, p.sample, v})
}

// HearLatency handles a report that another server has sent on LatencySubject.
func (h *Hub) HearLatency(text []byte) {
	var r remoteLatency
	if json.Unmarshal(text, &r) != nil || r.Latency == nil {
		return
	}
	if acc := h.find(r.Account); acc != nil && len(r.Request) <= roomMax {
		if _, _, reply, ok := CutReturn([]byte(r.Request)); ok {
			r.Request = string(reply)
		}
		ExchangeOf(acc).halves.AddFar(r.Request, r.Latency)
	}
}

// Node returns the name of this server in LatencySubject.
func (h *Hub) Node() string { return h.node }
