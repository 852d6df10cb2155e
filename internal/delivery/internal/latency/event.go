package latency

import "time"

// EventType is the type of a service's latency event.
const EventType = "io.nats.server.metric.v1.service_latency"

// Event is the latency event of one request. It is published in the account of
// the service. All durations are in nanoseconds. Client describes a connection.
type Event[Client any] struct {
	Type        string              `json:"type"`
	ID          string              `json:"id"`
	Time        time.Time           `json:"timestamp"`
	Status      int                 `json:"status"`
	Description string              `json:"description,omitempty"`
	Requestor   *Client             `json:"requestor,omitempty"`
	Responder   *Client             `json:"responder,omitempty"`
	Header      map[string][]string `json:"header,omitempty"`
	Start       time.Time           `json:"start"`
	Service     time.Duration       `json:"service"` // from the delivery of the request to the answer, without the responder's round trip
	System      time.Duration       `json:"system"`  // time spent in the server
	Total       time.Duration       `json:"total"`   // as the requestor sees it
}

// Merge completes e, which the requestor's server has measured, with the half of the responder's
// server. responderRTT is the round trip time between that server and the responder.
func (e *Event[Client]) Merge(far *Event[Client], responderRTT time.Duration) {
	e.Responder = far.Responder
	e.System = max(e.Service-far.Service-responderRTT, 0)
	e.Service = far.Service
}
