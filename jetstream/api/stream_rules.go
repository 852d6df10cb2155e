package api

import (
	"fmt"
	"slices"
	"strings"

	"peregrine/sublist/transform"
)

// CreateStream decides on STREAM.CREATE. name comes from the subject of the request. exists is set if
// the stream already exists with this configuration. CreateStream owns req.
func (r *Rules) CreateStream(name string, req *StreamConfigRequest) (c *StreamConfig, exists bool, err *Error) {
	c = &req.StreamConfig
	c.Metadata = required(c.Metadata, c.Level())
	if err = judge(
		rule{c.Name != name, ErrStreamMismatch, ""},
		rule{strings.ContainsAny(name, `\/`), ErrStreamNameContainsPathSeparators, ""},
		rule{c.Sealed, ErrStreamInvalidConfig, "stream configuration for create can not be sealed"},
		rule{c.MirrorDirect && c.Mirror == nil, ErrStreamInvalidConfig, "stream has no mirror but does have mirror direct"},
	); err != nil {
		return nil, false, err
	}
	if err = r.checkSpace(c); err != nil {
		return nil, false, err
	}
	if c, exists, err = r.AddStream(c, req.Pedantic); err == nil && !exists && formsLoop(r.Streams, c) {
		return nil, false, invalid(loopOfStreams)
	}
	return c, exists, err
}

// checkSpace compares a configuration that is not completed yet with the limits of account and
// server.
func (r *Rules) checkSpace(c *StreamConfig) *Error {
	l, tier, ok := r.limits(c.Replicas)
	if !ok {
		return ErrNoLimits.Err()
	}
	streams, taken := r.reserved(tier, c)
	if l.MaxStreams > 0 && streams >= l.MaxStreams {
		return ErrMaximumStreamsLimit.Err()
	}
	if c.Storage == storageUnset {
		return judge(rule{c.MaxConsumers > 0 && l.MaxConsumers > 0 && c.MaxConsumers > l.MaxConsumers, ErrMaximumConsumersLimit, ""})
	}
	return r.checkRoom(&l, tier, c, c.MaxBytes, taken)
}

// AddStream completes c, which is owned, and decides whether the account can have such a stream.
// exists is set if it already has it.
func (r *Rules) AddStream(c *StreamConfig, pedantic bool) (_ *StreamConfig, exists bool, err *Error) {
	if err = r.CheckStream(c, pedantic); err != nil {
		return nil, false, err
	}
	if c.Replicas > 1 && !r.Server.Clustered {
		return nil, false, ErrStreamReplicasNotSupported.Err()
	}
	if old := r.Streams.Stream(c.Name); old != nil {
		completed := *old
		if old.DuplicateWindow == 0 && old.Mirror == nil {
			completed.DuplicateWindow = lowerWindow(old.Window(), r.Server.DuplicateWindow)
		}
		if !c.Equal(&completed) {
			return nil, false, ErrStreamNameExist.Err()
		}
		return old, true, nil
	}
	l, tier, ok := r.limits(c.Replicas)
	if !ok {
		return nil, false, ErrNoLimits.Err()
	}
	_, taken := r.reserved(tier, c)
	if err = r.checkRoom(&l, tier, c, c.MaxBytes, taken); err != nil {
		return nil, false, err
	}
	if err = checkFilters(c); err != nil {
		return nil, false, err
	}
	if r.Streams.Overlaps(c.Subjects, c.Name) {
		return nil, false, ErrStreamSubjectOverlap.Err()
	}
	return c, false, nil
}

// RestoreStream decides on STREAM.RESTORE, before the data comes. name comes from the subject of the
// request. RestoreStream owns req. AddStream decides once more when the data is complete.
func (r *Rules) RestoreStream(name string, req *StreamRestoreRequest) (*StreamConfig, *Error) {
	c := &req.Config
	if c.Name == "" {
		c.Name = name
	}
	if err := judge(
		rule{c.Name != name, ErrStreamMismatch, ""},
		rule{strings.ContainsAny(name, `\/`), ErrStreamNameContainsPathSeparators, ""},
	); err != nil {
		return nil, err
	}
	if err := r.CheckStream(c, false); err != nil {
		return nil, err
	}
	if err := r.checkSpace(c); err != nil {
		return nil, err
	}
	if r.Streams.Stream(name) != nil {
		return nil, ErrStreamNameExistRestoreFailed.Err()
	}
	return c, nil
}

// UpdateStream decides on STREAM.UPDATE and returns the new configuration. name comes from the
// subject of the request. UpdateStream owns req.
//
// The present configuration always passes, even if limits or other streams have changed so that the rules refuse it.
func (r *Rules) UpdateStream(name string, req *StreamConfigRequest) (*StreamConfig, *Error) {
	old := r.Streams.Stream(name)
	unchanged := old != nil && req.StreamConfig.Equal(old) && r.Streams.Offline(name, "") == ""
	c, err := r.changeStream(name, old, req)
	if err != nil && unchanged {
		return old.Clone(), nil
	}
	return c, err
}

// RecheckStream returns the error that the rules have for the configuration of an existing stream, or nil.
func (r *Rules) RecheckStream(c *StreamConfig) *Error {
	_, err := r.changeStream(c.Name, r.Streams.Stream(c.Name), &StreamConfigRequest{StreamConfig: *c.Clone()})
	return err
}

// changeStream applies the rules to an update. old is nil if the stream does not exist.
func (r *Rules) changeStream(name string, old *StreamConfig, req *StreamConfigRequest) (*StreamConfig, *Error) {
	c := &req.StreamConfig
	if err := r.checkStream(c, old, req.Pedantic); err != nil {
		return nil, err
	}
	if c.Name != name {
		return nil, ErrStreamMismatch.Err()
	}
	if old == nil {
		return nil, ErrStreamNotFound.Err()
	}
	if reason := r.Streams.Offline(name, ""); reason != "" {
		return nil, ErrStreamOfflineReason.With(reason)
	}
	c.Metadata = required(c.Metadata, c.Level())
	// Options that the first check has turned on can exclude others.
	if err := r.checkStream(c, old, req.Pedantic); err != nil {
		return nil, err
	}
	for _, err := range []*Error{r.checkChange(old, c), checkEndless(old, c), checkChangedFilters(c)} {
		if err != nil {
			return nil, err
		}
	}
	if c.Sealed {
		c.MaxAge = 0
		c.Discard = DiscardNew
		c.DenyDelete = true
		c.DenyPurge = true
		c.AllowRollup = false
	}
	if err := r.checkGrowth(old, c); err != nil {
		return nil, err
	}
	if err := r.checkScaling(old, c); err != nil {
		return nil, err
	}
	if err := CheckConsumers(r.Streams.Consumers(name), old, c); err != nil {
		return nil, err
	}
	if r.Streams.Overlaps(c.Subjects, name) {
		return nil, ErrStreamSubjectOverlap.Err()
	}
	if formsLoop(r.Streams, c) && !formsLoop(r.Streams, old) {
		return nil, invalid(loopOfStreams)
	}
	return c, nil
}

// checkChange refuses changes of options that are fixed when a stream is created.
func (r *Rules) checkChange(old, c *StreamConfig) *Error {
	queue := old.Retention == RetentionWorkQueue || c.Retention == RetentionWorkQueue
	return judge(
		rule{c.Replicas > 1 && !r.Server.Clustered, ErrStreamReplicasNotSupported, ""},
		rule{c.Storage != old.Storage, ErrStreamInvalidConfig, "stream configuration update can not change storage type"},
		rule{c.Retention != old.Retention && queue, ErrStreamInvalidConfig,
			"stream configuration update can not change retention policy to/from workqueue"},
		rule{old.Sealed && !c.Sealed, ErrStreamInvalidConfig, "stream configuration update can not unseal a sealed stream"},
		rule{old.DenyDelete && !c.DenyDelete, ErrStreamInvalidConfig, "stream configuration update can not cancel deny message deletes"},
		rule{old.DenyPurge && !c.DenyPurge, ErrStreamInvalidConfig, "stream configuration update can not cancel deny purge"},
		rule{c.Mirror != nil && !sameSource(c.Mirror, old.Mirror), ErrStreamMirrorNotUpdatable, ""},
		rule{old.AllowMsgTTL && !c.AllowMsgTTL, ErrStreamInvalidConfig, "message TTL status can not be disabled"},
		rule{c.AllowMsgCounter != old.AllowMsgCounter, ErrStreamInvalidConfig,
			"stream configuration update can not change message counter setting"},
		rule{old.AllowMsgSchedules && !c.AllowMsgSchedules, ErrStreamInvalidConfig, "message schedules can not be disabled"},
		rule{c.PersistMode != old.PersistMode, ErrStreamInvalidConfig, "stream configuration update can not change persist mode"},
	)
}

// checkEndless refuses an update that republishes without a destination. nats-server then uses the
// subject of the message, which the stream stores and republishes again, without end. A stream that was created so may stay so.
func checkEndless(old, c *StreamConfig) *Error {
	if p := c.Republish; p != nil && p.Destination == "" && (old.Republish == nil || *old.Republish != *p) {
		if _, err := transform.New(p.Source, ">"); err != nil {
			return ErrStreamUpdate.With(fmt.Sprintf("stream configuration for republish from '%s' to '>': %v", p.Source, err))
		}
		return invalid(republishCycle)
	}
	return nil
}

func sameSource(a, b *StreamSource) bool {
	one, other := StreamConfig{Mirror: a}, StreamConfig{Mirror: b}
	return one.Equal(&other)
}

// checkGrowth refuses a max_bytes for which there is no room. The server needs room for the growth
// only, the account for the whole stream.
func (r *Rules) checkGrowth(old, c *StreamConfig) *Error {
	l, tier, ok := r.limits(c.Replicas)
	if !ok {
		l, tier, ok = r.limits(old.Replicas)
	}
	if !ok {
		return ErrNoLimits.Err()
	}
	growth := max(0, max(c.MaxBytes, 0)-max(old.MaxBytes, 0))
	_, taken := r.reserved(tier, c)
	taken = plus(taken, footprint(tier, c.Replicas, c.MaxBytes-growth))
	return r.checkRoom(&l, tier, c, growth, taken)
}

// checkScaling refuses another number of replicas that the account cannot have. A stream that grows must fit like a new one. A
// stream that shrinks needs only its tier, as in nats-server: fewer replicas are the way out when servers are lost.
func (r *Rules) checkScaling(old, c *StreamConfig) *Error {
	if c.Replicas > max(old.Replicas, 1) {
		return r.checkSpace(c)
	}
	_, _, ok := r.limits(c.Replicas)
	return judge(rule{!ok, ErrNoLimits, ""})
}

// CheckConsumers refuses the update of a stream from old to c if a consumer could not be created afterwards, and would do harm. The other
// rules for a new consumer concern options that are fixed, or its replicas and its number, which nats-server lets an update undercut.
func CheckConsumers(all Consumers, old, c *StreamConfig) *Error {
	if !slices.Equal(old.Subjects, c.Subjects) {
		capturedBefore, captured := collider(old.Subjects), collider(c.Subjects)
		if all.DeliversTo(func(subject string) bool { return captured(subject) && !capturedBefore(subject) }) {
			return ErrConsumerDeliverCycle.Err()
		}
	}
	was, is := old.ConsumerLimits, c.ConsumerLimits
	if (is.InactiveThreshold <= 0 || is.InactiveThreshold == was.InactiveThreshold) &&
		(is.MaxAckPending <= 0 || is.MaxAckPending == was.MaxAckPending) {
		return nil
	}
	if names := all.Above(is); len(names) > 0 {
		return ErrStreamUpdate.With("change to limits violates consumers: " + strings.Join(names, ", "))
	}
	return nil
}
