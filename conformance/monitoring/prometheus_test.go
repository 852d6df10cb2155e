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

// TestPrometheus lets Prometheus scrape four servers, and expects a result for each query of the
// Grafana dashboard.
func TestPrometheus(t *testing.T) {
	r := startRegion(t)
	loadShop(t, r)
	limited := start(t, "limited", "peregrine { memory_limit: 1GB }")
	trio := startTrio(t)
	rules, err := filepath.Abs("../../packaging/alerts.yml")
	check(t, err)
	address, config := harness.FreeAddress(t, "127.0.0.1"), harness.File(t, "prometheus", fmt.Sprintf(
		"global: {scrape_interval: 1s}\nrule_files: [%q]\nscrape_configs: [{job_name: peregrine, static_configs: [{targets: [%q, %q, %q, %q]}]}]",
		rules, r.store.Monitor, r.east[0].Monitor, limited.Monitor, trio.Servers[0].Monitor))
	harness.Run(t, harness.Peregrine, program(t, "prometheus"), "--config.file", config, "--storage.tsdb.path", t.TempDir(),
		"--web.listen-address", address).Await("Server is ready")

	text, err := os.ReadFile("../../packaging/grafana.json")
	check(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	check(t, json.Unmarshal(text, &dashboard))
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
