package jetstream

import (
	"path/filepath"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
)

// Stats are the usage of JetStream and the number of its API requests, for the server
// or for one account. Sizes are in reported bytes.
type Stats struct {
	Memory          uint64       `json:"memory"`
	Storage         uint64       `json:"storage"`
	ReservedMemory  uint64       `json:"reserved_memory"`
	ReservedStorage uint64       `json:"reserved_storage"`
	Accounts        int          `json:"accounts"`
	HAAssets        int          `json:"ha_assets"`
	API             api.APIStats `json:"api"`
}

// Totals are the figures of the whole server.
type Totals struct {
	Stats
	Streams, Consumers int
	Messages, Bytes    uint64
}

// ReportQuery selects the content of a report.
type ReportQuery struct {
	Account            string // "": see Accounts
	Accounts           bool   // all accounts, from Offset on, at most Limit
	Streams, Consumers bool
	Hidden             bool // also consumers that serve mirrors and sources
	Config             bool
	Offset, Limit      int // number of accounts to skip, and to return
}

// AccountReport describes JetStream in one account. As in nats-server, its reserved
// sizes are the account's limits, not the sizes that streams have reserved.
type AccountReport struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	Stats
	Streams []StreamReport `json:"stream_detail,omitempty"`
}

// StreamReport describes one stream in an AccountReport.
type StreamReport struct {
	Name      string                  `json:"name"`
	Created   time.Time               `json:"created"`
	Cluster   *api.ClusterInfo        `json:"cluster,omitempty"`
	Config    *api.StreamConfig       `json:"config,omitempty"`
	State     api.StreamState         `json:"state"`
	Consumers []*api.ConsumerInfo     `json:"consumer_detail,omitempty"`
	Hidden    []*api.ConsumerInfo     `json:"direct_consumer_detail,omitempty"`
	Mirror    *api.StreamSourceInfo   `json:"mirror,omitempty"`
	Sources   []*api.StreamSourceInfo `json:"sources,omitempty"`
}

// Stored returns the accounts that have streams on disk and no JetStream, in order.
func (js *JetStream) Stored() []string {
	return ask(js, func(answer func([]string)) { answer(js.controller.StoredAccounts()) })
}

// Names returns the accounts that were enabled once, in order.
func (js *JetStream) Names() []string {
	names := []string{}
	for _, a := range js.directory.Accounts() {
		names = append(names, a.Name)
	}
	return names
}

// Serves reports whether this server has an open replica of a stream of the account. It does not wait.
func (js *JetStream) Serves(account string) bool {
	a := js.directory.Account(account)
	return a != nil && a.HasStreams()
}

// Stats returns the usage of the whole server. It does not wait.
func (js *JetStream) Stats() Stats {
	s := Stats{Accounts: js.directory.CountEnabled(), API: js.directory.Calls()}
	s.API.Level = api.APILevel
	s.Memory, s.Storage = js.directory.Usage()
	s.ReservedMemory, s.ReservedStorage = js.controller.Reserved()
	if js.member != nil {
		s.HAAssets = js.member.countGroups()
	}
	return s
}

// Totals returns the figures of the whole server. In a cluster it waits for each shard, so it must not be called on a loop or a shard.
func (js *JetStream) Totals() Totals {
	if js.member != nil {
		return js.memberTotals()
	}
	stats := js.Stats()
	c := js.directory.Content()
	return Totals{Stats: stats, Streams: c.Streams, Consumers: c.Consumers, Messages: c.Messages, Bytes: c.Bytes}
}

// memberTotals visits each stream, because only the store of a follower knows its consumers.
func (js *JetStream) memberTotals() Totals {
	t := Totals{Stats: js.Stats()}
	all := gatherSizes(js, js.allStreams)
	for _, g := range all {
		size := g.Led
		if g.Copy != nil {
			size.Messages, size.Bytes = g.Copy.State.Msgs, g.Copy.State.Bytes
		}
		t.Streams++
		t.Consumers += size.Consumers
		t.Messages += size.Messages
		t.Bytes += size.Bytes
	}
	t.Consumers += js.member.countCopied(all)
	return t
}

// allStreams returns the streams of all accounts. It runs on the controller.
func (js *JetStream) allStreams() (streams []*host.Stream) {
	for _, a := range js.directory.Enabled() {
		streams = append(streams, js.controller.Streams(a.Name)...)
	}
	return streams
}

// gatherSizes returns the sizes of streams. choose runs on the controller.
func gatherSizes(js *JetStream, choose func() []*host.Stream) []lifecycle.Gathered[leader.Size] {
	return ask(js, func(answer func([]lifecycle.Gathered[leader.Size])) {
		lifecycle.Gather(choose(), lifecycle.Totals, (*leader.Stream).Size, answer)
	})
}

// Report describes accounts with their streams and consumers. Like Totals, it waits
// for the shards.
func (js *JetStream) Report(q ReportQuery) []AccountReport {
	accounts := js.directory.Enabled()
	switch {
	case q.Account != "":
		accounts = slices.DeleteFunc(accounts, func(a *directory.Account) bool { return a.Name != q.Account })
	case q.Accounts:
		from := min(max(q.Offset, 0), len(accounts))
		accounts = accounts[from:]
		if q.Limit > 0 {
			accounts = accounts[:min(q.Limit, len(accounts))]
		}
	default:
		return nil
	}
	reports := make([]AccountReport, len(accounts))
	for i, a := range accounts {
		r := &reports[i]
		r.Name = a.Name
		r.ID = a.Name
		r.API = a.Calls()
		r.Memory, r.Storage = a.Usage()
		if limits := a.Limits(); limits != nil { // the limits of tiers are not shown
			r.ReservedMemory = uint64(limits.MaxMemory)
			r.ReservedStorage = uint64(limits.MaxStorage)
		}
		if q.Streams {
			r.Streams = js.streamReports(a.Name, leader.ReportQuery{Consumers: q.Consumers, Hidden: q.Hidden, Config: q.Config})
		}
	}
	return reports
}

func (js *JetStream) streamReports(account string, q leader.ReportQuery) []StreamReport {
	depth := lifecycle.Details
	if q.Consumers {
		depth = lifecycle.Consumers
	}
	all := ask(js, func(answer func([]lifecycle.Gathered[leader.Report])) {
		lifecycle.Gather(js.controller.Streams(account), depth, q.Report, answer)
	})
	reports := make([]StreamReport, 0, len(all))
	for _, g := range all {
		if g.Leads {
			reports = append(reports, StreamReport(g.Led))
		} else if g.Copy != nil { // else the stream was deleted meanwhile
			reports = append(reports, js.member.copyReport(g.Copy, q))
		}
	}
	return reports
}

// Options returns the options in force. Values that the operator has left to the
// server are filled in, and changes by reloads are included.
func (js *JetStream) Options() Options {
	o := js.options
	c := js.directory.Capacity()
	o.Limits = c.Limits
	o.MaxMemory = c.MaxMemory
	o.MaxStorage = c.MaxStorage
	o.MaxHAAssets = int(js.maxHAAssets.Load())
	return o
}

// Turns returns how long the turns of each shard have taken. It does not wait for the shards.
func (js *JetStream) Turns() []engine.TurnTimes {
	all := make([]engine.TurnTimes, len(js.shards))
	for i, s := range js.engine.Shards() {
		all[i] = s.TurnTimes()
	}
	return all
}

// Dir returns the folder of the data.
func (js *JetStream) Dir() string { return filepath.Join(js.options.Dir, folder) }
