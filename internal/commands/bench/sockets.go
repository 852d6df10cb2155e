package bench

import "time"

// sockets holds scenarios whose cost is that of many small reads and writes, each on
// another socket. They compare engines.
var sockets = []*Scenario{
	flood("fan200-128", "1 → 200 fan-out, 128 B", "One publisher, two hundred subscribers, as fast as they take it.",
		false, shape{groups: 1, pubs: 1, subs: 200, payload: 128}),
	{Name: "fan200-paced", Title: "1 → 200 at 500 msg/s, 128 B", Main: "cpu_us_per_msg", Group: "connections", AtLeast: time.Second,
		Doc: "Each message is published alone and is written to two hundred sockets: the cost of small writes.",
		run: pacedLoad{probe: paced{rate: 500, burst: 1, payload: 128, subs: 200}}.run},
	{Name: "trickle9k", Title: "9,000 clients, 20,000 msg/s", Main: "cpu_us_per_msg", Group: "connections", AtLeast: 2 * time.Second,
		Doc: "As trickle, with 9,000 clients: mostly idle connections with a message now and then.",
		run: trickle{clients: 9000, rate: 20_000, payload: 64}.run},
}
