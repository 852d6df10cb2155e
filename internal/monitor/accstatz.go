package monitor

import "time"

// accstatz is the body of /accstatz.
type accstatz struct {
	ServerID string        `json:"server_id"`
	Now      time.Time     `json:"now"`
	Accounts []AccountStat `json:"account_statz"`
}

// AccountStat holds the counters of an account.
type AccountStat struct {
	Account       string    `json:"acc"`
	Name          string    `json:"name"`
	Conns         int64     `json:"conns"`
	LeafNodes     int64     `json:"leafnodes"`
	TotalConns    int64     `json:"total_conns"`
	NumSubs       uint64    `json:"num_subscriptions"`
	Sent          DataStats `json:"sent"`
	Received      DataStats `json:"received"`
	SlowConsumers int64     `json:"slow_consumers"`
}

// DataStats count messages. Only the counters of accounts include messages of links
// between servers.
type DataStats struct {
	Msgs     int64      `json:"msgs"`
	Bytes    int64      `json:"bytes"`
	Gateways *LinkStats `json:"gateways,omitempty"`
	Routes   *LinkStats `json:"routes,omitempty"`
	Leafs    *LinkStats `json:"leafs,omitempty"`
}

// LinkStats count messages of one kind of links.
type LinkStats struct {
	Msgs  int64 `json:"msgs"`
	Bytes int64 `json:"bytes"`
}

// accstatzRequest selects accounts.
type accstatzRequest struct {
	Accounts []string `json:"accounts"` // empty is all accounts
	Unused   bool     `json:"include_unused"`
	one      bool     // the request's subject names the account
}

func (r *accstatzRequest) read(p *params) { r.Unused = p.boolean("unused") }

// everyAccount takes the place of an account's name in the subject of a request
// about all accounts.
const everyAccount = "PING"

func (r *accstatzRequest) restrict(account string) {
	r.one = true
	if account != everyAccount {
		r.Accounts = []string{account}
	}
}

func (r *accstatzRequest) answer(m *Monitor) (any, error) {
	stats := m.source.AccountStats(r.Accounts, r.Unused)
	if r.one && len(stats) == 0 && !r.Unused {
		return nil, ErrSilent
	}
	return &accstatz{ServerID: m.source.Identity().ID, Now: time.Now().UTC(), Accounts: append([]AccountStat{}, stats...)}, nil
}
