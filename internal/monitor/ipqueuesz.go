package monitor

import (
	"maps"
	"strings"
)

// Queue is an internal queue of the server.
type Queue struct {
	Pending    int `json:"pending"`
	InProgress int `json:"in_progress,omitempty"`
}

// queueSource is a Source that knows the server's internal queues.
type queueSource interface {
	// Queues returns the queues by name.
	Queues() map[string]Queue
}

type ipqueueszRequest struct {
	All    bool   `json:"all"`    // also list empty queues
	Filter string `json:"filter"` // a part of the name
}

func (r *ipqueueszRequest) read(p *params) {
	r.All = p.boolean("all")
	r.Filter = p.values.Get("queues")
}

func (r *ipqueueszRequest) answer(m *Monitor) (any, error) {
	queues := map[string]Queue{}
	if source, ok := m.source.(queueSource); ok {
		queues = source.Queues()
	}
	maps.DeleteFunc(queues, func(name string, q Queue) bool {
		return (!r.All && q == Queue{}) || !strings.Contains(name, r.Filter)
	})
	return queues, nil
}
