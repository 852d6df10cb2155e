package replicated

import "testing"

// A cluster, and clusters with gateways, get a domain by restarting one server after another.
func TestDomainRollsThrough(t *testing.T) {
	t.Parallel()
	east := &site{name: "east", size: 2, gateway: true, jetStream: "domain: old"}
	west := &site{name: "west", size: 1, gateway: true, jetStream: "domain: old"}
	w := newWorld(t, east, west)
	defer w.showLogs()
	w.Start(0, 1, 2)
	w.AwaitHealth(0, 1, 2)
	c := w.at(t, "east")
	c.create(`"num_replicas":2`)
	east.jetStream, west.jetStream = "domain: new", "domain: new"
	for i := range 3 {
		w.Stop(i)
		w.Start(i)
		w.AwaitHealth(0, 1, 2)
		c = c.via(i)
		c.publish("a", "")
		c.lead(theStream, 1-c.leader(theStream))
	}
	c.holds(extent{messages: 3, first: 1, last: 3})
}
