package leader

import (
	"bytes"
	"fmt"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
)

// Peers knows the kinds of state that the other servers of a cluster refuse. Any goroutine may call its methods.
type Peers interface {
	// Refused returns the kinds that any server refuses. It is cheap.
	Refused() budget.Kinds
	// Refusing returns a running server with a replica of the stream that refuses some of the kinds, and those kinds.
	Refusing(stream uint64, kinds budget.Kinds) (server string, refused budget.Kinds)
	// Generation returns the generation of a stream's group, which orders its terms.
	Generation(stream uint64) uint32
}

// These are about the memory that a leader needs beside the engine's State.
const (
	consumerMemory = 2 << 10
	pendingMemory  = 64
)

// stateMemory is the part of the budget for state that the leader of a stream has taken.
type stateMemory struct {
	ids, schedules, consumers, pending, pulls int64
}

// update follows a change of the stream or of a consumer.
func (m *stateMemory) update(s *Stream) {
	const precision = 1 << 10 // keeps most messages from changing the budget
	var now stateMemory
	if !s.gone {
		ids, schedules := s.rules.StateBytes()
		now = stateMemory{
			ids:       int64(ids+s.savedIDs.size()) &^ (precision - 1),
			schedules: int64(schedules) &^ (precision - 1),
			consumers: int64(s.size.consumers)*consumerMemory + int64(s.size.parsed+s.size.newest),
			pending:   int64(s.size.pending) * pendingMemory &^ (16*precision - 1),
			pulls:     int64(s.size.pulls) &^ (4*precision - 1),
		}
	}
	if now == *m {
		return
	}
	b := s.set.shared.Budget
	b.Keep(budget.IDs, now.ids-m.ids)
	b.Keep(budget.Timers, now.schedules-m.schedules)
	b.Keep(budget.Consumers, now.consumers-m.consumers)
	b.Keep(budget.Pending, now.pending-m.pending)
	b.Keep(budget.Pulls, now.pulls-m.pulls)
	*m = now
}

// limitIDs drops the oldest ids that a start has read, if the state exceeds anything that leaders accept. A larger duplicate window
// covers messages whose ids had expired, so the server would be killed at each start.
func (m *stateMemory) limitIDs(s *Stream) {
	m.update(s)
	b := s.set.shared.Budget
	heap := b.Tree().Heap()
	if !b.Pool(memory.Streams).Enforced() || b.Pool(memory.StreamState).Used() < heap/32*21 || m.ids < heap/128 {
		return
	}
	s.rules.IDs().Halve()
	m.update(s)
	s.env.Log.Warnf("JetStream stream '%s > %s' has no memory for all message IDs of its duplicate window. It rejects new IDs until "+
		"the oldest have expired: shorten its duplicate_window, or add memory (see docs/operations.md#memory-is-full)",
		s.handle.Account.Name, s.handle.Name)
}

// definitionMemory estimates the memory of a consumer's configuration from its JSON. Each filter or item of metadata follows a
// comma, and each token of a filter a dot.
func definitionMemory(text []byte) int {
	const itemBytes, tokenBytes, usualBytes = 160, 128, 8 << 10
	parts := itemBytes*bytes.Count(text, []byte(",")) + tokenBytes*bytes.Count(text, []byte("."))
	return 2*len(text) + max(2*len(text)+parts-usualBytes, 0)
}

// scarce reports whether this server or another one refuses any state.
func (s *Shared) scarce() bool {
	return s.Budget.Refused() != 0 || (s.Peers != nil && s.Peers.Refused() != 0)
}

// refuseGrowth returns an error if a server of the stream has no memory for more of one of the kinds.
func (s *Stream) refuseGrowth(kinds budget.Kinds) *api.Error {
	shared := s.set.shared
	server := s.env.ServerName
	refused := shared.Budget.Refused() & kinds
	if refused == 0 && shared.Peers != nil && shared.Peers.Refused()&kinds != 0 {
		server, refused = shared.Peers.Refusing(s.id, kinds)
	}
	if refused == 0 {
		return nil
	}
	err := *api.ErrInsufficientResources.Err()
	err.Description += fmt.Sprintf(": server %q has no memory for more %v", server, refused)
	return &err
}

// addedKinds returns the kinds of state that grow with the message for which admit runs.
func (s *Stream) addedKinds() (kinds budget.Kinds) {
	subject, id, timer := s.rules.Decider().Adds()
	if subject && !s.inMemory() {
		kinds |= budget.Subjects
	}
	if s.inMemory() {
		kinds |= budget.Messages
	}
	if id {
		kinds |= budget.IDs
	}
	if timer {
		kinds |= budget.Timers
	}
	return kinds
}
