package meta

import (
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/replica"
)

// The methods in this file run on the controller. Other goroutines call them through Do.

// Streams returns the served streams of an account, ordered by name.
func (m *Controller) Streams(account string) []*host.Stream {
	if a := m.accounts[account]; a != nil {
		return a.matching("")
	}
	return nil
}

// Offline reports whether a stream is offline.
func (m *Controller) Offline(account, stream string) bool {
	a := m.accounts[account]
	return a != nil && a.offline[stream] != nil
}

// Has reports whether a server without a cluster has a stream in any state, also one that is not served.
func (m *Controller) Has(account, stream string) bool {
	if a := m.accounts[account]; a != nil && (a.configs.Stream(stream) != nil || a.changing[stream] != nil || a.offline[stream] != nil) {
		return true
	}
	return slices.ContainsFunc(m.stored[account], func(s *replica.Stored) bool { return s.Entry.Config.Name == stream })
}

// EachStream visits the streams of a server without a cluster, including those that are not served. recovering means that the server
// is about to serve the streams of that account.
func (m *Controller) EachStream(visit func(account string, c *api.StreamConfig, recovering bool)) {
	for account, a := range m.accounts {
		for _, name := range a.configs.Names() {
			visit(account, a.configs.Stream(name), a.recovering != nil)
		}
	}
	for account, list := range m.stored {
		for _, s := range list {
			visit(account, &s.Entry.Config, false)
		}
	}
}

// StoredAccounts returns the accounts that have streams on disk and no JetStream, in order.
func (m *Controller) StoredAccounts() []string { return slices.Sorted(maps.Keys(m.stored)) }

// Reserved returns the sizes that the streams of all accounts may reach on this server, in reported bytes. Any goroutine may call it.
func (m *Controller) Reserved() (memory, storage uint64) {
	if m.node != nil {
		own := m.node.View().Own()
		return uint64(own.Memory), uint64(own.Storage)
	}
	return uint64(m.reserved.memory.Load()), uint64(m.reserved.storage.Load())
}

// Linked tells the mirrors and sources of an account that the server has a new link to another server,
// which may have their origins.
func (m *Controller) Linked(account string) {
	for _, s := range m.Streams(account) {
		if cfg := s.Handle().Config(); cfg.Mirror != nil || len(cfg.Sources) > 0 {
			s.Linked()
		}
	}
}
