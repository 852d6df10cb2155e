package server

import (
	"cmp"
	"fmt"
	"time"

	"peregrine/internal/monitor"
	"peregrine/jetstream"
)

// JetStream returns the figures of the server's streams for package monitor, or
// nil without JetStream.
func (s *Server) JetStream() monitor.JetStream {
	if j := s.jetStream.Load(); j != nil {
		return streamMonitor{j}
	}
	return nil
}

// Shards returns the turn times of JetStream's shards for package monitor, or nil without
// JetStream. It does not wait for the shards.
func (s *Server) Shards() (shards []monitor.Shard) {
	j := s.jetStream.Load()
	if j == nil {
		return nil
	}
	for id, t := range j.js.Turns() {
		shard := monitor.Shard{ID: id, CPU: -1, Turns: t.Turns, LongestTurn: t.Longest, Busy: t.Busy}
		if pinned := j.ShardCPUs(); id < len(pinned) {
			shard.CPU = pinned[id]
		}
		for _, class := range t.Classes {
			shard.TurnTimes = append(shard.TurnTimes, monitor.TurnClass(class))
		}
		shards = append(shards, shard)
	}
	return shards
}

// streamMonitor implements monitor.JetStream.
type streamMonitor struct{ j *jetStream }

// Stats implements monitor.JetStream.
func (m streamMonitor) Stats() monitor.JetStreamStats { return shownStats(m.j.js.Stats()) }

func shownStats(of jetstream.Stats) (t monitor.JetStreamStats) {
	t.Memory = of.Memory
	t.Storage = of.Storage
	t.ReservedMemory = of.ReservedMemory
	t.ReservedStorage = of.ReservedStorage
	t.Accounts = of.Accounts
	t.HAAssets = of.HAAssets
	t.API.Level = of.API.Level
	t.API.Total = of.API.Total
	t.API.Errors = of.API.Errors
	return t
}

// Totals implements monitor.JetStream.
func (m streamMonitor) Totals() (t monitor.JetStreamTotals) {
	of := m.j.js.Totals()
	t.JetStreamStats = shownStats(of.Stats)
	t.Streams = of.Streams
	t.Consumers = of.Consumers
	t.Messages = of.Messages
	t.Bytes = of.Bytes
	return t
}

// Accounts implements monitor.JetStream.
func (m streamMonitor) Accounts(q monitor.JetStreamQuery) []any {
	reports := m.j.js.Report(jetstream.ReportQuery{
		Account: q.Account, Accounts: q.Accounts, Streams: q.Streams, Consumers: q.Consumers, Hidden: q.Hidden,
		Config: q.Config, Offset: q.Offset, Limit: q.Limit,
	})
	all := make([]any, len(reports))
	for i := range reports {
		reports[i].Name = m.j.srv.tokens.Tag(reports[i].ID)
		all[i] = &reports[i]
	}
	return all
}

// Troubles implements monitor.JetStream.
func (m streamMonitor) Troubles(account, stream, consumer string) []monitor.Trouble {
	if c := m.j.srv.tokens; account != "" && c.Known(account) && c.Current(account) == nil {
		return []monitor.Trouble{{Account: account, Text: fmt.Sprintf("JetStream account '%s' is expired", account)}}
	}
	var all []monitor.Trouble
	for _, t := range m.j.js.Troubles(account, stream, consumer) {
		all = append(all, monitor.Trouble(t))
	}
	return all
}

// Halted tells the liveness check why JetStream needs a restart, or returns "".
func (m streamMonitor) Halted() string { return m.j.js.Halted() }

// jetStreamConfig is the part of the configuration that /varz and /jsz show.
type jetStreamConfig struct {
	MaxMemory    int64         `json:"max_memory"`
	MaxStorage   int64         `json:"max_storage"`
	StoreDir     string        `json:"store_dir,omitempty"`
	SyncInterval time.Duration `json:"sync_interval,omitempty"`
	SyncAlways   bool          `json:"sync_always,omitempty"`
	Domain       string        `json:"domain,omitempty"`
	Compress     bool          `json:"compress_ok,omitempty"`
	UniqueTag    string        `json:"unique_tag,omitempty"`
	Strict       bool          `json:"strict,omitempty"`
}

// syncIntervalShown is the reference's default, which it shows beside sync_always, too.
const syncIntervalShown = 2 * time.Minute

// Config implements monitor.JetStream.
func (m streamMonitor) Config(whole bool) any {
	o := m.j.js.Options()
	dir := ""
	if whole {
		dir = m.j.js.Dir()
	}
	return &jetStreamConfig{
		MaxMemory: o.MaxMemory, MaxStorage: o.MaxStorage, StoreDir: dir, SyncInterval: cmp.Or(o.SyncInterval, syncIntervalShown),
		SyncAlways: o.SyncInterval == 0, Domain: o.Domain, Compress: o.Sized, UniqueTag: o.UniqueTag, Strict: o.Strict,
	}
}

// jetStreamLimits are the limits of requests that /varz and /jsz show.
type jetStreamLimits struct {
	MaxRequestBatch     int           `json:"max_request_batch,omitempty"`
	MaxAckPending       int           `json:"max_ack_pending,omitempty"`
	MaxHAAssets         int           `json:"max_ha_assets,omitempty"`
	DuplicateWindow     time.Duration `json:"max_duplicate_window,omitempty"`
	BatchesPerStream    int           `json:"max_batch_inflight_per_stream,omitempty"`
	Batches             int           `json:"max_batch_inflight_total,omitempty"`
	BatchSize           int           `json:"max_batch_size,omitempty"`
	BatchTimeout        time.Duration `json:"max_batch_timeout,omitempty"`
	DefaultMaxConsumers int           `json:"default_max_consumers,omitempty"`
}

// Limits implements monitor.JetStream.
func (m streamMonitor) Limits() any {
	o := m.j.js.Options()
	return &jetStreamLimits{
		MaxRequestBatch: o.Limits.MaxRequestBatch, MaxAckPending: o.Limits.MaxAckPending, MaxHAAssets: o.MaxHAAssets,
		DuplicateWindow:  o.Limits.DuplicateWindow,
		BatchesPerStream: o.Batches.PerStream, Batches: o.Batches.Total, BatchSize: o.Batches.MaxMsgs, BatchTimeout: o.Batches.Timeout,
		DefaultMaxConsumers: o.Limits.MaxConsumers,
	}
}
