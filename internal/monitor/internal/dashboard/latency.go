package dashboard

import (
	"time"

	"peregrine/internal/seams/survey"
)

// latency is the answer of api/latency.
type latency struct {
	Interval time.Duration         `json:"interval"`
	History  []survey.LatencyPoint `json:"history"`
	Events   []survey.SlowEvent    `json:"events"`
}

func (h *handler) latency() latency {
	s := h.sampler.Server()
	return latency{s.Latency.Interval, s.Latency.History, s.SlowEvents}
}
