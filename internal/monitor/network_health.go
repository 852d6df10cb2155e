package monitor

import (
	"net/http"

	"peregrine/internal/seams/survey"
)

// networkSource is a Source that watches the connections within its cluster.
type networkSource interface {
	PeerNetworks() []survey.PeerNetwork
}

func (m *Monitor) peerNetworks() []survey.PeerNetwork {
	if source, ok := m.source.(networkSource); ok {
		return source.PeerNetworks()
	}
	return nil
}

// health adds the faults of the network to a check without a scope. A restart does not fix them, so the checks for liveness and
// readiness leave them out. Hubs and gateways count only on request, because the outage of one site must not fail all others.
func (m *Monitor) health(r *healthzRequest) (code int, errs []healthError) {
	code, errs = m.ownHealth(r)
	scoped := r.ServerOnly || r.Enabled || r.EnabledOnly || r.MetaOnly || r.Account != ""
	if (scoped && !r.Remotes && !r.Gateways) || code == http.StatusBadRequest {
		return code, errs
	}
	for _, p := range m.peerNetworks() {
		fails := (p.Unhealthy && !scoped) || (p.ToHub && r.Remotes) || (p.Gateway && r.Gateways)
		switch {
		case !fails:
		case len(errs) > 0 && !r.Details: // only the first error is shown
			errs[0].Error += "; " + p.Fault
		default:
			errs = append(errs, healthError{Type: healthConnection, Error: "network: " + p.Fault})
		}
	}
	if code == http.StatusOK && len(errs) > 0 {
		code = http.StatusServiceUnavailable
	}
	return code, errs
}
