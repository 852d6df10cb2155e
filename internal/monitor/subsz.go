package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/sublist"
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
	if r.Test != "" && !sublist.IsValidPublishSubject(r.Test) {
		return nil, fmt.Errorf("invalid test subject, must be valid publish subject: %s", r.Test)
	}
	body := &subsz{ServerID: m.source.Identity().ID, Now: time.Now().UTC(), Offset: r.Offset, Limit: r.Limit}
	if r.List { // tools expect the list, because with nats-server it has at least the server's own subscriptions
		body.List = []subInfo{}
	}
	if interest, known := m.source.Interest(r.Account); known {
		body.set(interest)
		if r.List {
			body.setList(m.collect(Query{Subscriptions: true, Account: r.Account}, r.gone), r)
		}
	}
	return body, nil
}

// setList shows the subscriptions that r selects. It sorts only those of the connections on the page.
func (b *subsz) setList(conns []*Conn, r *subszRequest) {
	excludes := func(c *Conn) bool { // /leafz has the interest of links
		return c.Kind != "" || (r.Account != "" && r.Account != cmp.Or(c.Account, globalAccount))
	}
	chosen := slices.DeleteFunc(conns, excludes)
	slices.SortFunc(chosen, ascending(byCID))
	for _, c := range chosen {
		if r.Test != "" {
			c.Subs = slices.DeleteFunc(c.Subs, func(s Sub) bool { return !sublist.SubjectsCollide(s.Subject, r.Test) })
		}
		b.Total += len(c.Subs)
	}
	from, to := r.bounds(b.Total)
	b.List = slices.Grow(b.List, to-from)
	for _, c := range chosen {
		if from < len(c.Subs) && to > 0 {
			slices.SortFunc(c.Subs, func(x, y Sub) int { return cmp.Or(cmp.Compare(x.SID, y.SID), cmp.Compare(x.Subject, y.Subject)) })
			account := cmp.Or(c.Account, globalAccount)
			for _, s := range c.Subs[max(from, 0):min(to, len(c.Subs))] {
				b.List = append(b.List, subInfo{
					Account: account, AccountTag: cmp.Or(c.AccountTag, account), Subject: s.Subject, Queue: s.Queue,
					SID: s.SID, Msgs: s.Delivered, Max: s.Max, CID: c.ID,
				})
			}
		}
		from -= len(c.Subs)
		to -= len(c.Subs)
	}
}
