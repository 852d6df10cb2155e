package metrics

var statusMetrics = group[*scrape]{
	title: "The status of the cluster",
	rows:  func(s *scrape, add func(*scrape, ...string)) { add(s) },
	metrics: []metric[*scrape]{
		gauge("peregrine_findings", "Findings in the whole cluster, as the dashboard and peregrine status show them.",
			func(s *scrape) float64 { return float64(len(s.status.Findings)) }),
		gauge("peregrine_config_last_reload_successful", "0 if the last reload of this server has failed, otherwise 1.",
			func(s *scrape) float64 { return truth(!s.server.Reload.Failed) }),
	},
}

// findingClass has the labels of a finding.
type findingClass struct {
	kind, server string
	critical     bool
}

var findingMetrics = group[int]{
	title:  "Each kind of the present findings",
	labels: []string{"kind", "member", "severity"},
	rows: func(s *scrape, add func(int, ...string)) {
		counts := map[findingClass]int{}
		var classes []findingClass
		for _, f := range s.status.Findings {
			class := findingClass{f.Kind, f.Server, f.Critical}
			if counts[class]++; counts[class] == 1 {
				classes = append(classes, class)
			}
		}
		for _, class := range classes {
			severity := "warning"
			if class.critical {
				severity = "critical"
			}
			add(counts[class], class.kind, class.server, severity)
		}
	},
	metrics: []metric[int]{
		gauge("peregrine_finding", "Findings of this kind. Those about the whole cluster have no member.",
			func(n int) float64 { return float64(n) }),
	},
}
