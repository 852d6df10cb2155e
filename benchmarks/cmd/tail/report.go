package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"peregrine/benchmarks/internal/rig"
)

var percentiles = []float64{50, 90, 99, 99.9, 99.99}

const (
	spikesListed = 5
	writesColumn = "background writes/s"
	cpuColumn    = "server CPU, % of a core"
)

// report holds all runs of a row.
type report struct {
	name, load, setting string
	variants            []rig.Variant
	results             rig.Results
	pooled              map[string][]time.Duration // the sorted latencies of all rounds, by variant
	spikes              map[string][]spike         // largest first
}

// spike is the slowest operation of a period in which the sender was behind its schedule.
type spike struct {
	latency time.Duration
	offset  time.Duration // of the intended send time, from the start of the run
	at      time.Time
	delayed int // operations in the period
	round   int
}

func (s samples) spikes(round int) (found []spike) {
	for i, latency := range s.latencies {
		if i == 0 || s.latencies[i-1] <= s.interval {
			found = append(found, spike{round: round})
		}
		current := &found[len(found)-1]
		current.delayed++
		if latency > current.latency {
			current.latency = latency
			current.at = s.due(i)
			current.offset = current.at.Sub(s.start)
		}
	}
	return found
}

// percentile returns the nearest-rank percentile in microseconds.
func percentile(sorted []time.Duration, p float64) float64 {
	const roundingError = 1e-6
	rank := int(math.Ceil(p/100*float64(len(sorted)) - roundingError))
	return float64(sorted[rank-1]) / 1e3
}

func column(p float64) string { return fmt.Sprintf("p%v µs", p) }

func (r *report) add(variant string, round int, s samples, err error) {
	if err != nil {
		r.results.Add(variant, nil, err)
		return
	}
	spikes := append(r.spikes[variant], s.spikes(round)...)
	slices.SortFunc(spikes, func(a, b spike) int { return cmp.Compare(b.latency, a.latency) })
	r.spikes[variant] = slices.Clone(spikes[:min(spikesListed, len(spikes))])

	slices.Sort(s.latencies)
	figures := rig.Figures{}
	for _, p := range percentiles {
		figures[column(p)] = percentile(s.latencies, p)
	}
	if s.writeRate > 0 {
		figures[writesColumn] = s.writeRate
	}
	if s.cores > 0 {
		figures[cpuColumn] = 100 * s.cores
	}
	r.results.Add(variant, figures, nil)
	r.pooled[variant] = append(r.pooled[variant], s.latencies...)
	slices.Sort(r.pooled[variant])
}

func (r *report) print() {
	fmt.Printf("\n## %s\n\n%s, %s. Percentiles are of all rounds together; * marks those with fewer than ten slower samples.\n\n",
		r.name, r.load, r.setting)
	var columns []string
	for _, p := range percentiles {
		columns = append(columns, column(p))
	}
	rig.PrintHead(slices.Concat([]string{"variant", "samples"}, columns, []string{"max µs", writesColumn, cpuColumn})...)
	for _, v := range r.variants {
		rig.PrintRow(r.cells(v.Name)...)
	}
	r.results.PrintRatios(slices.DeleteFunc(slices.Clone(r.variants), isControl), columns...)
	fmt.Println()
	rig.PrintHead("largest spikes", "µs", "round", "at s", "time", "operations affected")
	for _, v := range r.variants {
		for _, s := range r.spikes[v.Name] {
			fmt.Printf("| %s | %d | %d | %.3f | %s | %d |\n",
				v, s.latency.Microseconds(), s.round+1, s.offset.Seconds(), s.at.Format("15:04:05.000"), s.delayed)
		}
	}
}

func (r *report) cells(variant string) []string {
	all := r.pooled[variant]
	cells := []string{variant, fmt.Sprint(len(all))}
	if len(all) == 0 {
		return cells
	}
	for _, p := range percentiles {
		cell := fmt.Sprintf("%.0f", percentile(all, p))
		if math.Round(float64(len(all))*(1-p/100)) < 10 {
			cell += "*"
		}
		cells = append(cells, cell)
	}
	cells = append(cells, fmt.Sprintf("%.0f", percentile(all, 100)))
	for _, column := range []string{writesColumn, cpuColumn} {
		cell := "–"
		if value, ok := r.results.Median(variant, column); ok {
			cell = fmt.Sprintf("%.0f", value)
		}
		cells = append(cells, cell)
	}
	return cells
}
