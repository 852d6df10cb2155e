package metrics

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"peregrine/internal/monitor/internal/findings"
	"peregrine/internal/monitor/internal/gzipped"
	"peregrine/internal/monitor/internal/sample"
)

// Options select the metrics.
type Options struct {
	// Limit is the number of rows of each kind that have series.
	Limit int
	// Prefix replaces "gnatsd" and "jetstream" at the beginning of the exporter's names, unless it
	// is empty.
	Prefix string
	// Connections adds series for single connections.
	Connections bool
}

// Handler returns the page.
func Handler(s *sample.Sampler, b *findings.Board, o Options) http.Handler {
	process := prometheus.NewRegistry()
	process.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return gzipped.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The table makes the library's families itself. A registry would copy and hash the labels of
		// every series, which takes ten times as long.
		all := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			families, err := process.Gather()
			families = append(families, gather(r.Context(), s, b, o)...)
			slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
			return families, err
		})
		promhttp.HandlerFor(all, promhttp.HandlerOpts{DisableCompression: true, ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
	}))
}

// gather returns the families of the table.
func gather(ctx context.Context, sampler *sample.Sampler, b *findings.Board, o Options) []*dto.MetricFamily {
	s := newScrape(sampler, b.Check(ctx, 0), o)
	out := newOutput(o.Prefix)
	for _, g := range table {
		g.gather(s, out)
	}
	return out.families
}
