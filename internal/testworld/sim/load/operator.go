package load

import (
	"fmt"
	"time"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// This file has the requests of an operator. Each one is sent once, and may be refused.

// operate runs a session of the operator beside the caller. done, if set, hears whether it has succeeded.
func (l *Load) operate(name string, server int, done func(ok bool), session func(*client) error) {
	c := l.newClient(name, false)
	c.server = server
	l.s.Spawn(name, func() {
		c.run(func() error {
			err := session(c)
			if err == nil {
				l.s.Count(name)
			}
			if done != nil {
				done(err == nil)
			}
			return nil
		})
	})
}

// order is operate for one request.
func (l *Load) order(name string, server int, endpoint string, request any, done func(ok bool)) {
	l.operate(name, server, done, func(c *client) error {
		_, err := c.call(endpoint, request, nil)
		return err
	})
}

// StepDown asks the meta leader, or the leader of a random stream, to give its role away.
func (l *Load) StepDown(r virtual.Random) {
	if r.Percent(25) {
		l.order("step-down of the meta leader", SystemAccount, "META.LEADER.STEPDOWN", nil, nil)
	} else {
		l.order("step-down", AnyServer, "STREAM.LEADER.STEPDOWN."+virtual.Pick(r, l.streams...).path, nil, nil)
	}
}

func (l *Load) drawServer(r virtual.Random) string {
	return fmt.Sprint("n", r.Between(1, l.servers.Count()))
}

// drawReplicas returns a number of replicas with which a stream keeps the promises of its storage.
func (l *Load) drawReplicas(r virtual.Random, s Storage) int {
	if l.plan.Wipes || s.Memory {
		return r.Between(3, l.plan.Servers)
	}
	return r.Between(1, l.plan.Servers)
}

// ChangeStream scales or moves a random stream, or cancels such a change. None of this may lose data.
func (l *Load) ChangeStream(r virtual.Random) {
	a := virtual.Pick(r, l.streams...)
	switch n := r.IntN(10); {
	case a.fixed:
	case n < 5:
		replicas := l.drawReplicas(r, a.storage)
		l.operate("scaling", AnyServer, nil, func(c *client) error {
			var info api.StreamInfoResponse
			_, err := c.call("STREAM.INFO."+a.path, nil, &info)
			if err == nil {
				info.Config.Replicas = replicas
				_, err = c.call("STREAM.UPDATE."+a.path, &info.Config, nil)
			}
			return err
		})
	case n < 8:
		l.order("move", SystemAccount, "ACCOUNT.STREAM.MOVE.A."+a.path, &api.StreamMoveRequest{Server: l.drawServer(r)}, nil)
	case !l.plan.Wipes: // a stream that a removal has left short would stay so, because it avoids this server
		l.order("evacuation of a peer", AnyServer, "STREAM.PEER.EVACUATE."+a.path, &api.PeerRequest{Peer: l.drawServer(r)}, nil)
	}
	if !a.fixed && r.Percent(25) {
		l.s.After(r.Duration(3*time.Millisecond, 500*time.Millisecond), func() {
			l.order("cancelled change", AnyServer, "STREAM.CANCEL_MOVE."+a.path, nil, nil)
		})
	}
}

// MoveStream moves a random stream to a cluster.
func (l *Load) MoveStream(r virtual.Random, cluster string) {
	if a := virtual.Pick(r, l.streams...); !a.fixed {
		l.order("move to a cluster", SystemAccount, "ACCOUNT.STREAM.MOVE.A."+a.path, &api.StreamMoveRequest{Cluster: cluster}, nil)
	}
}

// RemovePeer takes the replica of a random stream off a server. The replica may count as lost at once.
func (l *Load) RemovePeer(r virtual.Random, server string, done func(ok bool)) {
	l.order("removal of a peer", AnyServer, "STREAM.PEER.REMOVE."+virtual.Pick(r, l.streams...).path, &api.PeerRequest{Peer: server}, done)
}

// RemoveServer removes a server from the cluster. Its replicas count as lost at once.
func (l *Load) RemoveServer(server string, done func(ok bool)) {
	l.order("removal of a server", SystemAccount, "SERVER.REMOVE", &api.ServerRequest{Server: server}, done)
}

// EvacuateServer moves all streams off a server.
func (l *Load) EvacuateServer(server string, done func(ok bool)) {
	l.order("evacuation of a server", SystemAccount, "SERVER.EVACUATE", &api.ServerRequest{Server: server}, done)
}

// ReleaseServer ends the cordon that an evacuation has set. It asks again after a failure, at most attempts times.
func (l *Load) ReleaseServer(server string, attempts int) {
	l.order("release of a server", SystemAccount, "SERVER.CORDON", &api.CordonRequest{Server: server}, func(ok bool) {
		if !ok && attempts > 1 {
			l.s.After(time.Second, func() { l.ReleaseServer(server, attempts-1) })
		}
	})
}
