package replicated

import (
	"testing"

	"peregrine/conformance/harness"
)

// A further server has sent a publish to all servers, as it does for their subscribers. The leader stores it and fails. The other copies
// arrive after the election.
func TestLateCopyIsNotStoredAgain(t *testing.T) {
	t.Parallel()
	if *reference {
		t.Skip("nats-server does not recognise a late copy")
	}
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create("")
	c.current()
	var routes []*harness.Peer // each answers PINGs only while the test reads from it
	for _, s := range cluster.Servers {
		p := harness.Dial(t, s.Await(`Listening for route connections on (\S+)$`)[1])
		p.Next()
		p.Send(`CONNECT {"name":"X","cluster":"C","headers":true}` + "\r\n" +
			`INFO {"server_id":"X","server_name":"X","cluster":"C","port":1,"proto":1,"headers":true}` + "\r\nPING\r\n")
		p.Await("PONG")
		routes = append(routes, p)
	}
	publish := func(server int, body string) {
		routes[server].Send("RMSG $G %s.x %d\r\n%s\r\nPING\r\n", c.name, len(body), body)
		routes[server].Await("PONG")
	}
	first := c.leader(theStream)
	publish(first, "copy")
	c.holds(extent{messages: 1, first: 1, last: 1})
	c.publish("x", "committed")

	cluster.Kill(first)
	c = c.via(cluster.All(first)...)
	next := c.leader(theStream)
	c.publish("x", "from another route")
	publish(next, "copy")
	publish(next, "after the fence")
	c.await("the last message", func() error {
		return c.differs("after the fence", string(c.api("STREAM.MSG.GET.§", `{"last_by_subj":"§.x"}`).Message.Data))
	})
	c.holds(extent{messages: 4, first: 1, last: 4})
}
