package latency

import (
	"sync"
	"time"
)

// halfTime is how long one half of a measurement waits for the other one.
const halfTime = 2 * time.Second

// Near is the half of a measurement that the requestor's server has made.
type Near[Client any] interface {
	// Report publishes the measurement. far is the half of the responder's server, or nil if that has
	// not come in time. Any goroutine may call it.
	Report(far *Event[Client])
}

// Halves joins the two halves of measurements, which may come in either order. Any goroutine may use
// it. The zero value is empty.
type Halves[Client any] struct {
	mu  sync.Mutex               // guards all
	all map[string]*pair[Client] // by the reply subject of the request
}

type pair[Client any] struct {
	near  Near[Client]   // nil: the answer has not come yet
	far   *Event[Client] // nil: the responder's server has not reported yet
	timer *time.Timer
}

// AddNear adds this server's half for the request with the reply subject.
func (h *Halves[Client]) AddNear(request string, near Near[Client]) {
	h.add(request, func(p *pair[Client]) { p.near = near })
}

// AddFar adds the half of the responder's server.
func (h *Halves[Client]) AddFar(request string, far *Event[Client]) {
	h.add(request, func(p *pair[Client]) { p.far = far })
}

func (h *Halves[Client]) add(request string, set func(*pair[Client])) {
	if p := h.join(request, set); p != nil {
		p.near.Report(p.far)
	}
}

// join adds one half. It returns the pair when both halves are there.
func (h *Halves[Client]) join(request string, set func(*pair[Client])) *pair[Client] {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.all[request]
	if p == nil {
		if h.all == nil {
			h.all = make(map[string]*pair[Client])
		}
		p = &pair[Client]{timer: time.AfterFunc(halfTime, func() { h.expire(request) })}
		h.all[request] = p
	}
	set(p)
	if p.near == nil || p.far == nil {
		return nil
	}
	p.timer.Stop()
	delete(h.all, request)
	return p
}

// expire ends the wait for the second half. A far half alone is dropped.
func (h *Halves[Client]) expire(request string) {
	h.mu.Lock()
	p := h.all[request]
	delete(h.all, request)
	h.mu.Unlock()
	if p != nil && p.near != nil {
		p.near.Report(nil)
	}
}
