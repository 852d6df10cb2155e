package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
)

// returnTimeout is the time after a start in which a server that has left a cluster looks for the one that it gives way to.
const returnTimeout = 10 * time.Second

// SetStanding sets the standing of the server. The result is true if all peers need Statement again.
func (b *Bootstrapper) SetStanding(s peers.Standing) (changed bool) {
	changed = b.standing != s
	b.standing = s
	return changed
}

// Leave takes the directory out of its cluster. It gets a new server id, so no later start can use its replicas.
func (id *Identity) Leave(random func() uint64) {
	if id.Cluster != 0 {
		id.Renew(random)
		id.Former = nil
		id.Cluster, id.Left, id.Outside = 0, id.Cluster, true
	}
}

// returning reports whether the server has just left a cluster.
func (b *Bootstrapper) returning() bool { return b.id.Outside && b.now-b.startedAt < returnTimeout }

// invites reports whether a server without a cluster joins the cluster in a statement.
func (b *Bootstrapper) invites(s Statement) bool {
	shunned := b.returning() && s.Cluster == b.id.Left && s.Standing != peers.StandingStreams
	return s.Cluster != 0 && s.Standing != peers.StandingBlank && !shunned
}

// Attendance describes the servers that are connected, whatever their cluster.
type Attendance struct {
	// Complete means that all expected servers are connected, and no fewer than have bootstrapped the cluster.
	Complete bool
	// Blank means that no connected peer has any state.
	Blank bool
	// Timeout is the time in which further servers may still appear.
	Timeout time.Duration
	// Text has the numbers, for the log.
	Text string
}

// Attendance counts the servers. The result is true if all peers need Statement again.
func (b *Bootstrapper) Attendance() (_ Attendance, changed bool) {
	before := b.Statement()
	others := slices.Sorted(maps.Keys(b.heard))
	c := b.expect()
	all, sure := b.survey(others)
	a := Attendance{Timeout: stragglerTimeout, Text: all.attendance()}
	if !sure {
		a.Timeout = gatewayTimeout
	}
	a.Complete = c.Routed > 0 && len(all) > 0 && all.complete()
	if n := len(all.servers()); a.Complete && n < len(b.id.InitialVoters) {
		a.Complete = false
		a.Text = fmt.Sprintf("%d servers are connected, and %d have founded the cluster", n, len(b.id.InitialVoters))
	}
	a.Blank = !slices.ContainsFunc(others, func(peer peers.ServerID) bool {
		s := b.heard[peer]
		return s.Cluster != 0 && s.Standing != peers.StandingBlank
	})
	return a, before.Expected != b.expected || before.Leaf != b.leaf
}

// Waiting says what a server without a cluster waits for, or returns "".
func (b *Bootstrapper) Waiting() string { return b.waiting }
