package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"peregrine/benchmarks/internal/rig"
)

const (
	limitName = "limit" // the variant of the bystanders on the idle server
	natsName  = "nats"

	samplesColumn = "samples"
	rateColumn    = "workload, operations/s"
	cpuColumn     = "server CPU, % of a core"

	// A phase with fewer samples for one of the variants is too short for a summary.
	minSamples = 20
)

type latencyKey struct {
	phase, kind string
	scale       int
}

func (k latencyKey) String() string { return scaled(k.phase, k.scale) }

// A latencyRow has all rounds of one kind of bystander in one phase.
type latencyRow struct {
	latencyKey
	rig.Results
	setting setting
}

// at returns the median over the rounds of a percentile, or 0.
func (r *latencyRow) at(variant string, percentile float64) float64 {
	micros, _ := r.Median(variant, column(percentile))
	return micros
}

func (r *latencyRow) ratio(variant string, percentile float64) float64 {
	return r.at(variant, percentile) / r.at(natsName, percentile)
}

// latencies collects the phases of all runs with -latency.
type latencies struct {
	rows     []*latencyRow
	variants []string // in the order of their first results
}

func (l *latencies) add(key latencyKey, in setting, variant string, parts ...rig.Figures) {
	i := slices.IndexFunc(l.rows, func(r *latencyRow) bool { return r.latencyKey == key })
	if i < 0 {
		i = len(l.rows)
		l.rows = append(l.rows, &latencyRow{latencyKey: key, setting: in})
	}
	if !slices.Contains(l.variants, variant) {
		l.variants = append(l.variants, variant)
	}
	figures := rig.Figures{}
	for _, part := range parts {
		maps.Copy(figures, part)
	}
	l.rows[i].Add(variant, figures, nil)
}

// A panel is a part of the report and of the chart: all everyday phases of a kind, or one detailed phase.
type panel struct {
	title, about string
	rows         []*latencyRow
	variants     []string // all of which each row has
}

func (p panel) detailed() bool { return p.rows[0].setting.detailed }

// mean returns the geometric mean of a percentile over the rows.
func (p panel) mean(variant string, percentile float64) float64 {
	return geometricMean(p.rows, func(r *latencyRow) float64 { return r.at(variant, percentile) })
}

// having returns the variants with results in any of the rows.
func (l *latencies) having(rows ...*latencyRow) []string {
	return slices.DeleteFunc(slices.Clone(l.variants), func(variant string) bool {
		return !slices.ContainsFunc(rows, func(r *latencyRow) bool {
			_, ok := r.Median(variant, rateColumn)
			return ok
		})
	})
}

func (l *latencies) panels() (panels []panel) {
	about := map[string]string{"": "no bystander"}
	for _, k := range allKinds {
		about[k.name] = k.about
		rows := slices.DeleteFunc(slices.Clone(l.rows), func(r *latencyRow) bool { return r.kind != k.name || r.setting.detailed })
		variants := l.having(rows...)
		rows = slices.DeleteFunc(rows, func(r *latencyRow) bool {
			return slices.ContainsFunc(variants, func(variant string) bool {
				samples, _ := r.Median(variant, samplesColumn)
				return samples < minSamples
			})
		})
		if len(rows) > 0 {
			panels = append(panels, panel{k.name, k.about, rows, variants})
		}
	}
	for _, r := range l.rows {
		if r.setting.detailed {
			panels = append(panels, panel{strings.TrimSuffix(r.String()+": "+r.kind, ": "), about[r.kind], []*latencyRow{r}, l.having(r)})
		}
	}
	return panels
}

func (l *latencies) print(out io.Writer) {
	panels := l.panels()
	summed := slices.DeleteFunc(slices.Clone(panels), panel.detailed)
	if len(summed) > 0 {
		fmt.Fprint(out, "\n## Summary\n\nLatencies and their ratios to nats-server's are geometric means over the phases.\n\n")
		printHead(out, "bystander", "variant", "phases", "p50, µs", "p99, µs", "p50 ratio", "p90 ratio", "p99 ratio",
			"phases with a worse p99")
	}
	for _, p := range summed {
		p.printSummary(out)
	}
	for _, p := range panels {
		if p.detailed() {
			p.printDetails(out)
		}
	}
	for _, p := range summed {
		if first := p.variants[0]; first != natsName && slices.Contains(p.variants, natsName) {
			worst := slices.Clone(p.rows)
			slices.SortStableFunc(worst, func(a, b *latencyRow) int { return cmp.Compare(b.ratio(first, 99), a.ratio(first, 99)) })
			p.printPhases(out, "Worst phases", worst[:min(worstRows, len(worst))])
		}
	}
	for _, p := range summed {
		p.printPhases(out, "All phases", p.rows)
	}
}

// quotient formats a ratio whose divisor may be missing.
func quotient(a, b float64) string {
	if a == 0 || b == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", a/b)
}

func (p panel) printSummary(out io.Writer) {
	for _, variant := range p.variants {
		cells := []string{p.title, variant, fmt.Sprint(len(p.rows)), whole(p.mean(variant, 50)), whole(p.mean(variant, 99))}
		for _, percentile := range []float64{50, 90, 99} {
			cells = append(cells, quotient(p.mean(variant, percentile), p.mean(natsName, percentile)))
		}
		worse := "–"
		if slices.Contains(p.variants, natsName) {
			worse = fmt.Sprint(len(slices.DeleteFunc(slices.Clone(p.rows), func(r *latencyRow) bool { return r.ratio(variant, 99) <= 1 })))
		}
		printRow(out, append(cells, worse)...)
	}
}

func (p panel) printPhases(out io.Writer, title string, rows []*latencyRow) {
	fmt.Fprintf(out, "\n## %s: %s\n\nLatencies are %s. Ratios are %s to nats-server.\n\n",
		title, p.title, strings.Join(p.variants, " / "), p.variants[0])
	printHead(out, "phase", "p50 ratio", "p99 ratio", "p50, µs", "p99, µs", "maximum, µs")
	for _, r := range rows {
		cells := []string{r.String()}
		for _, percentile := range []float64{50, 99} {
			cells = append(cells, quotient(r.at(p.variants[0], percentile), r.at(natsName, percentile)))
		}
		for _, percentile := range []float64{50, 99, 100} {
			var each []string
			for _, variant := range p.variants {
				each = append(each, whole(r.at(variant, percentile)))
			}
			cells = append(cells, strings.Join(each, " / "))
		}
		printRow(out, cells...)
	}
}

// printDetails prints the table that tools/figures reads by the numbers of its columns.
func (p panel) printDetails(out io.Writer) {
	r := p.rows[0]
	fmt.Fprintf(out, "\n## %s\n\nMedians over the rounds, for %s. Latencies are in µs.\n\n", p.title, p.about)
	columns := []string{column(50), column(90), column(99), column(99.9), column(99.99), column(100), rateColumn, cpuColumn}
	printHead(out, append([]string{"variant", samplesColumn}, columns...)...)
	for _, variant := range p.variants {
		cells := []string{variant}
		for _, name := range append([]string{samplesColumn}, columns...) {
			value, _ := r.Median(variant, name)
			cells = append(cells, whole(value))
		}
		printRow(out, cells...)
	}
	fmt.Fprintln(out)
	columns = []string{column(50), column(90), column(99), rateColumn}
	printHead(out, append([]string{"ratio"}, columns...)...)
	for _, variant := range p.variants {
		for _, divisor := range []string{natsName, limitName, "baseline"} {
			if variant == divisor || variant == natsName || variant == limitName || !slices.Contains(p.variants, divisor) {
				continue
			}
			cells := []string{variant + " / " + divisor}
			for _, name := range columns {
				a, _ := r.Median(variant, name)
				b, _ := r.Median(divisor, name)
				cells = append(cells, quotient(a, b))
			}
			printRow(out, cells...)
		}
	}
}

func whole(value float64) string {
	if value == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f", value)
}

func printHead(out io.Writer, titles ...string) {
	printRow(out, titles...)
	fmt.Fprintln(out, "|---|"+strings.Repeat("--:|", len(titles)-1))
}

func printRow(out io.Writer, cells ...string) {
	fmt.Fprintln(out, "| "+strings.Join(cells, " | ")+" |")
}
