package meta

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/directory"
)

// consumerCount counts the consumers of the streams of one account that this server leads.
type consumerCount struct {
	tiers   [api.MaxReplicas]int
	streams map[string]countedStream // the parts of tiers, by stream
	changed map[string]bool          // streams that must be counted again
}

type countedStream struct{ tier, consumers int }

func (c *consumerCount) change(stream string) {
	if c.changed == nil {
		c.changed = map[string]bool{}
	}
	c.changed[stream] = true
}

// update counts the changed streams again.
func (c *consumerCount) update(configs *api.StreamSet) {
	if c.streams == nil && c.changed != nil {
		c.streams = map[string]countedStream{}
	}
	for name := range c.changed {
		old := c.streams[name]
		c.tiers[old.tier] -= old.consumers
		delete(c.streams, name)
		if cfg := configs.Stream(name); cfg != nil {
			now := countedStream{directory.TierOf(cfg.Replicas), configs.ConsumerSet(name).Count()}
			c.tiers[now.tier] += now.consumers
			c.streams[name] = now
		}
	}
	c.changed = nil
}

// localUsage returns the part of the account's usage that this member of a cluster has.
func (a *Account) localUsage() directory.Usage {
	a.consumers.update(&a.configs)
	u := a.shared.LocalUsage()
	for i, n := range a.consumers.tiers {
		u.Tiers[i].Consumers = n
	}
	return u
}
