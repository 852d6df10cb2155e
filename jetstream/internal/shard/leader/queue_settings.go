package leader

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
)

// queueing is the part of a consumer with order by key, dead letters or a delay for NAKs.
type queueing struct {
	queues.Settings
	target   string // the stream that has last taken its dead letters
	sender   deadLetterSender
	redrives redriver

	targetInMemory bool
}

// Streams has the configurations of all streams, also of those on other servers. Any goroutine may call its methods.
type Streams interface {
	// Stream returns nil if there is no such stream.
	Stream(a *directory.Account, name string) *api.StreamConfig
	// All returns the streams of an account, ordered by name.
	All(a *directory.Account) []*api.StreamConfig
	// InOtherCluster reports whether a stream exists, and is in another cluster than this server.
	InOtherCluster(a *directory.Account, name string) bool
}

// usesQueueing reports whether a configuration has valid settings for queues.
func usesQueueing(cfg *api.ConsumerConfig) bool {
	settings, _ := queues.Parse(cfg)
	return settings.Feature() != ""
}

// checkQueueing refuses bad settings, and those that a missing target rules out. old may be nil.
func (s *Stream) checkQueueing(cfg *api.ConsumerConfig, old *Consumer) *api.Error {
	settings, err := queues.Parse(cfg)
	if err != nil {
		return err
	}
	if !settings.DeadLetters || (old != nil && old.queue != nil && old.queue.DeadLetters) {
		return nil
	}
	target, reason := s.findTarget(cfg, "")
	if reason != "" {
		return api.ErrConsumerCreate.With("dead letters need a target: " + reason)
	}
	warnOfTarget(s, target)
	return nil
}

// warnOfTarget logs how a target can lose the dead letters of s.
func warnOfTarget(s *Stream, target *api.StreamConfig) {
	if risk := queues.Risk(target); risk != "" {
		s.env.Log.Warnf("JetStream stream '%s > %s' %s", s.handle.Account.Name, target.Name, risk)
	}
	if target.Storage == api.StorageMemory && !s.inMemory() {
		s.env.Log.Warnf("JetStream stream '%s > %s' is in memory, so a restart can lose the dead letters of stream %q, which is in files",
			s.handle.Account.Name, target.Name, s.handle.Name)
	}
}

// warnOfUpdate logs the guarantees that an update of the stream has ended.
func warnOfUpdate(s *Stream, old, cfg *api.StreamConfig) {
	if _, only := queues.TakesDeadLetters(cfg); only && queues.Risk(cfg) != queues.Risk(old) {
		warnOfTarget(s, cfg)
	}
	if !slices.Equal(old.Subjects, cfg.Subjects) || !reflect.DeepEqual(old.SubjectTransform, cfg.SubjectTransform) {
		for _, c := range s.listed() {
			c.warnOfIdleSettings()
		}
	}
}

// warnOfIdleSettings logs the settings that can never apply.
func (c *Consumer) warnOfIdleSettings() {
	if c.queue == nil {
		return
	}
	if reasons := c.queue.Idle(c.stream.rules.Config(), c.config); len(reasons) > 0 {
		c.stream.env.Log.Warnf("JetStream %s has a setting without effect: %s", c.Title(), strings.Join(reasons, "; "))
	}
}

// findTarget returns the stream for the dead letters of a consumer, or nil. reason says why no dead letter may go there. likely may be
// empty.
func (s *Stream) findTarget(cfg *api.ConsumerConfig, likely string) (target *api.StreamConfig, reason string) {
	streams := s.set.shared.Streams
	account := s.handle.Account
	prefix := queues.Prefix(s.handle.Name, cfg.Name)
	if target = streams.Stream(account, likely); target != nil && queues.Takes(target, s.rules.Config(), cfg) {
		return target, queues.Unsuitable(target, prefix)
	}
	for _, target := range streams.All(account) {
		if queues.Takes(target, s.rules.Config(), cfg) {
			return target, queues.Unsuitable(target, prefix)
		}
	}
	return nil, queues.NoTarget(prefix)
}

// findTarget is Stream.findTarget for a consumer with a queue.
func (c *Consumer) findTarget() (target *api.StreamConfig, reason string) {
	if target, reason = c.stream.findTarget(c.config, c.queue.target); target != nil {
		inMemory := target.Storage == api.StorageMemory
		if inMemory && !c.queue.targetInMemory { // the target may have been replaced since the check of the settings
			warnOfTarget(c.stream, target)
		}
		c.queue.target = target.Name
		c.queue.targetInMemory = inMemory
	}
	return target, reason
}

// A member may learn of a new target slightly later than its client does. It therefore checks targetLooks times,
// targetInterval apart, before it refuses a consumer.
const targetLooks, targetInterval = 6, 50 * time.Millisecond

// awaitTarget calls the function then once the consumer's dead letters have a target, or after the last check.
func (s *Stream) awaitTarget(c *call.Call, cfg *api.ConsumerConfig, looks int, then func()) {
	if cfg.Metadata[queues.DeadLetters] != "true" || looks == 0 {
		then()
		return
	}
	if target, _ := s.findTarget(cfg, ""); target != nil {
		then()
		return
	}
	s.env.After(targetInterval, func() {
		s.host.Do(func() {
			if s.gone {
				c.AnswerThrough(nil)
				c.Fail(api.ErrClusterNotLeader.Err())
				return
			}
			s.awaitTarget(c, cfg, looks-1, then)
			s.afterChange()
		})
	})
}

// readQueueing sets c.queue from the configuration. Early releases stored metadata unchecked, so the settings may be invalid.
func (c *Consumer) readQueueing() {
	s := c.stream
	s.trail.noteConsumer(c.config)
	settings, err := queues.Parse(c.config)
	if err != nil {
		s.env.Log.Warnf("JetStream %s runs without its settings for queues: %s", c.Title(), err.Description)
	}
	if c.queue == nil && (settings.Feature() != "" || c.asset.State.AttributeBytes() > 0) {
		c.queue = new(queueing)
		c.queue.sender.init(c)
		c.queue.redrives.init(c)
	}
	if c.queue != nil {
		c.queue.Settings = settings
	}
}

// level returns the feature level that the consumer needs.
func (c *Consumer) level() uint32 {
	if c.queue != nil && (c.queue.Feature() != "" || c.asset.State.AttributeBytes() > 0) {
		return uint32(peers.LevelQueues)
	}
	return 0
}

// settings returns the configuration for the consumer's rules.
func (c *Consumer) settings() *consumer.Config {
	shared := c.stream.settings(c.config)
	if c.paced {
		paced := *shared
		paced.Paced = true
		shared = &paced
	}
	if c.queue == nil {
		return shared
	}
	own := *shared
	q := c.queue
	own.Keys = q.Keys
	own.DeadLetters = q.DeadLetters
	own.NakDelay = q.NakDelay
	own.NakBackoff = q.NakBackoff
	own.FinishDeadLetters = !q.Off
	return &own
}

// strict reports whether a delivery must be safe before it leaves. Otherwise a crash could redeliver a message while its
// successor is being processed, or forget how often a message has failed.
func (c *Consumer) strict() bool {
	return c.queue != nil && (len(c.queue.Keys) > 0 || c.rules.DeadLetters() != nil)
}

// cannotStore reports whether the consumer's changes can no longer become safe. Output does not wait for them then.
func (c *Consumer) cannotStore() bool {
	return c.asset.State.Stopped() != nil || (c.stream.journal.Barrier() != nil && c.set.shared.Health.Failure() != "")
}

// Circles implements consumer.DeadLetterPort.
func (c *Consumer) Circles(subject string) bool {
	return queues.Circles(c.stream.rules.Config(), c.queue.sender.prefix, subject)
}
