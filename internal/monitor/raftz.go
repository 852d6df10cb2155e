package monitor

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"

	"peregrine/internal/seams/survey"
)

// clusteredJetStream is a JetStream that can be a member of a cluster.
type clusteredJetStream interface {
	// Member returns nil for a single server.
	Member() survey.Member
	// MemberAccounts is Accounts with the options that matter only in a cluster. groups adds the names of raft groups,
	// and onlyLed leaves out the streams that other servers lead.
	MemberAccounts(q JetStreamQuery, groups, onlyLed bool) []any
	// SystemAccount returns the name of the account under which the meta group is shown.
	SystemAccount() string
}

// memberOf returns nil unless js is a member of a cluster. js may be nil.
func memberOf(js JetStream) survey.Member {
	if c, ok := js.(clusteredJetStream); ok {
		return c.Member()
	}
	return nil
}

type raftzRequest struct {
	Account string `json:"account"`
	Group   string `json:"group"`
}

func (r *raftzRequest) read(p *params) {
	r.Account, r.Group = p.values.Get("acc"), p.values.Get("group")
}

// raftz is the body of /raftz: groups by account and name.
type raftz map[string]map[string]*survey.Group

func (r *raftzRequest) answer(m *Monitor) (any, error) { return r.groups(m), nil }

func (r *raftzRequest) groups(m *Monitor) raftz {
	js := m.source.JetStream()
	member := memberOf(js)
	if member == nil {
		return raftz{}
	}
	system := js.(clusteredJetStream).SystemAccount()
	account, asked := cmp.Or(r.Account, system), r.Account
	if account == system {
		asked = ""
	}
	groups := member.Groups(asked)
	if r.Group != "" {
		maps.DeleteFunc(groups, func(name string, _ *survey.Group) bool { return name != r.Group })
	}
	if len(groups) == 0 {
		return raftz{}
	}
	return raftz{account: groups}
}

// serveRaftz answers with status 404 if there is no group; the service of the same name then has an empty body.
func (m *Monitor) serveRaftz(w http.ResponseWriter, r *http.Request) error {
	q, err := query(new(raftzRequest), r)
	if err != nil {
		return err
	}
	groups := q.groups(m)
	if len(groups) == 0 {
		text := "No Raft nodes returned, check supplied filters"
		if memberOf(m.source.JetStream()) == nil {
			text = "No Raft nodes registered"
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, text)
		return nil
	}
	text, err := json.MarshalIndent(groups, "", "   ")
	if err != nil {
		return err
	}
	setJSONHeaders(w)
	_, _ = w.Write(text) // fails only if the client has disconnected
	return nil
}
