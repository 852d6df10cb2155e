package founding

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/parts/peers"
)

// returnPatience is the time after a start in which a server that has left a cluster looks for the one that it gives way to.
const returnPatience = 10 * time.Second

// SetStanding sets the standing of the server. The result is true if all peers need Statement again.
func (f *Founder) SetStanding(s peers.Standing) (changed bool) {
	changed, f.standing = f.standing != s, s
	return changed
}

// Leave takes the directory out of its cluster. It gets a new server id, so no later start can use its replicas.
func (id *Identity) Leave(random func() uint64) {
	if id.Cluster != 0 {
		id.Renew(random)
		id.Cluster, id.Left, id.Outside = 0, id.Cluster, true
	}
}

// returning reports whether the server has just left a cluster.
func (f *Founder) returning() bool { return f.id.Outside && f.now-f.startedAt < returnPatience }

// invites reports whether a server without a cluster joins the cluster in a statement.
func (f *Founder) invites(s Statement) bool {
	shunned := f.returning() && s.Cluster == f.id.Left && s.Standing != peers.StandingStreams
	return s.Cluster != 0 && s.Standing != peers.StandingBlank && !shunned
}

// Attendance describes the servers that are connected, whatever their cluster.
type Attendance struct {
	// Complete means that all expected servers are connected, and no fewer than have founded the cluster.
	Complete bool
	// Blank means that no connected peer has any state.
	Blank bool
	// Patience is the time in which further servers may still appear.
	Patience time.Duration
	// Text has the numbers, for the log.
	Text string
}

// Attendance counts the servers. The result is true if all peers need Statement again.
func (f *Founder) Attendance() (_ Attendance, changed bool) {
	before, others := f.Statement(), slices.Sorted(maps.Keys(f.heard))
	c := f.expect()
	all, sure := f.survey(others)
	a := Attendance{Patience: patience, Text: all.attendance()}
	if !sure {
		a.Patience = gatewayPatience
	}
	a.Complete = c.Routed > 0 && len(all) > 0 && all.complete()
	if n := len(all.servers()); a.Complete && n < len(f.id.Founders) {
		a.Complete, a.Text = false, fmt.Sprintf("%d servers are connected, and %d have founded the cluster", n, len(f.id.Founders))
	}
	a.Blank = !slices.ContainsFunc(others, func(peer peers.ServerID) bool {
		s := f.heard[peer]
		return s.Cluster != 0 && s.Standing != peers.StandingBlank
	})
	return a, before.Expected != f.expected || before.Leaf != f.leaf
}

// Waiting says what a server without a cluster waits for, or returns "".
func (f *Founder) Waiting() string { return f.waiting }
