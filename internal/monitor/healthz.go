package monitor

import (
	"encoding/json"
	"net/http"
	"time"
)

// health is the body of /healthz. Unlike all other bodies it is compact JSON.
type health struct {
	Status string        `json:"status"`
	Code   int           `json:"status_code,omitempty"`
	Error  string        `json:"error,omitempty"`
	Errors []healthError `json:"errors,omitempty"`
}

type healthError struct {
	Type     string `json:"type"`
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Kinds of health errors.
const (
	healthBadRequest = "BAD_REQUEST"
	healthConnection = "CONNECTION"
	healthJetStream  = "JETSTREAM"
	healthAccount    = "ACCOUNT"
	healthStream     = "STREAM"
	healthConsumer   = "CONSUMER"
)

// progressSource is a Source that watches the progress of the server's parts.
type progressSource interface {
	// Stuck describes the parts that make no progress.
	Stuck() []string
}

// haltingJetStream is a JetStream that can stop until the server restarts.
type haltingJetStream interface {
	// Halted returns the reason why a restart is needed, or "".
	Halted() string
}

// healthzRequest says which checks are made.
type healthzRequest struct {
	Enabled     bool   `json:"js-enabled"`
	EnabledOnly bool   `json:"js-enabled-only"`
	ServerOnly  bool   `json:"js-server-only"`
	MetaOnly    bool   `json:"js-meta-only"`
	Account     string `json:"account"`
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	Details     bool   `json:"details"`
	Remotes     bool   `json:"leaf-remotes-connected"`
	Gateways    bool   `json:"gateways-connected"`
	Operators   bool   `json:"operators-valid"`
}

func (r *healthzRequest) read(p *params) {
	r.Enabled, r.EnabledOnly = p.boolean("js-enabled"), p.boolean("js-enabled-only")
	r.ServerOnly, r.MetaOnly = p.boolean("js-server-only"), p.boolean("js-meta-only")
	r.Account, r.Stream, r.Consumer = p.values.Get("account"), p.values.Get("stream"), p.values.Get("consumer")
	r.Remotes, r.Details = p.boolean("leaf-remotes-connected"), p.boolean("details")
	r.Gateways = p.boolean("gateways-connected")
	r.Operators = p.boolean("operators-valid")
}

func (r *healthzRequest) answer(m *Monitor) (any, error) { return r.health(m), nil }

func (r *healthzRequest) health(m *Monitor) *health {
	code, errs := m.health(r)
	body := &health{Status: "ok", Code: code}
	switch {
	case len(errs) == 0:
		return body
	case r.Details:
		m.log.Warnf("Healthcheck failed: %d errors", len(errs))
		body.Status, body.Errors = "error", errs
		return body
	}
	m.log.Warnf("Healthcheck failed: %q", errs[0].Error)
	body.Status, body.Error = healthStatus(code), errs[0].Error
	return body
}

// healthStatus returns the field status for an HTTP status.
func healthStatus(code int) string {
	switch code {
	case http.StatusOK:
		return "ok"
	case http.StatusInternalServerError, http.StatusBadRequest:
		return "error"
	}
	return "unavailable"
}

// serveHealthz reports the result in the HTTP status. The service in the system
// account has it in the body instead.
func (m *Monitor) serveHealthz(w http.ResponseWriter, r *http.Request) error {
	q, err := query(new(healthzRequest), r)
	if err != nil {
		return err
	}
	if q.Enabled {
		m.log.Warnf("Healthcheck: js-enabled deprecated, use js-enabled-only instead")
	}
	body := q.health(m)
	code := body.Code
	body.Code = 0
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	setJSONHeaders(w)
	w.WriteHeader(code)
	_, _ = w.Write(text)
	return nil
}

// ownHealth makes the checks in the reference's order.
func (m *Monitor) ownHealth(r *healthzRequest) (code int, errs []healthError) {
	one := func(code int, kind, text string) (int, []healthError) {
		return code, []healthError{{Type: kind, Error: text}}
	}
	switch {
	case r.Stream != "" && r.Account == "":
		return one(http.StatusBadRequest, healthBadRequest, `"account" must not be empty when checking stream health`)
	case r.Consumer != "" && r.Stream == "":
		return one(http.StatusBadRequest, healthBadRequest, `"stream" must not be empty when checking consumer health`)
	}
	if err := m.source.Ready(); err != nil {
		return one(http.StatusInternalServerError, healthConnection, err.Error())
	}
	if source, ok := m.source.(progressSource); ok { // every kind of probe has to see this
		for _, text := range source.Stuck() {
			errs = append(errs, healthError{Type: healthConnection, Error: text})
		}
		if len(errs) > 0 {
			return http.StatusServiceUnavailable, errs
		}
	}
	if r.Remotes {
		for _, hub := range m.source.LostHubs() {
			errs = append(errs, healthError{Type: healthConnection, Error: "leafnode remote for " + hub + " is not connected"})
		}
		if len(errs) > 0 {
			return http.StatusServiceUnavailable, errs
		}
	}
	if r.Operators {
		if text := operatorsTrouble(m.source.Identity().OperatorClaims, time.Now()); text != "" {
			return one(http.StatusServiceUnavailable, healthConnection, text)
		}
	}
	js := m.source.JetStream()
	if halting, ok := js.(haltingJetStream); ok && !r.ServerOnly && (r.Enabled || r.EnabledOnly) && halting.Halted() != "" {
		return one(http.StatusServiceUnavailable, healthJetStream, halting.Halted())
	}
	if r.ServerOnly || js == nil || r.Enabled || r.EnabledOnly {
		return http.StatusOK, nil
	}
	if member := memberOf(js); member != nil && r.MetaOnly {
		if text := member.MetaTrouble(); text != "" {
			return one(http.StatusServiceUnavailable, healthJetStream, text)
		}
		return http.StatusOK, nil
	}
	code = http.StatusOK
	for _, t := range js.Troubles(r.Account, r.Stream, r.Consumer) {
		kind := healthJetStream
		switch {
		case t.Consumer != "":
			kind = healthConsumer
		case t.Stream != "":
			kind = healthStream
		case t.Account != "":
			kind = healthAccount
		}
		if code = http.StatusServiceUnavailable; t.Missing {
			code = http.StatusNotFound
		}
		errs = append(errs, healthError{Type: kind, Account: t.Account, Stream: t.Stream, Consumer: t.Consumer, Error: t.Text})
	}
	return code, errs
}
