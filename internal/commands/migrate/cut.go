package migrate

import (
	"errors"
	"maps"
	"slices"
	"time"

	"peregrine/jetstream/api"
)

// A cut is the state of a stream and its consumers from which the target continues. A source without clients never has to come to
// rest: it redelivers, expires, fires schedules and deletes idle consumers. The target does the same by itself, so any consistent state
// after the client check will do. The copy and the plan are consistent if the source looks the same before and after they were made.
type cut struct {
	*stream
	confirmed bool
}

// lossPatience limits the wait for a plan without losses. A plan has false ones while acknowledgements are in flight.
const lossPatience = 3 * time.Second

// settle gives each stream a confirmed cut. Only streams that have changed are read again.
func (m *migration) settle(patience time.Duration) error {
	for _, c := range m.copies {
		c.leaderBeforeClose = leaderOf(c.source.Cluster)
	}
	for end := time.Now().Add(patience); ; {
		if _, err := m.look(); err != nil {
			return err
		}
		if err := m.each((*streamCopy).keepOrUpdate); err != nil {
			return err
		}
		if err := m.endPublishWatch(); err != nil {
			return err
		}
		m.acks.catchUp()
		all := m.sources()
		retryLosses := time.Now().Before(end)
		err := m.eachOf(lightWorkers, func(c *streamCopy) error {
			return c.attempt(func() error { return c.confirmOrPlan(all, retryLosses) })
		})
		if err != nil {
			return err
		}
		changing := slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(name string) bool { return m.copies[name].cut.confirmed })
		if len(changing) == 0 {
			return m.refuse(m.plannedLosses())
		}
		m.Waiting("changes to end in " + m.qualify(some(changing)))
		if err := m.clientCheck.check(); err != nil { // otherwise a client may have written after the cut
			return err
		}
	}
}

// keepOrUpdate keeps the cut if the stream has not changed since. Otherwise it updates the copy.
func (c *streamCopy) keepOrUpdate() error {
	same, err := c.matchesCut()
	if err != nil {
		return err
	}
	if same {
		c.source = c.cut.stream
		return nil
	}
	c.cut = cut{}
	return c.refresh()
}

// matchesCut ignores expired messages, and the advisories about this command's requests.
func (c *streamCopy) matchesCut() (bool, error) {
	was, now := c.cut.stream, c.source
	switch {
	case was == nil || isLeaderless(was.Cluster) || leaderOf(was.Cluster) != leaderOf(now.Cluster):
		return false, nil
	case !was.Created.Equal(now.Created) || !was.Config.Equal(&now.Config):
		return false, nil
	case !c.ownAdvisories:
		return was.State.LastSeq == now.State.LastSeq && (now.expires() || was.State.Msgs == now.State.Msgs), nil
	}
	err := c.from.read(c.name, was.State.LastSeq+1, now.State.LastSeq, func(m *api.StoredMsg) error {
		if isOwnAdvisory(m.Data) {
			return nil
		}
		return errEnough
	})
	if errors.Is(err, errEnough) {
		return false, nil
	}
	return err == nil, err
}

// confirmOrPlan confirms the cut if the consumers have not changed since its plan. Otherwise it makes a new plan.
func (c *streamCopy) confirmOrPlan(all map[string]*stream, retryLosses bool) (err error) {
	if c.served {
		return errors.New("it has appeared on the target")
	}
	if c.cut.confirmed || c.upload == nil {
		return nil
	}
	now := *c.source
	if err := c.from.listConsumers(&now); err != nil {
		return err
	}
	for _, info := range now.consumers {
		if info.NumWaiting > 0 {
			c.stalePulls[info.Name] = true
		}
	}
	unchanged := c.cut.stream != nil && slices.EqualFunc(c.cut.consumers, now.consumers, now.sameProgress)
	if unchanged && retryLosses && !c.acceptsAll(ofStream(c.name, c.planned.losses, c.planned.doubts)) {
		c.cut = cut{}
		return sleep(c.from.alive, pollTime)
	}
	if unchanged {
		c.cut.confirmed = true
		return nil
	}
	c.source = &now
	c.cut.stream = &now
	c.planned, err = c.newPlan(all, false)
	return err
}

// sameProgress compares two states of a consumer. It ignores redeliveries, and pending messages that expire.
func (st *stream) sameProgress(a, b *api.ConsumerInfo) bool {
	sameConsumer := a.Name == b.Name && a.Created.Equal(b.Created) && a.Config.Equal(b.Config)
	sameAcks := a.NumAckPending == b.NumAckPending && a.AckFloor.Stream == b.AckFloor.Stream
	return sameConsumer && !isLeaderless(a.Cluster) && a.Delivered.Stream == b.Delivered.Stream && (sameAcks || st.expires())
}

func leaderOf(cluster *api.ClusterInfo) string {
	if cluster == nil {
		return ""
	}
	return cluster.Leader
}

func isReplicated(cluster *api.ClusterInfo) bool { return cluster != nil && len(cluster.Replicas) > 0 }

// isLeaderless reports whether a follower has answered, whose state may be stale.
func isLeaderless(cluster *api.ClusterInfo) bool {
	return isReplicated(cluster) && cluster.Leader == ""
}
