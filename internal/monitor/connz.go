package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/sublist"
)

// connz is the body of /connz. The fields have nats-server's order.
type connz struct {
	ServerID    string     `json:"server_id"`
	Now         time.Time  `json:"now"`
	Connections int        `json:"num_connections"`
	Total       int        `json:"total"`
	Offset      int        `json:"offset"`
	Limit       int        `json:"limit"`
	List        []connInfo `json:"connections"`
	Withheld    int        `json:"withheld,omitempty"` // connections of other users, see connzRequest.Asker
}

type connInfo struct {
	CID           uint64     `json:"cid"`
	Kind          string     `json:"kind,omitempty"`
	Type          string     `json:"type,omitempty"`
	IP            string     `json:"ip"`
	Port          int        `json:"port"`
	Start         time.Time  `json:"start"`
	LastActivity  time.Time  `json:"last_activity"`
	Stop          *time.Time `json:"stop,omitempty"`
	Reason        string     `json:"reason,omitempty"`
	RTT           string     `json:"rtt,omitempty"`
	Uptime        string     `json:"uptime"`
	Idle          string     `json:"idle"`
	PendingBytes  int64      `json:"pending_bytes"`
	InMsgs        int64      `json:"in_msgs"`
	OutMsgs       int64      `json:"out_msgs"`
	InBytes       int64      `json:"in_bytes"`
	OutBytes      int64      `json:"out_bytes"`
	Stalls        int64      `json:"stalls,omitempty"`
	Slowed        bool       `json:"slowed,omitempty"`
	RatePauses    int64      `json:"rate_pauses,omitempty"`
	Subscriptions int        `json:"subscriptions"`
	Name          string     `json:"name,omitempty"`
	Lang          string     `json:"lang,omitempty"`
	Version       string     `json:"version,omitempty"`
	TLSVersion    string     `json:"tls_version,omitempty"`
	TLSCipher     string     `json:"tls_cipher_suite,omitempty"`
	TLSPeerCerts  []PeerCert `json:"tls_peer_certs,omitempty"`
	TLSFirst      bool       `json:"tls_first,omitempty"`
	User          string     `json:"authorized_user,omitempty"`
	Account       string     `json:"account,omitempty"`
	Subs          []string   `json:"subscriptions_list,omitempty"`
	SubsDetail    []subInfo  `json:"subscriptions_list_detail,omitempty"`
	MQTTClient    string     `json:"mqtt_client,omitempty"`
	JWT           string     `json:"jwt,omitempty"`
	IssuerKey     string     `json:"issuer_key,omitempty"`
	NameTag       string     `json:"name_tag,omitempty"`
	Tags          []string   `json:"tags,omitempty"`
	Proxy         *proxyKey  `json:"proxy,omitempty"`
}

type subInfo struct {
	Account    string `json:"account,omitempty"`
	AccountTag string `json:"account_tag,omitempty"`
	Subject    string `json:"subject"`
	Queue      string `json:"qgroup,omitempty"`
	SID        string `json:"sid"`
	Msgs       int64  `json:"msgs"`
	Max        int64  `json:"max,omitempty"`
	CID        uint64 `json:"cid"`
}

// globalAccount is the account of clients that did not name one. /connz leaves
// it out.
const globalAccount = "$G"

// connOrder is a value of the parameter sort, with its comparison.
type connOrder struct {
	compare    func(a, b *Conn) int
	closedOnly bool
}

// ascending orders connections by key. Connections with equal keys are ordered
// by their id.
func ascending[T cmp.Ordered](key func(*Conn) T) func(a, b *Conn) int {
	return func(a, b *Conn) int { return cmp.Or(cmp.Compare(key(a), key(b)), cmp.Compare(a.ID, b.ID)) }
}

// descending is the reverse of ascending.
func descending[T cmp.Ordered](key func(*Conn) T) func(a, b *Conn) int {
	up := ascending(key)
	return func(a, b *Conn) int { return up(b, a) }
}

func byCID(c *Conn) uint64 { return c.ID }

func ended(c *Conn, now time.Time) time.Time {
	if c.Closed.IsZero() {
		return now
	}
	return c.Closed
}

// connOrders returns the values that sort may have.
func connOrders(now time.Time) map[string]connOrder {
	return map[string]connOrder{
		"":           {compare: ascending(byCID)},
		"cid":        {compare: ascending(byCID)},
		"start":      {compare: ascending(byCID)},
		"subs":       {compare: descending(func(c *Conn) int { return c.NumSubs })},
		"pending":    {compare: descending(func(c *Conn) int64 { return c.Pending })},
		"msgs_to":    {compare: descending(func(c *Conn) int64 { return c.OutMsgs })},
		"msgs_from":  {compare: descending(func(c *Conn) int64 { return c.InMsgs })},
		"bytes_to":   {compare: descending(func(c *Conn) int64 { return c.OutBytes })},
		"bytes_from": {compare: descending(func(c *Conn) int64 { return c.InBytes })},
		"last":       {compare: descending(func(c *Conn) int64 { return c.LastActivity.UnixNano() })},
		"idle":       {compare: descending(func(c *Conn) time.Duration { return ended(c, now).Sub(c.LastActivity) })},
		"uptime":     {compare: ascending(func(c *Conn) time.Duration { return ended(c, now).Sub(c.Opened) })},
		"rtt":        {compare: descending(func(c *Conn) time.Duration { return c.RTT })},
		"stop":       {compare: descending(func(c *Conn) int64 { return c.Closed.UnixNano() }), closedOnly: true},
		"reason":     {compare: ascending(func(c *Conn) string { return c.Reason }), closedOnly: true},
	}
}

// connzRequest selects connections, and the details shown of each.
type connzRequest struct {
	Sort          string `json:"sort"`
	Auth          bool   `json:"auth"`
	List          bool   `json:"subscriptions"`
	Detail        bool   `json:"subscriptions_detail"`
	CID           uint64 `json:"cid"`
	MQTTClient    string `json:"mqtt_client"`
	State         State  `json:"state"`
	User          string `json:"user"`
	Account       string `json:"acc"`
	FilterSubject string `json:"filter_subject"` // selects connections with a subscription that overlaps this subject; needs Account
	// Asker is the name of a restricted user, who sees only its own connections. Its server adds it to the request.
	Asker *string `json:"asker"`
	page
}

func (r *connzRequest) read(p *params) {
	r.Sort, r.Auth = p.values.Get("sort"), p.boolean("auth")
	r.List, r.Detail = p.subs()
	r.page = p.page()
	r.CID, r.State = p.uint64("cid"), p.state()
	r.User, r.Account, r.MQTTClient = p.values.Get("user"), p.values.Get("acc"), p.values.Get("mqtt_client")
}

func (r *connzRequest) restrict(account string) { r.Account = account }

// check fills in defaults and returns the order of the connections.
func (r *connzRequest) check(now time.Time) (connOrder, error) {
	r.page.complete()
	if r.CID != 0 {
		r.Limit = 1
	}
	order, known := connOrders(now)[r.Sort]
	switch {
	case !known:
		return order, fmt.Errorf("invalid sorting option: %s", r.Sort)
	case order.closedOnly && r.State != Closed:
		return order, fmt.Errorf("sort by %s only valid on closed connections", r.Sort)
	case r.FilterSubject == ">":
		r.FilterSubject = ""
	case r.FilterSubject != "" && r.Account == "":
		return order, errors.New("filter by subject only valid with account filtering")
	}
	return order, nil
}

func (r *connzRequest) answer(m *Monitor) (any, error) {
	now := time.Now()
	order, err := r.check(now)
	if err != nil {
		return nil, err
	}
	body := &connz{Now: now.UTC(), Offset: r.Offset, Limit: r.Limit}
	if r.Account != "" {
		if _, known := m.source.Interest(r.Account); !known {
			return body, nil // nats-server answers like this for an unknown account
		}
	}
	body.ServerID = m.source.Identity().ID
	conns := m.collect(Query{
		State: r.State, CID: r.CID, Account: r.Account, Subscriptions: r.List || r.Detail || r.FilterSubject != "",
	}, r.gone)
	if r.Asker != nil {
		all := len(conns)
		conns = slices.DeleteFunc(conns, func(c *Conn) bool { return c.User == "" || c.User != *r.Asker })
		body.Withheld = all - len(conns)
	}
	chosen := slices.DeleteFunc(conns, r.excludes)
	slices.SortFunc(chosen, order.compare)
	from, to := r.bounds(len(chosen))
	body.Total, body.Connections = len(chosen), to-from
	body.List = make([]connInfo, 0, to-from)
	for _, c := range chosen[from:to] {
		body.List = append(body.List, r.entry(c, now))
	}
	return body, nil
}

func (r *connzRequest) excludes(c *Conn) bool {
	return r.CID != 0 && c.ID != r.CID ||
		r.User != "" && c.User != r.User ||
		r.Account != "" && cmp.Or(c.Account, globalAccount) != r.Account ||
		r.MQTTClient != "" && c.MQTTClient != r.MQTTClient ||
		r.FilterSubject != "" && c.Closed.IsZero() && !slices.ContainsFunc(c.Subs, func(s Sub) bool { return sublist.SubjectsCollide(r.FilterSubject, s.Subject) })
}

// newConnInfo returns what all kinds of connections show.
func newConnInfo(c *Conn, now time.Time) connInfo {
	end := ended(c, now)
	return connInfo{
		CID: c.ID, IP: c.Peer.Addr().String(), Port: int(c.Peer.Port()),
		Start: c.Opened.UTC(), LastActivity: c.LastActivity.UTC(), Reason: c.Reason,
		RTT: rttText(c.RTT), Uptime: uptime(end.Sub(c.Opened)), Idle: uptime(end.Sub(c.LastActivity)),
		PendingBytes: c.Pending, InMsgs: c.InMsgs, OutMsgs: c.OutMsgs,
		InBytes: c.InBytes, OutBytes: c.OutBytes, Stalls: c.Stalls, Slowed: c.Slowed, RatePauses: c.RatePauses,
		Subscriptions: c.NumSubs, Name: c.Name, Lang: c.Lang, Version: c.Version,
	}
}

func (r *connzRequest) entry(c *Conn, now time.Time) connInfo {
	e := newConnInfo(c, now)
	if e.Kind = c.Kind; e.Kind == "" {
		e.Kind, e.Type, e.MQTTClient = "Client", cmp.Or(c.Type, "nats"), c.MQTTClient
	}
	if t := c.TLS; t != nil {
		e.TLSVersion, e.TLSCipher, e.TLSFirst = t.Version, t.CipherSuite, t.First
		if r.Auth {
			e.TLSPeerCerts = t.Peer
		}
	}
	if c.ProxyKey != "" {
		e.Proxy = &proxyKey{c.ProxyKey}
	}
	if !c.Closed.IsZero() {
		stop := c.Closed.UTC()
		e.Stop = &stop
	}
	if r.Auth {
		e.User, e.NameTag = c.User, cmp.Or(c.AccountTag, c.Account)
		e.JWT, e.IssuerKey, e.Tags = c.JWT, c.IssuerKey, c.Tags
		if c.Account != globalAccount {
			e.Account = c.Account
		}
	}
	if r.Detail {
		e.SubsDetail = make([]subInfo, 0, len(c.Subs))
	} else if r.List {
		e.Subs = make([]string, 0, len(c.Subs))
	}
	for _, s := range c.Subs {
		switch {
		case r.Detail:
			e.SubsDetail = append(e.SubsDetail, subInfo{
				Subject: s.Subject, Queue: s.Queue, SID: s.SID, Msgs: s.Delivered, Max: s.Max, CID: c.ID,
			})
		case r.List:
			e.Subs = append(e.Subs, s.Subject)
		}
	}
	return e
}
