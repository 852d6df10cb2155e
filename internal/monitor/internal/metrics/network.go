package metrics

import (
	"cmp"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

var networkMetrics = group[*survey.PeerNetwork]{
	title:  "The connections to each other Peregrine server of the cluster",
	labels: []string{"peer"},
	rows: func(s *scrape, add func(*survey.PeerNetwork, ...string)) {
		byName := map[string]*survey.PeerNetwork{} // a server that has restarted is listed twice for a while
		var sums []*survey.PeerNetwork
		for _, p := range s.server.Network {
			if sum := byName[sample.Text(p.Name)]; sum != nil {
				sum.Fault = cmp.Or(sum.Fault, p.Fault)
				sum.Replaced += p.Replaced
				continue
			}
			byName[sample.Text(p.Name)] = &p
			sums = append(sums, &p)
		}
		for _, sum := range sums {
			add(sum, sum.Name)
		}
	},
	metrics: []metric[*survey.PeerNetwork]{
		gauge("peregrine_peer_network_fault", "1 while the server does not answer, or a connection to it loses data.",
			func(p *survey.PeerNetwork) float64 { return truth(p.Fault != "") }),
		counter("peregrine_peer_dead_connections_total", "Connections that were replaced because they delivered nothing.",
			func(p *survey.PeerNetwork) float64 { return float64(p.Replaced) }),
	},
}
