package bench

import (
	_ "embed"
	"errors"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
)

var errNoRatios = errors.New("no ratios to draw: only one server was measured")

//go:embed report.css
var pageStyle string

// markup is HTML or SVG whose texts are escaped already.
type markup string

// A page collects HTML. It stands in for html/template, which would make the whole program an eighth larger
// (see TestProgramUsesNoTemplates).
type page struct{ strings.Builder }

// add formats like fmt.Printf, with %s for each value. It escapes all values that are not markup.
func (p *page) add(format string, values ...any) {
	texts := make([]any, len(values))
	for i, v := range values {
		if _, escaped := v.(markup); escaped {
			texts[i] = v
		} else {
			texts[i] = html.EscapeString(fmt.Sprint(v))
		}
	}
	fmt.Fprintf(p, format, texts...)
}

// panel is one chart with its heading.
type panel struct {
	Title, Note string
	Chart       markup // from chart.go, which escapes all texts
}

// row is one line of the page's table.
type row struct {
	Scenario, Figure, A, B, Ratio, Spread, Wire, Sync string
	Main                                              bool
}

// HTML writes the report as one page without scripts, fonts or other resources
// from the network.
func (r *Report) HTML(w io.Writer) error {
	if len(r.Seats) == 0 {
		return errors.New("the report names no server")
	}
	var p page
	r.addHead(&p)
	if gains := r.gainChart(""); gains != "" && r.twoSided() {
		p.add("<h2>How many times better</h2>\n<figure class=\"wide\"><figcaption><p>The main figure of each scenario, %s against %s; "+
			"logarithmic. Right of 1 × is better. The thin line spans the pairs.</p></figcaption>%s</figure>\n",
			r.Seats[0].Name, r.Seats[1].Name, markup(gains))
	}
	p.addPanels("Rate by the number of cores", r.scalingPanels())
	p.addPanels("Figures", r.panels())
	p.addPanels("Latency by percentile", r.curvePanels())
	r.addTable(&p)
	for i, problem := range r.problems() {
		if i == 0 {
			p.add("<h2>Not measured</h2>\n")
		}
		p.add("<p>%s</p>\n", problem)
	}
	r.addEnvironment(&p)
	_, err := io.WriteString(w, p.String()+"</html>\n")
	return err
}

func (r *Report) addHead(p *page) {
	var names []string
	for _, s := range r.Seats {
		names = append(names, s.Name)
	}
	when := r.When.UTC()
	p.add(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Benchmark %s</title>
<style>
%s</style>
<h1>%s, measured side by side</h1>
<p class="dim">%s · <code>%s</code></p>
<p class="key"><span><i style="background:var(--a)"></i>%s</span>`,
		when.Format("2006-01-02"), markup(pageStyle), strings.Join(names, " and "), when.Format("2006-01-02 15:04 UTC"), r.Command, names[0])
	if r.twoSided() {
		p.add(`<span><i style="background:var(--b)"></i>%s</span>`, names[1])
	}
	p.add("</p>\n")
}

func (p *page) addPanels(title string, panels []panel) {
	if len(panels) == 0 {
		return
	}
	p.add("<h2>%s</h2>\n<div class=\"grid\">\n", title)
	for _, one := range panels {
		p.add("<figure><figcaption><h3>%s</h3><p>%s</p></figcaption>%s</figure>\n", one.Title, one.Note, one.Chart)
	}
	p.add("</div>\n")
}

func (r *Report) addTable(p *page) {
	columns := 4
	p.add("<h2>All figures</h2>\n<div class=\"scroll\"><table>\n<thead><tr><th>figure<th>%s", r.Seats[0].Name)
	if r.twoSided() {
		columns = 6
		p.add("<th>%s<th>ratio <small>spread</small>", r.Seats[1].Name)
	}
	p.add("<th>of the wire<th>sync</thead>\n")
	for _, line := range r.rows() {
		if line.Scenario != "" {
			p.add("<tr class=\"scenario\"><th colspan=\"%s\">%s\n", columns, line.Scenario)
		}
		if line.Main {
			p.add(`<tr class="main">`)
		} else {
			p.add("<tr>")
		}
		p.add("<td>%s<td>%s", line.Figure, line.A)
		if r.twoSided() {
			p.add("<td>%s<td>%s <small>%s</small>", line.B, line.Ratio, line.Spread)
		}
		p.add("<td>%s<td>%s\n", line.Wire, line.Sync)
	}
	p.add("</table></div>\n")
}

func (r *Report) addEnvironment(p *page) {
	p.add("<h2>Environment</h2>\n<dl>")
	for _, s := range r.Seats {
		p.add("<dt>%s<dd>%s\n", s.Name, strings.Join(append([]string{s.Version}, s.Args...), " "))
	}
	e, s := r.Environment, r.Settings
	p.add("<dt>CPU<dd>%s, %s cores<dt>memory<dd>%s MiB<dt>system<dd>%s, kernel %s, governor %s<dt>Go<dd>%s\n",
		e.CPU, e.Cores, e.MemoryMB, e.OS, e.Kernel, e.Governor, e.Go)
	if e.Generator != "" {
		p.add("<dt>generator<dd>%s\n", e.Generator)
	}
	p.add("<dt>runs<dd>%s pairs, interleaved, order within a pair drawn with the seed; %s s each after %s s, longer where a scenario needs it"+
		"<dt>machine<dd>%s<dt>window<dd>%s bytes of deliveries under way<dt>seed<dd>%s\n",
		s.Pairs, s.Duration, s.Warmup, r.quietness(), s.WindowBytes, s.Seed)
	if len(s.ServerCPUs) > 0 {
		p.add("<dt>server CPUs<dd>%s\n", s.ServerCPUs)
	}
	if len(s.ClientCPUs) > 0 {
		p.add("<dt>generator CPUs<dd>%s\n", s.ClientCPUs)
	}
	p.add("</dl>\n")
}

func (r *Report) panels() (out []panel) {
	add := func(title, note, metric string, want func(*ScenarioReport) bool) {
		if chart := r.metricChart(metricNamed(metric), want); chart != "" {
			out = append(out, panel{title, note, markup(chart)})
		}
	}
	always := func(*ScenarioReport) bool { return true }
	saturated := func(s *ScenarioReport) bool {
		return slices.Contains([]string{"msgs_per_s", "cpu_us_per_msg", "msgs_per_cpu_s", "loss_pct"}, s.Main)
	}
	add("Messages a second", "More is better. Every row has its own scale.", "msgs_per_s", saturated)
	add("Server CPU per message, µs", "Less is better.", "cpu_us_per_msg", always)
	add("Private memory per idle connection, KiB", "Less is better.", "own_kib_per_conn", always)
	add("Resident memory per idle connection, KiB", "Less is better.", "kib_per_conn", always)
	add("Connections made a second", "More is better.", "conns_per_s", always)
	loaded := func(s *ScenarioReport) bool { return saturated(s) || s.Group == groupReal }
	add("Peak private memory, MiB", "Less is better.", "own_peak_mb", loaded)
	add("Peak resident memory, MiB", "Less is better.", "rss_peak_mb", loaded)
	add("Server CPU of the measured phase, ms", "Less is better.", "cpu_ms", always)
	add("Disk space, MiB", "Less is better.", "disk_mb", always)
	add("Bytes written, MiB", "Less is better.", "written_mb", always)
	return out
}

func (r *Report) curvePanels() (out []panel) {
	for i := range r.Scenarios {
		s := &r.Scenarios[i]
		if chart := r.curveChart(s); chart != "" {
			out = append(out, panel{s.Title, s.Doc, markup(chart)})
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
