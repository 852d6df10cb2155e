package directory

import "peregrine/jetstream/api"

// Meter counts the size of one stream toward its account and the server. Unlike the rest of this
// package, a Meter belongs to the shard of its stream.
type Meter struct {
	stream *Stream
	shard  int
	used   uint64 // reported bytes
	held   int64  // part of the memory budget

	messages    uint64
	allMessages *part // nil before the first message

	counted               *api.StreamConfig // decides the totals in which used counts
	account, server, tier *part             // of those totals; tier is nil for a single replica
}

// NewMeter returns the meter of an empty stream on the shard with this index.
func NewMeter(s *Stream, shard int) Meter { return Meter{stream: s, shard: shard} }

// Used returns the size of the last Set.
func (m *Meter) Used() uint64 { return m.used }

// Set records the size of the stream in reported bytes. resident is the memory that the stream really
// takes; it counts only for a stream in memory. A size of 0 also resets the number of messages.
func (m *Meter) Set(bytes uint64, resident int64) {
	if bytes == 0 {
		m.SetMessages(0)
	}
	n := int64(bytes - m.used)
	m.Recount()
	m.used = bytes
	m.account.add(n)
	m.server.add(n)
	if m.tier != nil {
		m.tier.add(n)
	}
	if m.counted.Storage == api.StorageMemory {
		m.hold(resident)
	}
}

// SetMessages records the number of messages, for Account.Content.
func (m *Meter) SetMessages(n uint64) {
	if n == m.messages {
		return
	}
	if m.allMessages == nil {
		m.allMessages = m.stream.Account.messages.partOf(m.shard)
	}
	m.allMessages.add(int64(n - m.messages))
	m.messages = n
}

// hold takes a little more from the budget than the stream needs, so that most messages leave the budget and its lock alone.
func (m *Meter) hold(resident int64) {
	spare := min(resident/32, totalGrain)
	if m.held < resident || m.held > resident+2*spare {
		m.stream.Account.directory.budget.Hold(resident + spare - m.held)
		m.held = resident + spare
	}
}

// Recount moves the size to the tier of the stream's present number of replicas.
func (m *Meter) Recount() {
	a, old, cfg := m.stream.Account, m.counted, m.stream.Config()
	m.counted = cfg
	if old != nil && old.Replicas == cfg.Replicas && old.Storage == cfg.Storage {
		return
	}
	m.account = a.of(cfg.Storage).partOf(m.shard)
	m.server = a.directory.of(cfg.Storage).partOf(m.shard)
	if m.tier != nil {
		m.tier.add(-int64(m.used))
	}
	if m.tier = a.tierPart(cfg, m.shard); m.tier != nil {
		m.tier.add(int64(m.used))
	}
}

// Admit returns an error if a message of that many bytes does not fit: the server holds more than
// its limit, or the account would hold more than its own.
func (m *Meter) Admit(bytes uint64) *api.Error { return m.AdmitWithin(bytes, 0) }

// AdmitWithin is Admit with limits that are higher by a reserve, in bytes.
func (m *Meter) AdmitWithin(bytes uint64, reserve int64) *api.Error {
	if m.admit(bytes, reserve, false) == nil {
		return nil
	}
	return m.admit(bytes, reserve, true)
}

// OutOfMemory reports whether the stream is in memory, and the heap has no room for its messages. Small messages need much more memory
// than is reported for them. Limits of the operator and sizes that were reserved for a stream have precedence over this check.
func (m *Meter) OutOfMemory() bool {
	cfg, d := m.stream.Config(), m.stream.Account.directory
	return cfg.Storage == api.StorageMemory && cfg.MaxBytes <= 0 && d.Capacity().MemoryGuessed && d.budget.Exhausted()
}

// admit decides with the exact totals, or with their upper bounds. These are cheaper, and enough far from a limit.
func (m *Meter) admit(bytes uint64, reserve int64, exact bool) *api.Error {
	a := m.stream.Account
	cfg := m.stream.Config()
	d := a.directory
	most := a.directory.Capacity()
	all := a.Limits()
	limits, ok := all.forReplicas(cfg.Replicas)
	limit, server := limits.MaxStorage, most.MaxStorage
	if cfg.Storage == api.StorageMemory {
		if m.OutOfMemory() {
			return api.ErrInsufficientResources.Err()
		}
		limit, server = limits.MaxMemory, most.MaxMemory
	}
	used, total := a.of(cfg.Storage).atMost(), d.of(cfg.Storage).atMost()
	if exact {
		used, total = a.of(cfg.Storage).exact(), d.of(cfg.Storage).exact()
	}
	size := int64(min(bytes, 1<<58))
	if remote := a.remote.Load(); remote != nil && limit >= 0 && ok {
		var local Usage
		if exact {
			local = a.LocalUsage()
		} else {
			local.Tiers[TierOf(cfg.Replicas)] = Tier{Memory: used, Storage: used}
		}
		used, size, limit = inCluster(local, remote, cfg, len(all.Tiers) > 0, size, limit)
	}
	switch {
	case server >= 0 && total-reserve > server:
		return api.ErrInsufficientResources.Err()
	case !ok && all != nil: // the account has lost the tier of the stream
		return api.ErrNoLimits.Err()
	case !ok || (limit >= 0 && used+size-reserve > limit):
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
