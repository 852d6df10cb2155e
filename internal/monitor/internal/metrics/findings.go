package metrics

import "peregrine/internal/seams/survey"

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

var findingMetrics = group[int]{
	title:  "Each kind of the present findings",
	labels: []string{"kind", "member", "severity"},
	rows: func(s *scrape, add func(int, ...string)) {
		counts := map[survey.Finding]int{}
		var classes []survey.Finding
		for _, f := range s.status.Findings {
			class := survey.Finding{Kind: f.Kind, Server: f.Server, Critical: f.Critical}
			if counts[class]++; counts[class] == 1 {
				classes = append(classes, class)
			}
		}
		for _, class := range classes {
			severity := "warning"
			if class.Critical {
				severity = "critical"
			}
			add(counts[class], class.Kind, class.Server, severity)
		}
	},
	metrics: []metric[int]{
		gauge("peregrine_finding", "Findings of this kind. Those about the whole cluster have no member.",
			func(n int) float64 { return float64(n) }),
	},
}
