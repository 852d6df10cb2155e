package meta

import (
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

// A leader that loses its quorum says so once, and a leader that dies says nothing. So the remaining replicas report a
// stream for as long as it has no leader. Among replicas that reach each other, only the first one does.

// quorumCheck is the time between two checks. A stream is reported at its third check without a leader, and then at
// every second one. So its advisories are at least 10 s apart, as in nats-server.
const quorumCheck = 5 * time.Second

// quorumLogChecks is the number of checks between two lines of the log about one stream. The first line comes at the second check.
const quorumLogChecks = 12

// quorumEvent is the advisory about a stream without a quorum.
type quorumEvent struct {
	api.Event
	Account  string          `json:"account,omitempty"`
	Stream   string          `json:"stream"`
	Replicas []*api.PeerInfo `json:"replicas"`
	Domain   string          `json:"domain,omitempty"`
}

// watchQuorums schedules the next check. missed counts the checks that streams have failed in a row.
func (c clustered) watchQuorums(missed map[assignment.ID]int) {
	c.env.After(quorumCheck, func() { c.Do(func() { c.watchQuorums(c.checkQuorums(missed)) }) })
}

func (c clustered) checkQuorums(before map[assignment.ID]int) map[assignment.ID]int {
	view := c.node.View()
	missed := map[assignment.ID]int{}
	if !view.Meta().Current { // the server has just started
		return missed
	}
	var stalled []*assignment.Stream
	for _, s := range view.All() {
		if s.Group == 0 || s.Restoring || s.Unsupported != "" || view.Leader(s.ID) != 0 || !c.Enabled(s.Account) {
			continue
		}
		n := before[s.ID] + 1
		servers := s.Servers()
		missed[s.ID] = n
		if n%quorumLogChecks == 2 {
			stalled = append(stalled, s)
		}
		if first := slices.IndexFunc(servers, view.Up); n >= 3 && n%2 == 1 && first >= 0 && servers[first] == view.Self() {
			c.adviseQuorumLost(s)
		}
	}
	c.logStalled(stalled)
	return missed
}

// logStalled says what the first few streams wait for.
func (c clustered) logStalled(streams []*assignment.Stream) {
	const named = 3
	for _, s := range streams[:min(len(streams), named)] {
		c.env.Log.Warnf("JetStream stream '%s > %s' has no quorum: %s (see docs/operations.md#a-stream-has-no-quorum)", s.Account, s.Name(),
			c.node.View().Awaited(s))
	}
	if len(streams) > named {
		c.env.Log.Warnf("JetStream has %d more streams without a quorum", len(streams)-named)
	}
}

// adviseQuorumLost sends one advisory to the account, and one to the system account.
func (c clustered) adviseQuorumLost(s *assignment.Stream) {
	account := c.accounts[s.Account].shared
	if Unsupported(account, s.Name()) != nil {
		return
	}
	advise := func(namespace port.Namespace, name string) {
		c.env.Advise(namespace, "$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST."+s.Name(), func() any {
			return &quorumEvent{
				Event: c.env.Event("io.nats.jetstream.advisory.v1.stream_quorum_lost"), Account: name, Stream: s.Name(),
				Replicas: c.node.View().Peers(s.Servers()), Domain: c.env.Domain,
			}
		})
	}
	advise(account.Namespace, "")
	if system := account.System(); system != nil && system != account.Namespace {
		advise(system, s.Account)
	}
}
