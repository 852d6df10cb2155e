package matrix

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// These are the limits for default settings.
const (
	pauseMax       = 6 * time.Second
	falseHealthMax = 5 * time.Second
	// largePauseMax replaces pauseMax if the leader loses large packets.
	largePauseMax = 5 * time.Second
)

// An Observation has what clients and health probes have seen during and after one fault. Times count from the fault's beginning.
type Observation struct {
	FaultEnd, End time.Duration
	Clients       []Client
	Probes        map[int][]Probe // by host, in order; all hosts were healthy before the fault
}

// A Client is a stock client that always has work, with messages larger than LargePacket.
type Client struct {
	Name      string
	Host      int
	Publisher bool            // it waits for the acknowledgement of each message
	Core      bool            // it receives core messages from the server Leader, and uses no stream
	Progress  []time.Duration // the times of its acknowledgements or deliveries, in order
}

// A Probe has a server's answers to /healthz, and to the liveness probe of the Helm chart.
type Probe struct {
	At            time.Duration
	Healthy, Live bool
}

// Availability is the result of CheckAvailability.
type Availability struct {
	Pause       time.Duration // the longest one of a client that could have worked
	Paused      string        // that client
	FalseHealth time.Duration // the longest time of reported health within one pause
	Violations  []string
}

func (a Availability) String() string {
	return fmt.Sprintf("longest pause %.1f s (%s), reported health in a pause %.1f s", a.Pause.Seconds(), a.Paused, a.FalseHealth.Seconds())
}

// CheckAvailability compares the clients' pauses with their limit, and with the health that the servers have reported.
func (e NetworkEvent) CheckAvailability(o *Observation) (a Availability) {
	violate := func(format string, args ...any) { a.Violations = append(a.Violations, fmt.Sprintf(format, args...)) }
	for _, c := range o.Clients {
		pause, falseHealth := e.measure(o, c)
		limit := pauseMax
		if e.isolates(Leader) && !e.blocks(c) {
			limit = largePauseMax
		}
		if pause > limit {
			violate("%s pauses for %.1f s", c.Name, pause.Seconds())
		}
		// A publish that is lost on a gateway or leaf link costs its client a timeout of 5 s, even if the link is back at once (decision 49).
		lostPublish := c.Publisher && c.Host >= Servers && falseHealth <= pause && pause <= limit
		if falseHealth > falseHealthMax && !lostPublish {
			violate("false health for %.1f s while %s pauses", falseHealth.Seconds(), c.Name)
		}
		if pause > a.Pause {
			a.Pause = pause
			a.Paused = c.Name
		}
		a.FalseHealth = max(a.FalseHealth, falseHealth)
	}
	for _, host := range slices.Sorted(maps.Keys(o.Probes)) {
		if slices.ContainsFunc(o.Probes[host], func(p Probe) bool { return !p.Live }) {
			violate("host %d fails the liveness probe", host)
		}
		if !o.healthy(host, o.End) {
			violate("host %d stays unhealthy", host)
		}
	}
	return a
}

// isolates reports whether a host can exchange the clients' messages with no other host during the fault.
func (e NetworkEvent) isolates(host int) bool { return e.path != nil && e.b == AnyHost && e.a == host }

// blocks reports whether no server could serve a client during the fault. A core message crosses at most one route.
func (e NetworkEvent) blocks(c Client) bool {
	return e.isolates(c.Host) || (c.Core && (e.path != nil || e.NoRedial) && (e.a == Leader || e.a == c.Host))
}

// measure returns a client's longest pause, and the longest time within a pause in which all hosts were healthy.
// For a blocked client, both count from the end of the fault. Until then, some host must report the fault, and an isolated one itself.
func (e NetworkEvent) measure(o *Observation, c Client) (pause, falseHealth time.Duration) {
	hosts := slices.Collect(maps.Keys(o.Probes))
	var last time.Duration
	for _, at := range append(slices.Clone(c.Progress), o.End) {
		if e.isolates(c.Host) && !c.Core {
			falseHealth = max(falseHealth, o.healthyTime([]int{c.Host}, last, min(at, o.FaultEnd)))
		}
		if e.blocks(c) {
			falseHealth = max(falseHealth, o.healthyTime(hosts, last, min(at, o.FaultEnd)))
			last = max(last, o.FaultEnd)
		}
		pause = max(pause, at-last)
		falseHealth = max(falseHealth, o.healthyTime(hosts, last, at))
		last = at
	}
	return pause, falseHealth
}

// healthyTime returns the part of an interval in which all of the hosts were healthy.
func (o *Observation) healthyTime(hosts []int, from, to time.Duration) (sum time.Duration) {
	const step = 50 * time.Millisecond
	for at := from; at+step <= to; at += step {
		if !slices.ContainsFunc(hosts, func(host int) bool { return !o.healthy(host, at) }) {
			sum += step
		}
	}
	return sum
}

// healthy returns the last answer of a host up to a time.
func (o *Observation) healthy(host int, at time.Duration) bool {
	for _, p := range slices.Backward(o.Probes[host]) {
		if p.At <= at {
			return p.Healthy
		}
	}
	return true
}
