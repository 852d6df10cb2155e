package monitor

import (
	"context"
	"time"

	"peregrine/internal/monitor/internal/findings"
)

// statuszRequest asks for the status of the cluster, or whether a member can stop. nats-server has no such page.
type statuszRequest struct {
	canStop    string
	hasCanStop bool
}

func (r *statuszRequest) read(p *params) {
	r.canStop = p.values.Get("can-stop")
	r.hasCanStop = p.values.Has("can-stop")
}

func (r *statuszRequest) answer(m *Monitor) (any, error) {
	if r.hasCanStop {
		return m.board.CanStop(context.Background(), r.canStop)
	}
	// A script asks right after a change, such as a reload, so it must not get the answer to an earlier request.
	return m.board.Check(context.Background(), 0).Status, nil
}

// AnswerPeer answers a question of the monitor of another server in the cluster. It takes at most a few seconds.
func (m *Monitor) AnswerPeer(question []byte) []byte { return m.board.Answer(string(question)) }

// Watch follows the counters from which findings come, until stop is closed.
func (m *Monitor) Watch(stop <-chan struct{}) {
	tick := time.NewTicker(findings.ObserveInterval)
	defer tick.Stop()
	for {
		m.board.Observe()
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}
