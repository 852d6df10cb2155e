package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"
)

const peregrineName = "Peregrine"

// A sample is the cost of one phase in one run.
type sample struct {
	micros      float64 // CPU time of all servers for one operation
	residentMiB float64 // peak memory of all servers
	privateMiB  float64
	stall       time.Duration // longest wait of a bystander
}

// A row has the least CPU time and the least memory of a phase. The stall is from the run with the least CPU time.
type row struct {
	phase          string
	setting        setting
	scale          int
	own, reference sample
}

func (r *row) ratio() float64 { return r.own.micros / r.reference.micros }

func (r *row) privateRatio() float64 { return r.own.privateMiB / r.reference.privateMiB }

func (r *row) residentRatio() float64 { return r.own.residentMiB / r.reference.residentMiB }

func (r *row) String() string { return scaled(r.phase, r.scale) }

func scaled(phase string, scale int) string {
	if scale == 1 {
		return phase
	}
	return fmt.Sprintf("%s × %d", phase, scale)
}

// results collects the phases of all runs.
type results struct {
	rows      []*row
	failures  []string
	latencies latencies        // instead of rows, with -latency
	skipped   map[string]error // by workload
}

func (all *results) skip(workload string, reason error) {
	if all.skipped == nil {
		all.skipped = map[string]error{}
	}
	all.skipped[workload] = reason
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
	if least.micros == 0 {
		*least = s
	}
	if s.micros < least.micros {
		least.micros, least.stall = s.micros, s.stall
	}
	least.residentMiB = min(least.residentMiB, s.residentMiB)
	least.privateMiB = min(least.privateMiB, s.privateMiB)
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

func geometricMean[R any](rows []R, value func(R) float64) float64 {
	sum := 0.0
	for _, r := range rows {
		sum += math.Log(value(r))
	}
	return math.Exp(sum / float64(len(rows)))
}

// worstRows is the length of the report's list of the worst phases.
const worstRows = 20

func (all *results) print(out io.Writer) {
	fmt.Fprint(out, "\n## Summary\n\nA ratio is Peregrine's CPU time for an operation, divided by the reference's.\n")
	fmt.Fprint(out, "The columns of memory have the geometric mean and the worst of the ratios of its peaks.\n\n")
	printHead(out, "workloads", "scale", "phases", "geometric mean", "above 0.5", "above 1", "worst", "private memory", "resident memory")
	sorted, compared := all.sorted(), all.compared()
	summarize(out, compared, func(r *row) string { return r.setting.title })
	summarize(out, sorted, func(*row) string { return "**all against nats-server**" })
	printRows(out, "Worst phases", sorted[:min(worstRows, len(sorted))])
	slices.SortStableFunc(sorted, func(a, b *row) int { return cmp.Compare(b.privateRatio(), a.privateRatio()) })
	printRows(out, "Worst phases by peak private memory", sorted[:min(worstRows, len(sorted))])
	printRows(out, "All phases", compared)
}

func (all *results) printProblems(out io.Writer) {
	for _, workload := range slices.Sorted(maps.Keys(all.skipped)) {
		fmt.Fprintf(out, "\nSkipped %s: %v\n", workload, all.skipped[workload])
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
		group := groups[key]
		fmt.Fprintf(out, "| %s | %d | %.2f | %d | %d | %.2f | %s | %s |\n", key, len(group), geometricMean(group, (*row).ratio),
			aboveHalf, aboveOne, worst, meanAndWorst(group, (*row).privateRatio), meanAndWorst(group, (*row).residentRatio))
	}
}

func meanAndWorst(rows []*row, ratio func(*row) float64) string {
	worst := slices.MaxFunc(rows, func(a, b *row) int { return cmp.Compare(ratio(a), ratio(b)) })
	return fmt.Sprintf("%.2f; %.2f", geometricMean(rows, ratio), ratio(worst))
}

func printRows(out io.Writer, title string, rows []*row) {
	fmt.Fprintf(out, "\n## %s\n\nPairs are Peregrine / reference.\n\n", title)
	printHead(out, "phase", "ratio", "CPU per operation, µs", "peak private memory, MiB", "resident, MiB", "longest stall, ms")
	for _, r := range rows {
		a, b := r.own, r.reference
		fmt.Fprintf(out, "| %s | %.2f | %.2f / %.2f | %.1f / %.1f | %.0f / %.0f | %d / %d |\n", r, r.ratio(), a.micros, b.micros,
			a.privateMiB, b.privateMiB, a.residentMiB, b.residentMiB, a.stall.Milliseconds(), b.stall.Milliseconds())
	}
}
