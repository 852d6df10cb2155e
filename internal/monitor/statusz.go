package monitor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/findings"
	"peregrine/internal/seams/survey"
)

// statuszRequest asks for the status of the cluster, or whether members can stop. nats-server has no such page.
type statuszRequest struct {
	canStop    string
	hasCanStop bool
}

func (r *statuszRequest) read(p *params) {
	r.canStop = strings.Join(p.values["can-stop"], ",")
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

// AwaitSafeStop returns when this server can stop without taking a quorum that waiting could save, or when ctx ends.
// The caller must stop the server afterwards.
func (m *Monitor) AwaitSafeStop(ctx context.Context) {
	const logInterval = 10 * time.Second
	var reason string
	var logged time.Time
	safe := m.board.AwaitStop(ctx, func(obstacles []survey.Obstacle) {
		if ctx.Err() != nil && reason != "" {
			return // the check was cut short
		}
		reason = describeObstacles(obstacles)
		if time.Since(logged) >= logInterval {
			logged = time.Now()
			m.log.Noticef("Lame duck mode waits until a stop is safe: %s", reason)
		}
	})
	if !safe {
		m.log.Warnf("The server stops although that is not safe: %s", reason)
	}
}

func describeObstacles(obstacles []survey.Obstacle) string {
	first := obstacles[0]
	text := first.Reason
	if first.Stream != "" {
		text = fmt.Sprintf("stream '%s > %s' %s", first.Account, first.Stream, text)
	}
	if more := len(obstacles) - 1; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}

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
