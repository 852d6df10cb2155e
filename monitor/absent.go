package monitor

import (
	"io"
	"net/http"
)

// These pages describe parts that this server does not have. Scrapers ask for them in
// any case, and would take an error for a broken server. So each page answers as
// nats-server does with that part switched off, and refuses the same wrong options.

type raftzRequest struct {
	Account string `json:"account"`
	Group   string `json:"group"`
}

func (*raftzRequest) read(*params)                 {}
func (*raftzRequest) answer(*Monitor) (any, error) { return block{}, nil }

// serveRaftz answers with status 404; the service of the same name has an empty body.
func (m *Monitor) serveRaftz(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(http.StatusNotFound)
	_, _ = io.WriteString(w, "No Raft nodes registered")
	return nil
}
