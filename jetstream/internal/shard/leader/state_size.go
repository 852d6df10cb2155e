package leader

import (
	"encoding/json"
	"fmt"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
)

// StateLimits bound the state of a stream's consumers, because startup reads at most 1 GiB of a checkpoint. A pending
// message takes at most 30 bytes there. The checkpoint of a replicated stream has all its consumers, 32 MiB of message ids,
// and up to 512 MiB of an unfinished entry.
type StateLimits struct {
	Pending, ReplicatedPending int // messages of all consumers of a stream
	ReplicatedDefinitions      int // bytes of their configurations
	// CheckCatalog fails if the server's list of streams and consumers must not grow. That list has the configurations
	// of the consumers of streams without replicas.
	CheckCatalog func() error
}

// DefaultStateLimits returns the limits of a server.
func DefaultStateLimits(checkCatalog func() error) StateLimits {
	return StateLimits{Pending: 30_000_000, ReplicatedPending: 12_000_000, ReplicatedDefinitions: 112 << 20, CheckCatalog: checkCatalog}
}

// stateSize is the size of the state of one consumer, or of all consumers of a stream.
type stateSize struct {
	pending     int // messages; attributes count as one for each pendingBytes
	definitions int // bytes
	parsed      int // estimated memory of the parsed configuration
	returned    int // bytes
	peakPending int // since the last early cooling; 0 in a sum
	pulls       int // bytes
	newest      int // bytes
	consumers   int
	config      *api.ConsumerConfig // to which parsed refers; nil in a sum
}

// pendingBytes is the size of a pending message in a checkpoint.
const pendingBytes = 30

// recount updates the consumer's share of its stream's size.
func (c *Consumer) recount() {
	var now stateSize
	if !c.gone {
		now = stateSize{pending: c.asset.State.NumPending() + c.asset.State.AttributeBytes()/pendingBytes, definitions: len(c.asset.Meta())}
		now.peakPending = c.coolAfterBacklog(now.pending)
		now.consumers = 1
		now.parsed = c.size.parsed
		now.config = c.config
		if now.definitions != c.size.definitions || now.config != c.size.config {
			now.parsed = definitionMemory(c.asset.Meta())
		}
		now.pulls = c.rules.Clients().WaitingBytes()
		now.newest = c.rules.NewestBytes()
		if deadLetters := c.rules.DeadLetters(); deadLetters != nil {
			now.returned = deadLetters.Bytes()
		}
	}
	all := &c.stream.size
	all.pending += now.pending - c.size.pending
	all.definitions += now.definitions - c.size.definitions
	all.parsed += now.parsed - c.size.parsed
	all.returned += now.returned - c.size.returned
	all.pulls += now.pulls - c.size.pulls
	all.newest += now.newest - c.size.newest
	all.consumers += now.consumers - c.size.consumers
	c.size = now
	c.stream.memory.update(c.stream)
}

// coolAfterBacklog frees the memory of a large backlog at the end of the turn that has settled it, because the budget no longer
// counts that memory. It returns the new peak of pending messages.
func (c *Consumer) coolAfterBacklog(pending int) (peak int) {
	const backlogMin = 8 << 10
	if c.size.peakPending <= 8*pending+backlogMin || !c.set.shared.Budget.Tree().Hard() {
		return max(c.size.peakPending, pending)
	}
	c.set.warmUp(c)
	c.set.coolAt = c.set.now
	return pending
}

// tooManyPending reports whether the consumers have reached a limit of pending messages. A consumer without any may still take
// one, so that stuck consumers slow the others down but do not stop them.
func (s *Stream) tooManyPending() bool {
	if s.set.shared.scarce() && s.refuseGrowth(budget.Pending) != nil {
		return true
	}
	limit := s.set.shared.State.Pending
	if s.activity != nil {
		limit = s.set.shared.State.ReplicatedPending
	}
	if s.size.pending < limit {
		s.warnedOfPending = s.warnedOfPending && s.size.pending >= limit/2
		return false
	}
	if !s.warnedOfPending {
		s.warnedOfPending = true
		s.env.Log.Warnf("JetStream stream '%s > %s' has reached its limit of %d unacknowledged messages in all consumers. "+
			"A consumer gets a new message only when it has none pending (see docs/operations.md#a-consumer-is-stuck)", s.handle.Account.Name,
			s.handle.Name, limit)
	}
	return true
}

// checkDefinitions refuses a new consumer or a larger configuration if the stored configurations are too large, or the
// memory is full. old may be nil.
func (s *Stream) checkDefinitions(cfg, old *api.ConsumerConfig) *api.Error {
	if err := s.refuseGrowth(budget.Consumers); err != nil && (old == nil || definitionMemory(encoded(cfg)) > definitionMemory(encoded(old))) {
		return err
	}
	if b := s.set.shared.Budget; b.Pool(memory.Streams).Enforced() && int64(definitionMemory(encoded(cfg))) > b.Tree().Heap()/16 {
		return api.ErrConsumerCreate.With("the configuration is too large for the server's memory")
	}
	var err error
	switch {
	case s.activity != nil:
		err = s.checkReplicatedDefinitions()
	case !cfg.MemoryStorage && s.rules.Config().Storage != api.StorageMemory:
		err = s.set.shared.State.CheckCatalog()
	}
	if err == nil || (old != nil && len(encoded(cfg)) <= len(encoded(old))) {
		return nil
	}
	return api.ErrConsumerCreate.WithError(err)
}

func (s *Stream) checkReplicatedDefinitions() error {
	if limit := s.set.shared.State.ReplicatedDefinitions; s.size.definitions >= limit {
		return fmt.Errorf("the configurations of the consumers of a replicated stream have reached their limit of %d bytes", limit)
	}
	return nil
}

func encoded(cfg *api.ConsumerConfig) []byte {
	text, _ := json.Marshal(cfg) // it was decoded from JSON
	return text
}

// CheckReplicable returns an error if the consumers have more state than those of a replicated stream may have.
func (s *Stream) CheckReplicable() error {
	if limit := s.set.shared.State.ReplicatedPending; s.size.pending > limit {
		return fmt.Errorf("its consumers have %d unacknowledged messages, and the limit of a replicated stream is %d", s.size.pending, limit)
	}
	if room := (s.set.shared.State.ReplicatedPending - s.size.pending) * pendingBytes; s.savedIDs.size() > max(room, idPartBytes) {
		return fmt.Errorf("it has %d bytes of message IDs, which is too many for a replicated stream: shorten its duplicate_window",
			s.savedIDs.size())
	}
	if s.rules.Messages().HasLosses() {
		if err := s.env.Levels.Require(peers.LevelVersion05, "a replicated stream with lost messages"); err != nil {
			return err
		}
	}
	return s.checkReplicatedDefinitions()
}
