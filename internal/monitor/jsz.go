package monitor

import (
	"errors"
	"fmt"
	"time"

	"peregrine/internal/seams/survey"
)

// JetStream gives the monitor the figures of the server's streams. Results of type any
// are ready for JSON.
type JetStream interface {
	// Stats returns the usage of the whole server, without a visit to each stream.
	Stats() JetStreamStats
	// Totals returns the usage and the counters of the whole server.
	Totals() JetStreamTotals
	// Config returns the configuration of JetStream. It contains the folder only if whole is
	// set. Limits returns the limits for requests of clients.
	Config(whole bool) any
	Limits() any
	// Accounts returns one value for each account that q selects.
	Accounts(q JetStreamQuery) []any
	// Troubles tells what is wrong with JetStream, or with the account, stream or consumer that
	// is named.
	Troubles(account, stream, consumer string) []Trouble
}

// Trouble is something that is wrong, or that is not there.
type Trouble struct {
	Missing                   bool   // there is none of that name
	Account, Stream, Consumer string // that it is about; empty for the server
	Text                      string
}

// JetStreamTotals holds the usage of JetStream and the number of its requests. Sizes
// are in bytes.
type JetStreamTotals struct {
	JetStreamStats
	Streams, Consumers int
	Messages, Bytes    uint64
}

// JetStreamStats holds the figures that /varz shows as well.
type JetStreamStats struct {
	Memory          uint64 `json:"memory"`
	Storage         uint64 `json:"storage"`
	ReservedMemory  uint64 `json:"reserved_memory"`
	ReservedStorage uint64 `json:"reserved_storage"`
	Accounts        int    `json:"accounts"`
	HAAssets        int    `json:"ha_assets"`
	API             struct {
		Level  int    `json:"level"`
		Total  uint64 `json:"total"`
		Errors uint64 `json:"errors"`
	} `json:"api"`
}

// JetStreamQuery selects accounts, and the details shown of each.
type JetStreamQuery struct {
	Account            string // "": see Accounts
	Accounts           bool   // all accounts, from Offset on, at most Limit
	Streams, Consumers bool
	Hidden             bool // also consumers that serve mirrors and sources
	Config             bool
	Offset, Limit      int
}

type jszRequest struct {
	Account        string `json:"account"`
	Accounts       bool   `json:"accounts"`
	Streams        bool   `json:"streams"`
	Consumer       bool   `json:"consumer"`
	DirectConsumer bool   `json:"direct_consumer"`
	Config         bool   `json:"config"`
	LeaderOnly     bool   `json:"leader_only"`
	RaftGroups     bool   `json:"raft"`
	StreamLeader   bool   `json:"stream_leader_only"`
	page
}

func (r *jszRequest) read(p *params) {
	r.Account = p.values.Get("acc")
	r.Accounts = p.boolean("accounts")
	r.Streams = p.boolean("streams")
	r.Consumer = p.boolean("consumers")
	r.DirectConsumer = p.boolean("direct-consumers")
	r.Config = p.boolean("config")
	r.page = p.page()
	r.LeaderOnly = p.boolean("leader-only")
	r.RaftGroups = p.boolean("raft")
	r.StreamLeader = p.boolean("stream-leader-only")
}

// jsz is the body of /jsz.
type jsz struct {
	JetStreamStats
	ID        string       `json:"server_id"`
	Now       time.Time    `json:"now"`
	Disabled  bool         `json:"disabled,omitempty"`
	Config    any          `json:"config"`
	Limits    any          `json:"limits,omitempty"`
	Streams   int          `json:"streams"`
	Led       int          `json:"streams_leader,omitempty"`
	Consumers int          `json:"consumers"`
	LedToo    int          `json:"consumers_leader,omitempty"`
	Messages  uint64       `json:"messages"`
	Bytes     uint64       `json:"bytes"`
	Meta      *survey.Meta `json:"meta_cluster,omitempty"`
	Accounts  []any        `json:"account_details,omitempty"`
	Total     int          `json:"total"`
}

// noConfig is the configuration that /jsz shows if JetStream is off.
type noConfig struct {
	MaxMemory  int64 `json:"max_memory"`
	MaxStorage int64 `json:"max_storage"`
}

func (r *jszRequest) answer(m *Monitor) (any, error) {
	// A request for inner parts includes the outer ones.
	r.Streams = r.Streams || r.Consumer
	r.Accounts = r.Accounts || r.Streams
	body := &jsz{ID: m.source.Identity().ID, Now: time.Now().UTC()}
	js := m.source.JetStream()
	switch {
	case js == nil && r.LeaderOnly:
		return nil, fmt.Errorf("%w: not leader", ErrSilent)
	case js == nil:
		body.Disabled = true
		body.Config = noConfig{}
		return body, nil
	}
	member := memberOf(js)
	if member != nil {
		if body.Meta = member.Meta(); r.LeaderOnly && body.Meta.Leader != m.source.Identity().Name {
			return nil, fmt.Errorf("%w: not leader", ErrSilent)
		}
	}
	t := js.Totals()
	body.JetStreamStats = t.JetStreamStats
	body.Streams = t.Streams
	body.Consumers = t.Consumers
	body.Messages = t.Messages
	body.Bytes = t.Bytes
	body.Config = js.Config(true)
	body.Limits = js.Limits()
	body.Total = t.Accounts
	if r.RaftGroups && member != nil {
		body.Led, body.LedToo = member.Led()
	} else if r.RaftGroups { // a server on its own leads all
		body.Led, body.LedToo = t.Streams, t.Consumers
	}
	body.Accounts = r.accounts(js)
	return body, nil
}

// accounts returns the details of the selected accounts.
func (r *jszRequest) accounts(js JetStream) []any {
	if memberOf(js) != nil {
		return js.(clusteredJetStream).MemberAccounts(r.query(), r.RaftGroups, r.StreamLeader)
	}
	return js.Accounts(r.query())
}

// query returns the selection for the source. Consumers are shown inside their
// streams, and streams inside their accounts.
func (r *jszRequest) query() JetStreamQuery {
	return JetStreamQuery{
		Account: r.Account, Accounts: r.Accounts, Streams: r.Streams, Consumers: r.Consumer, Hidden: r.DirectConsumer,
		Config: r.Config, Offset: r.Offset, Limit: r.Limit,
	}
}

// accountJszRequest asks about JetStream in one account.
type accountJszRequest struct{ jszRequest }

func (r *accountJszRequest) restrict(account string) { r.Account = account }

func (r *accountJszRequest) answer(m *Monitor) (any, error) {
	js := m.source.JetStream()
	if js == nil {
		return nil, errors.New("jetstream not enabled")
	}
	if _, ok := m.source.Account(r.Account); !ok {
		return nil, fmt.Errorf("account %q not found", r.Account)
	}
	found := r.accounts(js)
	if len(found) == 0 {
		return nil, fmt.Errorf("account %q not jetstream enabled", r.Account)
	}
	return found[0], nil
}
