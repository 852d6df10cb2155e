package bench

import (
	_ "embed"
	"errors"
	"html/template"
	"io"
	"slices"
)

var errNoRatios = errors.New("no ratios to draw: only one server was measured")

//go:embed report.html
var pageText string

var page = template.Must(template.New("report").Funcs(template.FuncMap{
	"human":  human,
	"spread": spreadOf,
}).Parse(pageText))

// panel is one chart with its heading.
type panel struct {
	Title, Note string
	Chart       template.HTML // from chart.go, which escapes all texts
}

// row is one line of the page's table.
type row struct {
	Scenario, Figure, A, B, Ratio, Spread, Wire, Sync string
	Main                                              bool
}

// HTML writes the report as one page without scripts, fonts or other resources
// from the network.
func (r *Report) HTML(w io.Writer) error {
	return page.Execute(w, map[string]any{
		"Report": r, "TwoSided": r.twoSided(), "Panels": r.panels(), "Curves": r.curvePanels(),
		"Gains": template.HTML(r.gainChart("")), "Rows": r.rows(), "Problems": r.problems(),
		"Quietness": r.quietness(),
	})
}

func (r *Report) panels() (out []panel) {
	add := func(title, note, metric string, want func(*ScenarioReport) bool) {
		if chart := r.metricChart(metricNamed(metric), want); chart != "" {
			out = append(out, panel{title, note, template.HTML(chart)})
		}
	}
	always := func(*ScenarioReport) bool { return true }
	saturated := func(s *ScenarioReport) bool {
		return slices.Contains([]string{"msgs_per_s", "cpu_us_per_msg", "msgs_per_cpu_s", "loss_pct"}, s.Main)
	}
	add("Messages a second", "More is better. Every row has its own scale.", "msgs_per_s", saturated)
	add("Server CPU per message, µs", "Less is better.", "cpu_us_per_msg", always)
	add("Resident memory per idle connection, KiB", "Less is better.", "kib_per_conn", always)
	add("Connections made a second", "More is better.", "conns_per_s", always)
	add("Peak resident memory, MiB", "Less is better.", "rss_peak_mb", func(s *ScenarioReport) bool {
		return saturated(s) || s.Group == groupReal
	})
	add("Server CPU of the measured phase, ms", "Less is better.", "cpu_ms", always)
	add("Disk space, MiB", "Less is better.", "disk_mb", always)
	add("Bytes written, MiB", "Less is better.", "written_mb", always)
	return out
}

func (r *Report) curvePanels() (out []panel) {
	for i := range r.Scenarios {
		s := &r.Scenarios[i]
		if chart := r.curveChart(s); chart != "" {
			out = append(out, panel{s.Title, s.Doc, template.HTML(chart)})
		}
	}
	return out
}

func (r *Report) rows() (out []row) {
	for i := range r.Scenarios {
		s := &r.Scenarios[i]
		title := s.Title + prefixed("; ", s.Note)
		for _, m := range Metrics {
			if len(s.A[m.Name]) == 0 || !s.shows(m.Name) {
				continue
			}
			line := row{Scenario: title, Figure: m.Title + ", " + m.Unit, Main: m.Name == s.Main, Sync: s.syncShort(),
				A: human(spreadOf(s.A[m.Name]).Median)}
			if r.twoSided() {
				line.B = median(s.B[m.Name])
				line.Ratio, line.Spread = ratioText(m, s.Ratio), ratioSpread(m, s.Ratio)
			}
			if percent, ok := s.wirePercent(s.A); ok && m.Name == "msgs_per_s" {
				line.Wire = human(percent) + " %"
			}
			out = append(out, line)
			title = ""
		}
	}
	return out
}

// problems lists the scenarios that were skipped or have failed.
func (r *Report) problems() (out []string) {
	for _, s := range r.Scenarios {
		if s.Skipped+s.Error != "" {
			out = append(out, s.Name+": "+s.Skipped+s.Error)
		}
	}
	return out
}
