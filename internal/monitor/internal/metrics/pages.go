package metrics

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// pageMetrics turns every number of /varz, /subsz and /routez into a metric that is named by its
// path, as the exporter does. So a new field of these pages needs no line here.
type pageMetrics struct{}

// pageHelp describes the fields that dashboards and alerts use most.
var pageHelp = []struct{ name, help string }{
	{"gnatsd_varz_connections", "Open client connections."},
	{"gnatsd_varz_total_connections", "Client connections since the start."},
	{"gnatsd_varz_max_connections", "Limit of client connections."},
	{"gnatsd_varz_subscriptions", "Subscriptions."},
	{"gnatsd_varz_in_msgs", "Messages received since the start."},
	{"gnatsd_varz_in_bytes", "Bytes of these messages."},
	{"gnatsd_varz_out_msgs", "Messages sent since the start."},
	{"gnatsd_varz_out_bytes", "Bytes of these messages."},
	{"gnatsd_varz_slow_consumers", "Slow consumers since the start."},
	{"gnatsd_varz_cpu", "Percent of one CPU since the previous request."},
	{"gnatsd_varz_mem", "Resident memory in bytes."},
	{"gnatsd_varz_start", "Unix time of the start, in milliseconds."},
	{"gnatsd_varz_server_name", "Always 1; the label value has the name. Versions, ids and other names have the same form."},
	{"gnatsd_varz_jetstream_stats_memory", "Size of all streams in memory, in bytes."},
	{"gnatsd_varz_jetstream_stats_storage", "Size of all file-backed streams, in bytes."},
	{"gnatsd_varz_jetstream_config_max_memory", "max_memory_store."},
	{"gnatsd_varz_jetstream_config_max_storage", "max_file_store."},
	{"gnatsd_varz_jetstream_stats_api_total", "Requests to the JetStream API since the start."},
	{"gnatsd_varz_jetstream_stats_api_errors", "Such requests that have failed."},
	{"gnatsd_subsz_num_subscriptions", "Subscriptions."},
	{"gnatsd_routez_num_routes", "Routes."},
}

// skippedFields have no metric. The exporter skips all of them except the first, whose figures
// have names of their own.
var skippedFields = []string{
	"peregrine", "leaf", "trusted_operators_claim", "cluster_tls_timeout", "cluster_cluster_port", "cluster_auth_timeout",
	"gateway_port", "gateway_auth_timeout", "gateway_tls_timeout", "gateway_connect_retries",
}

// textFields are the keys of the texts that have a metric.
var textFields = []string{"server_id", "server_name", "version", "domain", "leader", "name", "start", "config_load_time"}

// notInName matches the parts of a path that become one underscore. Some keys come from the
// configuration file, such as those in metadata.
var notInName = regexp.MustCompile(`[^a-zA-Z0-9]+`)

func (pageMetrics) gather(s *scrape, out *output) {
	for page, body := range s.sampler.Pages(s.js.Value) {
		var fields map[string]any
		if text, err := json.Marshal(body); err != nil || json.Unmarshal(text, &fields) != nil {
			continue // the page itself would fail, too
		}
		f := flattener{page: page, id: s.server.ID, out: out, labels: newLabelMaker([]string{"server_id", "value"})}
		f.object("", fields)
	}
}

// flattener makes the metrics of one page.
type flattener struct {
	page, id string
	out      *output
	labels   *labelMaker
}

// object adds the fields of the object at the given path.
func (f *flattener) object(path string, fields map[string]any) {
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		name := strings.Trim(path+"_"+strings.Trim(notInName.ReplaceAllString(key, "_"), "_"), "_")
		if slices.Contains(skippedFields, name) {
			continue
		}
		switch v := fields[key].(type) {
		case float64:
			f.add(name, v, "")
		case map[string]any:
			f.object(name, v)
		case string:
			if !slices.Contains(textFields, key) {
				continue
			}
			if at, err := time.Parse(time.RFC3339Nano, v); err == nil {
				f.add(name, float64(at.UnixMilli()), "")
			} else {
				f.add(name, 1, v)
			}
		}
	}
}

func (f *flattener) add(field string, value float64, text string) {
	name := "gnatsd_" + f.page + "_" + field
	if f.out.byName[name] != nil {
		return // two keys yield the same name
	}
	help := "The field " + field + " of /" + f.page + "."
	kind := dto.MetricType_GAUGE
	for _, h := range pageHelp {
		if h.name == name {
			help = h.help
		}
	}
	if strings.HasSuffix(name, "_total") {
		kind = dto.MetricType_UNTYPED
	}
	f.out.add(name, kind, help, new(number).set(kind, f.labels.pairs([]string{f.id, text}), value))
}
