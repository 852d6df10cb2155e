package load

import (
	"fmt"
	"slices"

	"peregrine/internal/sim/virtual"
	"peregrine/jetstream/api"
)

// compareReplicas reads each stream through each server. A server with a current replica answers
// direct gets itself. So the answers must come from as many servers as there are replicas, and must be equal.
func (l *Load) compareReplicas() {
	for _, a := range l.streams {
		l.direct(a.path+" comparison", func(c *client) error {
			if _, err := c.streamState(a.path); is(err, api.ErrStreamNotFound) || a.mirrored {
				return nil
			}
			return c.eventually(virtual.Diverged, func() (string, error) { return l.difference(a), nil })
		})
	}
}

// difference describes how the replicas of a stream differ, or returns "".
func (l *Load) difference(a *asset) string {
	var first []stored
	answering := map[int]bool{}
	for server := range l.servers.Count() {
		var all []stored
		c := l.newClient(a.path+" reader", false)
		c.server = server
		c.run(func() (err error) {
			all, err = c.readAll(a.path)
			return err
		})
		if answering[c.last.From] = true; server == 0 {
			first = all
		}
		if !slices.EqualFunc(first, all, func(a, b stored) bool { return a.seq == b.seq && a.number == b.number && a.subject == b.subject }) {
			return fmt.Sprintf("%s has %d messages through the first server, and %d partly different ones on n%d", a.path, len(first), len(all), c.last.From+1)
		}
	}
	if len(answering) < a.storage.Replicas {
		return fmt.Sprintf("only %d of %d replicas of %s answer", len(answering), a.storage.Replicas, a.path)
	}
	l.s.Counts["compared replica"] += len(answering)
	return ""
}

// StepDown asks the meta leader, or the leader of a random stream, to give its role away. It does
// not wait for the answer.
func (l *Load) StepDown(r virtual.Random) {
	c, name, endpoint := l.newClient("step-down", false), "step-down", "STREAM.LEADER.STEPDOWN."+virtual.Pick(r, l.streams...).path
	if r.Percent(25) {
		c.server, name, endpoint = SystemAccount, "step-down of the meta leader", "META.LEADER.STEPDOWN"
	}
	l.s.Spawn(name, func() {
		c.run(func() error {
			if _, err := c.call(endpoint, nil, nil); err == nil {
				l.s.Count(name)
			}
			return nil
		})
	})
}
