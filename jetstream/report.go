package jetstream

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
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

// enabled returns the accounts with JetStream, ordered by name.
func (js *JetStream) enabled() []*Account {
	js.mu.RLock()
	defer js.mu.RUnlock()
	all := make([]*Account, 0, len(js.accounts))
	for _, a := range js.accounts {
		if a.limits.Load() != nil {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b *Account) int { return cmp.Compare(a.name, b.name) })
	return all
}

// Totals returns the figures of the whole server. It waits for each shard, so it must
// not be called on a loop or a shard.
func (js *JetStream) Totals() Totals {
	var t Totals
	type held struct {
		consumers   int
		msgs, bytes uint64
	}
	done := make(chan struct{})
	js.controller.do(func() {
		accounts := js.enabled()
		t.Stats = Stats{
			Memory: uint64(js.memory.Load()), Storage: uint64(js.storage.Load()),
			ReservedMemory: uint64(js.reservedMemory), ReservedStorage: uint64(js.reservedStorage), Accounts: len(accounts),
			API: api.APIStats{Level: api.APILevel, Total: js.calls.Load(), Errors: js.errors.Load()},
		}
		var streams []*Stream
		for _, a := range accounts {
			streams = append(streams, a.all()...)
		}
		gather(js, streams, func(a *streamAsset) held {
			msgs, bytes := a.core.Messages().Held()
			return held{a.handle.count(), msgs, bytes}
		}, func(all []held) {
			t.Streams = len(all)
			for _, h := range all {
				t.Consumers, t.Messages, t.Bytes = t.Consumers+h.consumers, t.Messages+h.msgs, t.Bytes+h.bytes
			}
			close(done)
		})
	})
	js.wait(done)
	return t
}

// wait returns when done is closed or JetStream has ended.
func (js *JetStream) wait(done <-chan struct{}) {
	select {
	case <-done:
	case <-js.controller.done:
	}
}

// Report describes accounts with their streams and consumers. Like Totals, it waits
// for the shards.
func (js *JetStream) Report(q ReportQuery) []AccountReport {
	accounts := js.enabled()
	switch {
	case q.Account != "":
		accounts = slices.DeleteFunc(accounts, func(a *Account) bool { return a.name != q.Account })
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
		limits := a.limits.Load() // those of tiers are not shown
		reports[i] = AccountReport{Name: a.name, ID: a.name, Stats: Stats{
			Memory: uint64(a.memory.Load()), Storage: uint64(a.storage.Load()),
			ReservedMemory: uint64(limits.MaxMemory), ReservedStorage: uint64(limits.MaxStorage),
			API: api.APIStats{Total: a.calls.Load(), Errors: a.errors.Load()},
		}}
		if q.Streams {
			reports[i].Streams = js.streamReports(a, q)
		}
	}
	return reports
}

func (js *JetStream) streamReports(a *Account, q ReportQuery) (reports []StreamReport) {
	done := make(chan struct{})
	js.controller.do(func() {
		gather(js, a.matching(""), func(s *streamAsset) StreamReport { return s.report(q) }, func(all []StreamReport) {
			reports = slices.DeleteFunc(all, func(r StreamReport) bool { return r.Name == "" })
			close(done)
		})
	})
	js.wait(done)
	return reports
}

func (a *streamAsset) report(q ReportQuery) StreamReport {
	info, err := a.info(asked)
	if err != nil {
		return StreamReport{Name: a.handle.name, Created: a.created}
	}
	r := StreamReport{Name: a.handle.name, Created: a.created, Cluster: info.Cluster, State: info.State, Mirror: info.Mirror, Sources: info.Sources}
	if q.Config {
		r.Config = a.core.Config()
	}
	for _, c := range a.byName() {
		if !q.Consumers && !q.Hidden {
			break
		}
		one := c.info(asked)
		if one.Config = nil; q.Config {
			one.Config = c.config
		}
		switch {
		case c.handle.hidden && q.Hidden:
			r.Hidden = append(r.Hidden, one)
		case !c.handle.hidden && q.Consumers:
			r.Consumers = append(r.Consumers, one)
		}
	}
	return r
}

// Options returns the options in force. Values that the operator has left to the
// server are filled in, and changes by reloads are included.
func (js *JetStream) Options() Options {
	o, c := js.options, js.capacity.Load()
	o.Limits, o.MaxMemory, o.MaxStorage = c.limits, c.maxMemory, c.maxStore
	return o
}

// Turns returns how long the turns of each shard have taken. It does not wait for the shards.
func (js *JetStream) Turns() []engine.TurnTimes {
	all := make([]engine.TurnTimes, len(js.shards))
	for i, s := range js.shards {
		all[i] = s.engine.TurnTimes()
	}
	return all
}

// Dir returns the folder of the data.
func (js *JetStream) Dir() string { return filepath.Join(js.options.Dir, folder) }
