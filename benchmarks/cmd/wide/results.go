package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
)

const (
	peregrineName = "Peregrine"
	referenceName = "reference"
)

// A sample is the cost of one phase in one run.
type sample struct {
	micros  float64       // CPU time of all servers for one operation
	peakMiB float64       // resident memory of all servers
	stall   time.Duration // longest wait of a bystander
}

// A row has the samples of a phase with the least CPU time.
type row struct {
	phase          string
	setting        setting
	scale          int
	own, reference sample
}

func (r *row) ratio() float64 { return r.own.micros / r.reference.micros }

func (r *row) String() string {
	if r.scale == 1 {
		return r.phase
	}
	return fmt.Sprintf("%s × %d", r.phase, r.scale)
}

// results collects the phases of all runs.
type results struct {
	rows     []*row
	failures []string
	skips    []string
}

func (all *results) add(phase string, in setting, scale int, reference bool, s sample) {
	i := slices.IndexFunc(all.rows, func(r *row) bool { return r.phase == phase && r.scale == scale })
	if i < 0 {
		i = len(all.rows)
		all.rows = append(all.rows, &row{phase: phase, setting: in, scale: scale})
	}
	least := &all.rows[i].own
	if reference {
		least = &all.rows[i].reference
	}
	if least.micros == 0 || s.micros < least.micros {
		*least = s
	}
}

// compared returns the phases that both servers have.
func (all *results) compared() []*row {
	return slices.DeleteFunc(slices.Clone(all.rows), func(r *row) bool { return r.own.micros == 0 || r.reference.micros == 0 })
}

// sorted returns the phases that were compared with nats-server, the worst first.
func (all *results) sorted() []*row {
	rows := slices.DeleteFunc(all.compared(), func(r *row) bool { return r.setting.bare })
	slices.SortStableFunc(rows, func(a, b *row) int { return cmp.Compare(b.ratio(), a.ratio()) })
	return rows
}

func geometricMean(rows []*row) float64 {
	sum := 0.0
	for _, r := range rows {
		sum += math.Log(r.ratio())
	}
	return math.Exp(sum / float64(len(rows)))
}

// worstRows is the length of the report's list of the worst phases.
const worstRows = 20

func (all *results) print(out io.Writer) {
	fmt.Fprint(out, "\n## Summary\n\nA ratio is Peregrine's CPU time for an operation, divided by the reference's.\n\n")
	fmt.Fprint(out, "| workloads | scale | phases | geometric mean | above 0.5 | above 1 | worst |\n|---|--:|--:|--:|--:|--:|--:|\n")
	sorted, compared := all.sorted(), all.compared()
	summarize(out, compared, func(r *row) string { return r.setting.title })
	summarize(out, sorted, func(*row) string { return "**all against nats-server**" })
	printRows(out, "Worst phases", sorted[:min(worstRows, len(sorted))])
	printRows(out, "All phases", compared)
	for _, line := range all.skips {
		fmt.Fprintln(out, "\nSkipped", line)
	}
	for _, line := range all.failures {
		fmt.Fprintln(out, "\n**FAILED**", line)
	}
}

// summarize prints one line for the rows of each title and scale.
func summarize(out io.Writer, rows []*row, title func(*row) string) {
	var keys []string
	groups := map[string][]*row{}
	for _, r := range rows {
		key := fmt.Sprintf("%s | %d", title(r), r.scale)
		if groups[key] == nil {
			keys = append(keys, key)
		}
		groups[key] = append(groups[key], r)
	}
	for _, key := range keys {
		aboveHalf, aboveOne, worst := 0, 0, 0.0
		for _, r := range groups[key] {
			if r.ratio() > 0.5 {
				aboveHalf++
			}
			if r.ratio() > 1 {
				aboveOne++
			}
			worst = max(worst, r.ratio())
		}
		fmt.Fprintf(out, "| %s | %d | %.2f | %d | %d | %.2f |\n", key, len(groups[key]), geometricMean(groups[key]), aboveHalf, aboveOne, worst)
	}
}

func printRows(out io.Writer, title string, rows []*row) {
	fmt.Fprintf(out, "\n## %s\n\nPairs are Peregrine / reference.\n\n", title)
	fmt.Fprint(out, "| phase | ratio | CPU per operation, µs | peak memory, MiB | longest stall, ms |\n|---|--:|--:|--:|--:|\n")
	for _, r := range rows {
		a, b := r.own, r.reference
		fmt.Fprintf(out, "| %s | %.2f | %.2f / %.2f | %.0f / %.0f | %d / %d |\n",
			r, r.ratio(), a.micros, b.micros, a.peakMiB, b.peakMiB, a.stall.Milliseconds(), b.stall.Milliseconds())
	}
}
