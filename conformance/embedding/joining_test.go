package embedding

import (
	"fmt"
	"strings"
	"testing"

	"peregrine"
	"peregrine/conformance/harness"
)

// startOther starts a server beside the trio, with a route to its first server. port may be -1.
func (c *trio) startOther(name string, port int, settings string) *peregrine.Server {
	c.t.Helper()
	s, err := peregrine.Start(peregrine.Options{Log: prefixed{c, 9}, Config: fmt.Sprintf(`%s
		server_name: %s, listen: 127.0.0.1:-1
		cluster { name: C, listen: 127.0.0.1:%d, routes: [nats://127.0.0.1:%d] }
		%s`, metaAccounts, name, port, c.ports[0], settings)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(s.Shutdown)
	return s
}

func TestServerJoinsLater(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "a")
	u.check(u.create("OLD", `"num_replicas":3`), 0, "")
	u.check(u.create("S", `"num_replicas":4`), 10005, "")
	late := c.userOf(c.startOther("late", -1, fmt.Sprintf("jetstream { store_dir: %q, max_file_store: 256MB }", t.TempDir())), "a")
	c.eventually(late, "$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":4}`, succeeds)
	late.want(0, "STREAM.INFO.OLD", "")
	c.stop(0) // three of four are left, so the new server must count
	c.eventually(late, "S", "x", succeeds)
	c.eventually(late, "$JS.API.STREAM.CREATE.T", `{"name":"T"}`, succeeds)
}

func TestThreeOfSevenServersHaveJetStream(t *testing.T) {
	c := newTrio(t)
	var ports []int
	for i := range 4 {
		ports = append(ports, harness.FreePort(t))
		c.routes += strings.Repeat(fmt.Sprintf("nats://127.0.0.1:%d, ", ports[i]), 2)
	}
	c.extra = [3]string{metaAccounts, metaAccounts, metaAccounts}
	c.start(0, 1, 2)
	var plain *peregrine.Server
	for i, port := range ports {
		plain = c.startOther(fmt.Sprint("plain", i), port, "")
	}
	u := c.userOf(plain, "a")
	c.eventually(u, "$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3}`, succeeds)
	u.check(u.create("T", `"num_replicas":4`), 10005, "")
	c.eventually(u, "S", `{"streams":"content"}`, succeeds)
	u.want(0, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C"}}`)
	c.eventually(u, "$JS.API.CONSUMER.MSG.NEXT.S.C", "", func(r reply) bool { return string(r.Streams) == `"content"` })
}

func TestWipedServerReturns(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "a")
	u.check(u.create("S", `"num_replicas":3`), 0, "")
	c.eventually(u, "S", "x", succeeds)
	c.stop(2)
	c.dirs[2] = t.TempDir()
	c.start(2)
	u = c.user(2, "a")
	c.eventually(u, "$JS.API.STREAM.CREATE.ALONE", `{"name":"ALONE","placement":{"tags":["n2"]}}`, succeeds)
	u.check(u.create("T", `"num_replicas":4`), 10005, "")
	c.eventually(u, "$JS.API.STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"n2"}}`, func(r reply) bool {
		return strings.Contains(r.Error.Description, "already leader")
	})
	if r := u.want(0, "STREAM.INFO.S", ""); r.State.Messages != 1 {
		t.Errorf("the wiped server leads %d messages", r.State.Messages)
	}
}
