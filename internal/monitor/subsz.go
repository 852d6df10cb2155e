package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// figures describe a subscription index. The fields have nats-server's order.
type figures struct {
	Subscriptions uint64  `json:"num_subscriptions"`
	Cached        uint64  `json:"num_cache"`
	Inserts       uint64  `json:"num_inserts"`
	Removes       uint64  `json:"num_removes"`
	Matches       uint64  `json:"num_matches"`
	CacheHitRate  float64 `json:"cache_hit_rate"`
	MaxFanout     int     `json:"max_fanout"`
	AvgFanout     float64 `json:"avg_fanout"`
}

func (f *figures) set(i Interest) {
	f.Subscriptions, f.Cached = i.Subscriptions, uint64(max(i.Cached, 0))
	f.Inserts, f.Removes, f.Matches = i.Inserts, i.Removes, i.Matches
	if i.Matches > 0 {
		f.CacheHitRate = float64(i.CacheHits) / float64(i.Matches)
	}
	f.MaxFanout, f.AvgFanout = i.MaxFanout, i.AvgFanout
}

// subsz is the body of /subsz. The fields have nats-server's order.
type subsz struct {
	ServerID string    `json:"server_id"`
	Now      time.Time `json:"now"`
	figures
	Total  int       `json:"total"`
	Offset int       `json:"offset"`
	Limit  int       `json:"limit"`
	List   []subInfo `json:"subscriptions_list,omitzero"` // nil unless it was asked for
}

// subszRequest selects subscriptions. The figures are those of one account or
// of all.
type subszRequest struct {
	List    bool   `json:"subscriptions"`
	Account string `json:"account"`
	Test    string `json:"test"` // selects subscriptions that receive this subject
	page
}

func (r *subszRequest) read(p *params) {
	r.List, r.page = p.boolean("subs"), p.page()
	r.Account, r.Test = p.values.Get("acc"), p.values.Get("test")
}

func (r *subszRequest) restrict(account string) { r.Account, r.List = account, true }

func (r *subszRequest) answer(m *Monitor) (any, error) {
	r.page.complete()
	if r.Test != "" && !isLiteral(r.Test) {
		return nil, fmt.Errorf("invalid test subject, must be valid publish subject: %s", r.Test)
	}
	body := &subsz{ServerID: m.source.Identity().ID, Now: time.Now().UTC(), Offset: r.Offset, Limit: r.Limit}
	if r.List { // tools expect the list, because with nats-server it has at least the server's own subscriptions
		body.List = []subInfo{}
	}
	if interest, known := m.source.Interest(r.Account); known {
		body.set(interest)
		if r.List {
			conns := m.collect(Query{Subscriptions: true, Account: r.Account}, r.gone)
			body.setList(slices.DeleteFunc(conns, func(c Conn) bool { return c.Kind != "" }), r) // /leafz has the interest of links
		}
	}
	return body, nil
}

// setList shows the subscriptions that r selects.
func (b *subsz) setList(conns []Conn, r *subszRequest) {
	var all []subInfo
	for _, c := range conns {
		account := cmp.Or(c.Account, globalAccount)
		if r.Account != "" && r.Account != account {
			continue
		}
		for _, s := range c.Subs {
			if r.Test != "" && !collide(s.Subject, r.Test) {
				continue
			}
			all = append(all, subInfo{
				Account: account, AccountTag: cmp.Or(c.AccountTag, account), Subject: s.Subject, Queue: s.Queue,
				SID: s.SID, Msgs: s.Delivered, Max: s.Max, CID: c.ID,
			})
		}
	}
	slices.SortStableFunc(all, func(x, y subInfo) int {
		return cmp.Or(cmp.Compare(x.CID, y.CID), cmp.Compare(x.SID, y.SID), cmp.Compare(x.Subject, y.Subject))
	})
	from, to := r.bounds(len(all))
	b.List, b.Total = append(b.List, all[from:to]...), len(all)
}

// isLiteral reports whether clients may publish to subject: no token is empty
// or a wildcard.
func isLiteral(subject string) bool {
	for token := range strings.SplitSeq(subject, ".") {
		if token == "" || token == "*" || token == ">" || strings.ContainsAny(token, " \t\r\n\f") {
			return false
		}
	}
	return true
}

// collide reports whether some subject matches both patterns.
func collide(a, b string) bool {
	for {
		x, aRest, aMore := strings.Cut(a, ".")
		y, bRest, bMore := strings.Cut(b, ".")
		switch {
		case x == ">" || y == ">":
			return true
		case x != "*" && y != "*" && x != y || aMore != bMore:
			return false
		case !aMore:
			return true
		}
		a, b = aRest, bRest
	}
}
