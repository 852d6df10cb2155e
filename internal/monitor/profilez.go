package monitor

import (
	"bytes"
	"encoding/json"
	"expvar"
	"fmt"
	"net/http"
	"runtime/pprof"
	"time"
)

// profileMax is the maximum duration of a CPU profile.
const profileMax = 15 * time.Second

// profilezRequest asks for a Go profile of this process.
type profilezRequest struct {
	Name     string        `json:"name"`
	Debug    int           `json:"debug"`
	Duration time.Duration `json:"duration"` // of a CPU profile
}

func (*profilezRequest) read(*params) {}

// profilez is the answer: a profile, or an error.
type profilez struct {
	Profile []byte `json:"profile"`
	Error   string `json:"error"`
}

// answer returns when the profile is complete.
func (r *profilezRequest) answer(*Monitor) (any, error) {
	var out bytes.Buffer
	if err := r.write(&out); err != nil {
		return &profilez{Error: err.Error()}, nil
	}
	return &profilez{Profile: out.Bytes()}, nil
}

func (r *profilezRequest) write(out *bytes.Buffer) error {
	switch r.Name {
	case "":
		return fmt.Errorf("Profile name not specified") //nolint:staticcheck // these texts are the reference's
	case "cpu":
		if r.Duration <= 0 || r.Duration > profileMax {
			return fmt.Errorf("Duration %s should be between 0s and 15s", r.Duration) //nolint:staticcheck
		}
		if err := pprof.StartCPUProfile(out); err != nil {
			return fmt.Errorf("Failed to start CPU profile: %w", err) //nolint:staticcheck
		}
		time.Sleep(r.Duration)
		pprof.StopCPUProfile()
		return nil
	}
	profile := pprof.Lookup(r.Name)
	if profile == nil {
		return fmt.Errorf("Profile %q not found", r.Name) //nolint:staticcheck
	}
	if err := profile.WriteTo(out, r.Debug); err != nil {
		return fmt.Errorf("Profile %q error: %w", r.Name, err) //nolint:staticcheck
	}
	return nil
}

// expvarzRequest has no options.
type expvarzRequest struct{}

func (*expvarzRequest) read(*params) {}

// expvarz is the state of the program's memory, and its arguments.
type expvarz struct {
	Memory    json.RawMessage `json:"memstats"`
	Arguments json.RawMessage `json:"cmdline"`
}

func (*expvarzRequest) answer(*Monitor) (any, error) {
	value := func(name string) json.RawMessage { return json.RawMessage(expvar.Get(name).String()) }
	return &expvarz{value("memstats"), value("cmdline")}, nil
}

// serveVariables shows the program's arguments and the state of its memory.
func (m *Monitor) serveVariables(w http.ResponseWriter, r *http.Request) error {
	expvar.Handler().ServeHTTP(w, r)
	return nil
}
