package directory

import "peregrine/jetstream/api"

// Meter counts the size of one stream toward its account and the server. Unlike the rest of this
// package, a Meter belongs to the shard of its stream.
type Meter struct {
	stream   *Stream
	used     uint64 // reported bytes
	resident int64  // part of the memory budget

	counted *api.StreamConfig // decides the tier in which used counts
}

// NewMeter returns the meter of an empty stream.
func NewMeter(s *Stream) Meter { return Meter{stream: s} }

// Used returns the size of the last Set.
func (m *Meter) Used() uint64 { return m.used }

// Set records the size of the stream in reported bytes. resident is the memory that the stream really
// takes; it counts only for a stream in memory.
func (m *Meter) Set(bytes uint64, resident int64) {
	a, n := m.stream.Account, int64(bytes-m.used)
	m.Recount()
	m.used = bytes
	cfg := m.counted
	if cfg.Replicas > 1 {
		a.addReplicated(cfg, n)
	}
	if cfg.Storage != api.StorageMemory {
		a.storage.Add(n)
		a.directory.storage.Add(n)
		return
	}
	a.memory.Add(n)
	a.directory.memory.Add(n)
	if resident != m.resident {
		a.directory.budget.Hold(resident - m.resident)
		m.resident = resident
	}
}

// Recount moves the size to the tier of the stream's present number of replicas.
func (m *Meter) Recount() {
	a, old, cfg := m.stream.Account, m.counted, m.stream.Config()
	if m.counted = cfg; old == nil || old.Replicas == cfg.Replicas {
		return
	}
	if old.Replicas > 1 {
		a.addReplicated(old, -int64(m.used))
	}
	if cfg.Replicas > 1 {
		a.addReplicated(cfg, int64(m.used))
	}
}

// Admit returns an error if a message of that many bytes does not fit: the server holds more than
// its limit, or the account would hold more than its own.
func (m *Meter) Admit(bytes uint64) *api.Error { return m.AdmitWithin(bytes, 0) }

// AdmitWithin is Admit with limits that are higher by a reserve, in bytes.
func (m *Meter) AdmitWithin(bytes uint64, reserve int64) *api.Error {
	a, cfg := m.stream.Account, m.stream.Config()
	d, most := a.directory, a.directory.Capacity()
	all := a.Limits()
	limits, ok := all.forReplicas(cfg.Replicas)
	used, total, limit, server := a.storage.Load(), d.storage.Load(), limits.MaxStorage, most.MaxStorage
	if cfg.Storage == api.StorageMemory {
		// Small messages need much more memory than is reported for them. Limits of the operator and
		// sizes that were reserved for a stream have precedence over this check.
		if most.MemoryGuessed && cfg.MaxBytes <= 0 && d.budget.Exhausted() {
			return api.ErrInsufficientResources.Err()
		}
		used, total, limit, server = a.memory.Load(), d.memory.Load(), limits.MaxMemory, most.MaxMemory
	}
	size := int64(min(bytes, 1<<58))
	if remote := a.remote.Load(); remote != nil && limit >= 0 && ok {
		used, size, limit = a.inCluster(remote, cfg, len(all.Tiers) > 0, size, limit)
	}
	switch {
	case server >= 0 && total-reserve > server:
		return api.ErrInsufficientResources.Err()
	case !ok && all != nil: // the account has lost the tier of the stream
		return api.ErrNoLimits.Err()
	case !ok || limit >= 0 && used+size-reserve > limit:
		return api.ErrAccountResourcesExceeded.Err()
	}
	return nil
}

// forReplicas returns the limits for streams with so many replicas. It returns false if l is nil, or has
// tiers but none for that number.
func (l *Limits) forReplicas(replicas int) (api.AccountLimits, bool) {
	switch {
	case l == nil:
		return api.AccountLimits{}, false
	case len(l.Tiers) == 0:
		return l.AccountLimits, true
	}
	tier, ok := l.Tiers[TierNames[TierOf(replicas)]]
	return tier, ok
}
