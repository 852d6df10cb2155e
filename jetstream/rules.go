package jetstream

import (
	"peregrine/jetstream/api"
)

// rules returns the rules for checking configurations of the account. The
// controller owns them.
func (a *Account) rules() *api.Rules {
	js, limits, all := a.js, a.limits.Load(), a.js.capacity.Load()
	r := &api.Rules{
		Server: all.limits, Account: limits.Tiers, Streams: &a.set,
		HasInterest: a.place.Listening,
		NewName:     func() string { return api.Hash(js.newID()) },
	}
	if len(r.Account) == 0 {
		r.Account = map[string]api.AccountLimits{"": limits.AccountLimits}
	}
	r.Server.MaxMemory, r.Server.MaxStorage = all.maxMemory, all.maxStore
	r.Server.ReservedMemory, r.Server.ReservedStorage = js.reservedMemory, js.reservedStorage
	return r
}

// reserve adds the maximum size of a stream to the reserved sizes, or subtracts it
// if sign is -1. It runs on the controller.
func (a *Account) reserve(cfg *api.StreamConfig, sign int64) {
	n := sign * max(cfg.MaxBytes, 0)
	if cfg.Storage == api.StorageMemory {
		a.reservedMemory += n
		a.js.reservedMemory += n
	} else {
		a.reservedStorage += n
		a.js.reservedStorage += n
	}
}

// room returns an error if a message of that many bytes does not fit: the disk is full, the
// server holds more than its limit, or the account would hold more than its own.
func (s *Stream) room(bytes uint64) *api.Error {
	a, js, n := s.acc, s.acc.js, int64(min(bytes, 1<<62))
	most := js.capacity.Load()
	var limits api.AccountLimits
	all := a.limits.Load()
	ok := all != nil
	if ok {
		limits, ok = all.forOne()
	}
	memory := s.config.Load().Storage == api.StorageMemory
	if !memory && js.engine.DiskFull() || memory && js.outOfMemory(s.config.Load()) {
		return api.ErrInsufficientResources.Err()
	}
	used, total, limit, server := a.storage.Load(), js.storage.Load(), limits.MaxStorage, most.maxStore
	if memory {
		used, total, limit, server = a.memory.Load(), js.memory.Load(), limits.MaxMemory, most.maxMemory
	}
	switch {
	case server >= 0 && total > server:
		return api.ErrInsufficientResources.Err()
	case !ok || limit >= 0 && used+n > limit:
		return api.ErrAccountResourcesExceeded.Err()
	}
	return nil
}
