//go:build prometheus

package monitoring

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

func program(t *testing.T, name string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("this test needs %s (on Debian: apt-get install prometheus)", name)
	}
	return path
}

func TestPromtool(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", "../../packaging/alerts.yml"}, {"test", "rules", "testdata/alerts_test.yml"}} {
		if out, err := exec.Command(program(t, "promtool"), args...).CombinedOutput(); err != nil {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
	r := startRegion(t)
	fill(t, r.store)
	for _, s := range []*harness.Server{r.store, r.east[0], startTrio(t).Servers[0]} {
		cmd := exec.Command(program(t, "promtool"), "check", "metrics")
		cmd.Stdin = bytes.NewReader(get(t, "http://"+s.Monitor+"/metrics"))
		out, err := cmd.CombinedOutput()
		if err != nil && len(out) == 0 {
			t.Error(err)
		}
		for line := range strings.Lines(string(out)) {
			if !strings.Contains(line, "_active_duration_ns metric names should not contain abbreviated units") { // two names of the exporter
				t.Error(line)
			}
		}
	}
}

// Each alert is silent before its incident, and fires at the end.
func TestPromtoolFiresEachAlert(t *testing.T) {
	series := defaultSeries(t)
	split := func(line string) (name, value string) {
		at := strings.LastIndexByte(line, ' ')
		return line[:at], strings.Replace(line[at+1:], "e+", "e", 1)
	}
	rules, err := filepath.Abs("../../packaging/alerts.yml")
	harness.Must(t, err)
	var text strings.Builder
	fmt.Fprintf(&text, "rule_files: [%q]\ntests:\n", rules)
	for alert, rule := range shippedAlerts(t) {
		c := incidents[alert]
		if c.limit != "" {
			_, limit := split(series[c.limit][0])
			c.course = strings.ReplaceAll(c.course, "LIMIT", limit)
		}
		text.WriteString("- interval: 1m\n  input_series:\n")
		for _, metric := range slices.Compact(slices.Sorted(slices.Values(metricName.FindAllString(rule, -1)))) {
			for _, line := range series[metric] {
				name, value := split(line)
				course := value + "x130"
				if metric == "peregrine_start_time_seconds" {
					course = "0x130" // the clock of promtool begins at 0
				} else if c.metric == metric || c.metric == name {
					course = c.course
				}
				fmt.Fprintf(&text, "  - {series: %q, values: %q}\n", name, course)
			}
		}
		fmt.Fprintf(&text, "  promql_expr_test:\n  - {expr: %q, eval_time: 60m, exp_samples: []}\n"+
			"  - {expr: %[1]q, eval_time: 130m, exp_samples: [{labels: '{}', value: 1}]}\n",
			fmt.Sprintf(`max(ALERTS{alertstate="firing", alertname="Peregrine%s"})`, alert))
	}
	out, err := exec.Command(program(t, "promtool"), "test", "rules", harness.File(t, "cases", text.String())).CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestPrometheus lets Prometheus scrape four servers, and expects a result for each query of the
// Grafana dashboard.
func TestPrometheus(t *testing.T) {
	r := startRegion(t)
	loadShop(t, r)
	limited := start(t, "limited", "peregrine { memory_limit: 1GB }")
	trio := startTrio(t)
	rules, err := filepath.Abs("../../packaging/alerts.yml")
	harness.Must(t, err)
	address, config := harness.FreeAddress(t, "127.0.0.1"), harness.File(t, "prometheus", fmt.Sprintf(
		"global: {scrape_interval: 1s}\nrule_files: [%q]\nscrape_configs: [{job_name: peregrine, static_configs: [{targets: [%q, %q, %q, %q]}]}]",
		rules, r.store.Monitor, r.east[0].Monitor, limited.Monitor, trio.Servers[0].Monitor))
	harness.Run(t, harness.Peregrine, program(t, "prometheus"), "--config.file", config, "--storage.tsdb.path", t.TempDir(),
		"--web.listen-address", address).Await("Server is ready")

	text, err := os.ReadFile("../../packaging/grafana.json")
	harness.Must(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	harness.Must(t, json.Unmarshal(text, &dashboard))
	queries := []string{`sum(up{job="peregrine"}) == 4`, `peregrine_consumer_stalled_seconds{consumer_name="archive"}`}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, strings.NewReplacer("$instance", ".+", "$__rate_interval", "1m", "$__range", "1h").Replace(target.Expr))
		}
	}
	for _, query := range queries {
		harness.Poll(t, "a result of "+query, func() bool {
			return bytes.Contains(get(t, "http://"+address+"/api/v1/query?query="+url.QueryEscape(query)), []byte(`"value"`))
		})
	}
}
