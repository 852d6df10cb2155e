package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"time"
)

// Schema names the format of reports. Readers refuse another major version; new
// fields do not change it.
const Schema = "peregrine-bench/1"

// Report is a complete set of measurements in the form of a file.
type Report struct {
	Schema      string           `json:"schema"`
	When        time.Time        `json:"when"`
	Command     string           `json:"command"`
	Environment Environment      `json:"environment"`
	Seats       []Seat           `json:"seats"` // A, then B if there is one
	Settings    Settings         `json:"settings"`
	Metrics     []Metric         `json:"metrics"`
	Percentiles []float64        `json:"percentiles"` // of latency curves
	Scenarios   []ScenarioReport `json:"scenarios"`
	// OtherCores is the CPU use of processes other than server and generator,
	// in cores: the median over all runs. A value above disturbedCores means
	// that the machine was busy.
	OtherCores float64 `json:"other_cores"`
}

const disturbedCores = 0.15

// Seat is one of the servers compared.
type Seat struct {
	Name    string   `json:"name"`
	Version string   `json:"version"` // output of --version, with the revision
	Args    []string `json:"args,omitempty"`
}

// Settings are the settings of the measurement.
type Settings struct {
	Pairs       int     `json:"pairs"`
	Duration    float64 `json:"duration_s"`
	Warmup      float64 `json:"warmup_s"`
	WindowBytes int     `json:"window_bytes"`
	Readers     int     `json:"readers"`
	Seed        uint64  `json:"seed"`
	Scale       float64 `json:"scale,omitempty"` // of the scenarios of real work; 0: their full size
	ServerCPUs  []int   `json:"server_cpus,omitempty"`
	ClientCPUs  []int   `json:"client_cpus,omitempty"`
}

// ScenarioReport holds the figures of one scenario. A and B have one number per
// pair, in the order of the pairs. Order names the seat that began each pair.
type ScenarioReport struct {
	Name    string               `json:"name"`
	Title   string               `json:"title"`
	Doc     string               `json:"doc"`
	Group   string               `json:"group"`
	Main    string               `json:"main"`
	Sync    string               `json:"sync"`           // data that was on disk before an acknowledgement
	Note    string               `json:"note,omitempty"` // placement on CPUs, or the file system
	Order   string               `json:"order,omitempty"`
	Dropped int                  `json:"dropped_pairs,omitempty"`
	A       map[string][]float64 `json:"a,omitempty"`
	B       map[string][]float64 `json:"b,omitempty"`
	Ratio   map[string]Spread    `json:"ratio,omitempty"` // A/B, or A-B for differences
	CurveA  []float64            `json:"curve_a_us,omitempty"`
	CurveB  []float64            `json:"curve_b_us,omitempty"`
	Ceiling map[string]float64   `json:"ceiling,omitempty"`
	Skipped string               `json:"skipped,omitempty"`
	Error   string               `json:"error,omitempty"`
}

// add appends one comparison.
func (r *Report) add(c Comparison) *ScenarioReport {
	s := ScenarioReport{
		Name: c.Scenario.Name, Title: c.Scenario.Title, Doc: c.Scenario.Doc, Group: c.Scenario.Group,
		Main: c.Scenario.Main, Sync: syncTexts[c.Scenario.syncing()], Skipped: c.Skipped, Dropped: c.Dropped, Ceiling: c.Ceiling,
		CurveA: latencyCurve(c.A), CurveB: latencyCurve(c.B),
	}
	if s.Group == groupReal && r.Settings.Scale > 0 {
		s.Title += fmt.Sprintf(" (at %.3g %% of the size)", 100*r.Settings.Scale)
	}
	if len(c.A) > 0 {
		s.Note = c.A[0].note
	}
	if c.Err != nil {
		s.Error = c.Err.Error()
	}
	if len(c.B) > 0 {
		for _, bFirst := range c.BFirst {
			s.Order += map[bool]string{false: "A", true: "B"}[bFirst]
		}
	}
	s.A, s.B, s.Ratio = map[string][]float64{}, map[string][]float64{}, map[string]Spread{}
	for _, m := range Metrics {
		a, b := column(c.A, m.Name), column(c.B, m.Name)
		if len(a) > 0 {
			s.A[m.Name] = a
		}
		if len(b) > 0 {
			s.B[m.Name] = b
		}
		if q := ratios(m, a, b); len(q) > 0 {
			s.Ratio[m.Name] = spreadOf(q)
		}
	}
	r.Scenarios = append(r.Scenarios, s)
	r.OtherCores = r.overall(othersCores)
	return &r.Scenarios[len(r.Scenarios)-1]
}

// overall returns the median of a metric over all runs of both servers.
func (r *Report) overall(metric string) float64 { return spreadOf(r.samples(metric)).Median }

func (r *Report) samples(metric string) (all []float64) {
	for _, s := range r.Scenarios {
		all = append(append(all, s.A[metric]...), s.B[metric]...)
	}
	return all
}

// disturbed reports whether other processes or the host have disturbed most runs.
func (r *Report) disturbed() bool {
	return r.OtherCores > disturbedCores || r.overall(stolenPct) > stolenMax
}

// quietness describes how much other processes and the host disturbed the measurement.
func (r *Report) quietness() string {
	text := fmt.Sprintf("other processes used %.2f cores meanwhile", r.OtherCores)
	if len(r.samples(othersCores)) == 0 {
		text = "the load of other processes was not measured"
	}
	if stolen := r.overall(stolenPct); stolen > 0 {
		text += fmt.Sprintf(", and the host took %.1f %% of the time", stolen)
	}
	if r.disturbed() {
		text += ": a busy machine, so read the ratios and CPU per message, not the absolute figures"
	}
	dropped := 0
	for _, s := range r.Scenarios {
		dropped += s.Dropped
	}
	if dropped > 0 {
		text += "; " + droppedText(dropped)
	}
	return text
}

func droppedText(pairs int) string {
	return fmt.Sprintf("pairs that do not count because the host took more than %d %% of the time: %d", stolenMax, pairs)
}

// mainMetric returns the metric that matters most in the scenario.
func (s *ScenarioReport) mainMetric() Metric { return metricNamed(s.Main) }

func metricNamed(name string) Metric {
	i := slices.IndexFunc(Metrics, func(m Metric) bool { return m.Name == name })
	if i < 0 {
		return Metric{Name: name, Title: name}
	}
	return Metrics[i]
}

// wirePercent returns A's rate in percent of the relay's. ok is false if the
// relay was not measured.
func (s *ScenarioReport) wirePercent(seat map[string][]float64) (percent float64, ok bool) {
	ceiling, have := s.Ceiling["msgs_per_s"], len(seat["msgs_per_s"]) > 0
	if ceiling == 0 || !have || s.Group == groupLatency { // the rate of latency scenarios is fixed
		return 0, false
	}
	return 100 * spreadOf(seat["msgs_per_s"]).Median / ceiling, true
}

func (r *Report) twoSided() bool { return len(r.Seats) == 2 }

// Save writes the report as JSON.
func (r *Report) Save(path string) error {
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}

// LoadReport reads a report that Save has written.
func LoadReport(path string) (*Report, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &Report{}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if r.Schema != Schema {
		return nil, fmt.Errorf("%s: %w: it has %q, this program reads %q", path, errSchema, r.Schema, Schema)
	}
	return r, nil
}

// joinReports joins several reports into one. They must have different
// scenarios, and the same servers, settings and machine. The scenarios get the
// order of the catalogue.
func joinReports(paths []string) (*Report, error) {
	var all *Report
	for _, path := range paths {
		r, err := LoadReport(path)
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = r
			continue
		}
		if !reflect.DeepEqual(r.Seats, all.Seats) || !reflect.DeepEqual(r.Settings, all.Settings) || r.Environment != all.Environment {
			return nil, fmt.Errorf("%s was measured with other servers or settings, or elsewhere, than %s", path, paths[0])
		}
		for i := range r.Scenarios {
			if name := r.Scenarios[i].Name; all.scenario(name) != nil {
				return nil, fmt.Errorf("%s: scenario %s is in an earlier report too", path, name)
			}
		}
		all.Scenarios = append(all.Scenarios, r.Scenarios...)
		all.Command += "; " + r.Command
	}
	names := map[string]int{}
	for i, s := range catalogue {
		names[s.Name] = i
	}
	slices.SortStableFunc(all.Scenarios, func(a, b ScenarioReport) int { return names[a.Name] - names[b.Name] })
	all.OtherCores = all.overall(othersCores)
	return all, nil
}

var errSchema = errors.New("another report format")
