package metrics

import (
	"math"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// section is a part of the table.
type section interface {
	gather(*scrape, *output)
}

// group has the metrics about rows of type T.
type group[T any] struct {
	title  string // for the documentation
	labels []string
	// rows calls add for each row, with the values of the labels.
	rows    func(s *scrape, add func(row T, labels ...string))
	metrics []metric[T]
}

// metric is one line of the table.
type metric[T any] struct {
	name      string
	kind      dto.MetricType
	help      string
	value     func(T) float64 // absent: the row has no series
	histogram func(T) *survey.Histogram
}

var absent = math.NaN()

func gauge[T any](name, help string, value func(T) float64) metric[T] {
	return metric[T]{name: name, kind: dto.MetricType_GAUGE, help: help, value: value}
}

func counter[T any](name, help string, value func(T) float64) metric[T] {
	return metric[T]{name: name, kind: dto.MetricType_COUNTER, help: help, value: value}
}

// untyped is for names of the exporter whose ending promtool would refuse for their type.
func untyped[T any](name, help string, value func(T) float64) metric[T] {
	return metric[T]{name: name, kind: dto.MetricType_UNTYPED, help: help, value: value}
}

func histogram[T any](name, help string, value func(T) *survey.Histogram) metric[T] {
	return metric[T]{name: name, kind: dto.MetricType_HISTOGRAM, help: help, histogram: value}
}

func one[T any](T) float64 { return 1 }

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// when returns v if the condition holds, and absent otherwise.
func when(condition bool, v float64) float64 {
	if condition {
		return v
	}
	return absent
}

func (g *group[T]) gather(s *scrape, out *output) {
	var rows []T
	var labels [][]*dto.LabelPair
	maker := newLabelMaker(g.labels)
	g.rows(s, func(row T, values ...string) {
		rows = append(rows, row)
		labels = append(labels, maker.pairs(values))
	})
	for i := range g.metrics {
		m := &g.metrics[i]
		if m.histogram != nil {
			for k, row := range rows {
				out.add(m.name, m.kind, m.help, &dto.Metric{Label: labels[k], Histogram: buckets(m.histogram(row))})
			}
			continue
		}
		series := make([]*dto.Metric, 0, len(rows))
		values := make([]number, len(rows))
		for k, row := range rows {
			if v := m.value(row); !math.IsNaN(v) {
				series = append(series, values[k].set(m.kind, labels[k], v))
			}
		}
		out.add(m.name, m.kind, m.help, series...)
	}
}

// number has the memory of one series with a single value, so that a family needs one allocation.
type number struct {
	series dto.Metric
	gauge  dto.Gauge
	value  float64
}

func (n *number) set(kind dto.MetricType, labels []*dto.LabelPair, v float64) *dto.Metric {
	n.series.Label = labels
	n.value = v
	switch kind {
	case dto.MetricType_COUNTER:
		n.series.Counter = &dto.Counter{Value: &n.value}
	case dto.MetricType_UNTYPED:
		n.series.Untyped = &dto.Untyped{Value: &n.value}
	default:
		n.gauge.Value = &n.value
		n.series.Gauge = &n.gauge
	}
	return &n.series
}

// buckets converts a histogram to seconds, with cumulative counts.
func buckets(h *survey.Histogram) *dto.Histogram {
	out := &dto.Histogram{SampleCount: new(uint64(h.Count())), SampleSum: new(h.Sum.Seconds())}
	below := int64(0)
	for i, bound := range h.Bounds {
		below += h.Counts[i]
		out.Bucket = append(out.Bucket, &dto.Bucket{UpperBound: new(bound.Seconds()), CumulativeCount: new(uint64(below))})
	}
	return out
}

// labelMaker makes the labels of the rows of a group. Rows that follow each other share the pairs
// that they have in common.
type labelMaker struct {
	names []string
	order []int // indexes of names, in the order of the alphabet
	last  []*dto.LabelPair
}

func newLabelMaker(names []string) *labelMaker {
	l := &labelMaker{names: names, order: make([]int, len(names)), last: make([]*dto.LabelPair, len(names))}
	for i := range l.order {
		l.order[i] = i
	}
	slices.SortFunc(l.order, func(a, b int) int { return strings.Compare(names[a], names[b]) })
	return l
}

// pairs takes one value for each name. It leaves out the empty ones.
func (l *labelMaker) pairs(values []string) []*dto.LabelPair {
	pairs := make([]*dto.LabelPair, 0, len(values))
	for _, i := range l.order {
		if values[i] == "" {
			continue
		}
		if l.last[i].GetValue() != values[i] {
			l.last[i] = &dto.LabelPair{Name: &l.names[i], Value: new(sample.Text(values[i]))}
		}
		pairs = append(pairs, l.last[i])
	}
	return pairs
}

// output collects the families of a scrape.
type output struct {
	prefix   string
	families []*dto.MetricFamily
	byName   map[string]*dto.MetricFamily // by the name in the table
}

func newOutput(prefix string) *output {
	return &output{prefix: prefix, byName: make(map[string]*dto.MetricFamily)}
}

// add adds series to a family. Two groups may have series of the same family.
func (o *output) add(name string, kind dto.MetricType, help string, series ...*dto.Metric) {
	if f := o.byName[name]; f != nil {
		f.Metric = append(f.Metric, series...)
		return
	}
	if len(series) == 0 {
		return
	}
	f := &dto.MetricFamily{Name: new(name), Type: &kind, Help: &help, Metric: series}
	if first, rest, _ := strings.Cut(name, "_"); o.prefix != "" && first != "peregrine" {
		*f.Name = o.prefix + "_" + rest
	}
	o.families = append(o.families, f)
	o.byName[name] = f
}
