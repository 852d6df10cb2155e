package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/probe"
)

// The failover scenarios run all kinds of stock clients at once, let one server fail, and report the longest pause of each kind.
//
//	n0   the server of the clients, a follower
//	n1   leads everything if a follower fails
//	n2   fails; leads everything if the leader fails
const (
	groupFailover    = "failover"
	bystander, loser = 1, 2
)

// A fault is one column of the failover table.
type fault struct {
	leader bool
	name   string
	signal os.Signal // nil: the server is cut off
}

var failovers = failoverScenarios()

func failoverScenarios() (list []*Scenario) {
	for _, role := range []string{"leader", "follower"} {
		for _, f := range []struct {
			name, title string
			signal      os.Signal
		}{
			{"kill", "is killed", os.Kill}, {"stop", "is stopped", machine.Terminate}, {"lame-duck", "enters lame duck mode", probe.LameDuck},
			{"freeze", "is frozen", probe.Freeze}, {"cut", "is cut off", nil},
		} {
			fault := &fault{leader: role == "leader", name: f.name, signal: f.signal}
			list = append(list, &Scenario{
				Name: "failover-" + role + "-" + f.name, Title: "stock clients: a " + role + " " + f.title, Main: pauseMetric("worst"),
				Doc:   "Ten kinds of clients work through a server that stays. The figures are their longest pauses.",
				Group: groupFailover, Sync: syncDefaults, takes: 9 * time.Second, fault: fault, run: fault.run,
			})
		}
	}
	return list
}

// clientKinds are the rows of the failover table.
var clientKinds = []struct{ name, title string }{
	{"publisher", "publisher"}, {"pull", "pull consumer"}, {"push", "push consumer"}, {"ordered", "ordered consumer"}, {"watcher", "watcher"},
	{"get", "get"}, {"object", "object store"}, {"mirror", "mirror"}, {"source", "source"}, {"mqtt", "MQTT"},
}

func pauseMetric(kind string) string { return "pause_" + kind + "_ms" }

func failoverMetrics() []Metric {
	list := []Metric{{Name: pauseMetric("worst"), Title: "longest pause of any client", Short: "longest pause", Unit: "ms", Lower: true}}
	for _, kind := range clientKinds {
		list = append(list, Metric{Name: pauseMetric(kind.name), Title: "· " + kind.title, Unit: "ms", Lower: true})
	}
	return append(list,
		Metric{Name: "timeouts", Title: "timed out", Unit: "requests", Lower: true, Difference: true},
		Metric{Name: "errors", Title: "failed otherwise", Unit: "requests", Lower: true, Difference: true},
		Metric{Name: "overdue", Title: "left to ack_wait", Unit: "messages", Lower: true, Difference: true})
}

// config returns the settings that a server needs beside those of all replicated scenarios.
func (f *fault) config(mqtt string) string {
	return fmt.Sprintf("accounts { $SYS { users: [{user: bench, password: bench}] } }\nmqtt { listen: %q, stream_replicas: %d }\n",
		mqtt, clusterSize)
}

const (
	// calmTime is the time for which all clients must work before the fault, and at the end of a run.
	calmTime = 2 * time.Second
	// watchTime ends a run whose clients do not recover. It is longer than the timeouts of a pull consumer.
	watchTime = 35 * time.Second
)

func (f *fault) run(r *run) error {
	c, err := newStockClients(r)
	if err != nil {
		return err
	}
	defer c.close()
	if err := f.placeLeaders(r, c); err != nil {
		return err
	}
	if err := c.start(); err != nil {
		return err
	}
	if calm, err := c.awaitCalm(calmTime/2, r.Patience); err != nil {
		return err
	} else if !calm {
		return fmt.Errorf("these clients do not work before the fault: %v", c.troubled(calmTime/2))
	}
	if err := f.begin(r, c); err != nil {
		return err
	}
	if _, err := c.awaitCalm(calmTime, watchTime); err != nil {
		return err
	}
	c.report(r.values)
	return nil
}

func (f *fault) begin(r *run, c *stockClients) error {
	victim := r.target.members[loser]
	if f.signal != nil {
		c.restart()
		return victim.cmd.Process.Signal(f.signal)
	}
	nc, err := nats.Connect(victim.Addr, nats.Timeout(r.Patience))
	if err != nil {
		return err
	}
	id := nc.ConnectedServerId()
	nc.Close()
	c.restart()
	r.target.proxies.cutOff(loser, id)
	return nil
}

// placeLeaders moves the leaders of all streams, of the durable consumers and of the meta group to one server. One mirror and one
// source stay apart from their origin.
func (f *fault) placeLeaders(r *run, c *stockClients) error {
	leader := bystander
	if f.leader {
		leader = loser
	}
	m, err := r.manager()
	if err != nil {
		return err
	}
	names := c.js.StreamNames(r.ctx)
	var streams []string
	for name := range names.Name() {
		streams = append(streams, name)
	}
	if err := names.Err(); err != nil {
		return err
	}
	for _, name := range streams {
		server := leader
		if slices.Contains(copiesApart, name) {
			server = map[bool]int{true: bystander, false: 0}[f.leader]
		}
		if err := m.lead("STREAM", name, server); err != nil {
			return err
		}
	}
	for _, name := range c.durables {
		if err := m.lead("CONSUMER", feedStream+"."+name, leader); err != nil {
			return err
		}
	}
	return leadMeta(r, leader)
}

// leadMeta makes a server the meta leader.
func leadMeta(r *run, server int) error {
	nc, err := nats.Connect(r.target.Addr, nats.UserInfo("bench", "bench"), nats.Timeout(r.Patience))
	if err != nil {
		return err
	}
	defer nc.Close()
	name := fmt.Sprint("n", server)
	return r.untilAccepted(func() error {
		var state struct {
			Data struct {
				Meta struct{ Leader string } `json:"meta_cluster"`
			}
		}
		m, err := nc.Request("$SYS.REQ.SERVER."+nc.ConnectedServerId()+".JSZ", nil, time.Second)
		if err == nil && json.Unmarshal(m.Data, &state) == nil && state.Data.Meta.Leader == name {
			return nil
		}
		if state.Data.Meta.Leader != "" { // the next look shows the result
			_, _ = nc.Request("$JS.API.META.LEADER.STEPDOWN", fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name), time.Second)
		}
		return fmt.Errorf("%w that %s is not the meta leader", errAnswered, name)
	})
}

// writeFailover prints a table of clients against faults for each server. A cell has the worst value of all pairs.
func (r *Report) writeFailover(w io.Writer) {
	for seat, server := range r.Seats {
		var roles strings.Builder
		faults := ""
		rows := make([]string, len(clientKinds)+4)
		for _, s := range r.Scenarios {
			known := scenarioNamed(s.Name)
			values := []map[string][]float64{s.A, s.B}[seat]
			if known == nil || known.fault == nil || len(values) == 0 {
				continue
			}
			roles.WriteString(map[bool]string{true: "leader\t", false: "follower\t"}[known.fault.leader])
			faults = faults + known.fault.name + "\t"
			for i, m := range failoverMetrics() {
				rows[i] += thousands(int64(spreadOf(values[m.Name]).Max+0.5)) + "\t"
			}
		}
		if faults == "" {
			continue
		}
		fmt.Fprintf(w, "failover of %s, the worst of %d runs:\n", server.Name, r.Settings.Pairs)
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintf(t, "\t%s\n\t%s\n", roles.String(), faults)
		for i, m := range failoverMetrics() {
			fmt.Fprintf(t, "%s, %s\t%s\n", m.Title, m.Unit, rows[i])
		}
		t.Flush()
		fmt.Fprintln(w)
	}
}
