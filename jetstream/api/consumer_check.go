package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/sublist"
)

// consumerCheck completes and checks the configuration of a consumer.
type consumerCheck struct {
	c         *ConsumerConfig
	stream    *StreamConfig
	server    *ServerLimits
	account   AccountLimits
	pedantic  bool
	restoring bool
}

// CheckConsumer completes c, which is owned, and refuses it if no consumer of stream can have it.
// With pedantic, it refuses values instead of correcting them or taking them from limits.
func (r *Rules) CheckConsumer(stream *StreamConfig, c *ConsumerConfig, pedantic bool) *Error {
	account, _, ok := r.limits(c.ReplicasOn(stream))
	if !ok {
		return ErrNoLimits.Err()
	}
	k := consumerCheck{c, stream, &r.Server, account, pedantic, r.Restoring}
	// The first refusal is the answer, so the order matters.
	for _, step := range []func() *Error{
		k.numbers, k.defaults, k.names, k.waits, k.flowControl, k.delivery, k.limits, k.filters, k.start, k.rest, k.groups,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// ReplicasOn returns how many replicas the consumer has on its stream.
func (c *ConsumerConfig) ReplicasOn(stream *StreamConfig) int {
	if c.Replicas == 0 && c.Durable == "" && stream.Retention == RetentionLimits {
		return 1
	}
	if c.Replicas == 0 {
		return stream.Replicas
	}
	return min(c.Replicas, stream.Replicas)
}

// numbers corrects numbers below the smallest value.
func (k *consumerCheck) numbers() *Error {
	c := k.c
	if c.MaxDeliver < -1 && k.pedantic {
		return ErrPedantic.With("max_deliver must be set to -1")
	}
	if c.MaxDeliver <= 0 {
		c.MaxDeliver = -1
	}
	if err := positive(&c.MaxWaiting, "max_waiting", k.pedantic); err != nil {
		return err
	}
	if c.MaxAckPending < -1 {
		if k.pedantic {
			return ErrPedantic.With("max_ack_pending must be set to -1")
		}
		c.MaxAckPending = -1
	}
	for _, err := range []*Error{
		positive(&c.MaxRequestBatch, "max_batch", k.pedantic),
		positive(&c.MaxRequestExpires, "max_expires", k.pedantic),
		positive(&c.MaxRequestMaxBytes, "max_bytes", k.pedantic),
		positive(&c.Heartbeat, "idle_heartbeat", k.pedantic),
		positive(&c.InactiveThreshold, "inactive_threshold", k.pedantic),
		positive(&c.PinnedTTL, "priority_timeout", k.pedantic),
	} {
		if err != nil {
			return err
		}
	}
	return nil
}

// positive replaces negative numbers by 0. If pedantic, it refuses them.
func positive[N int | time.Duration](n *N, name string, pedantic bool) *Error {
	if *n >= 0 {
		return nil
	}
	if pedantic {
		return ErrPedantic.With(name + " must not be negative")
	}
	*n = 0
	return nil
}

// streamLimits returns the consumer_limits that apply. They are for clients: they would stop a mirror or source, or let the
// consumer expire that keeps its messages.
func (k *consumerCheck) streamLimits() ConsumerLimits {
	if !counts(k.c) {
		return ConsumerLimits{}
	}
	return k.stream.ConsumerLimits
}

// defaults completes the configuration.
func (k *consumerCheck) defaults() *Error {
	c := k.c
	var of ConsumerLimits
	if !k.restoring {
		of = k.streamLimits()
	}
	pull := !c.IsPush()
	if pull && c.MaxWaiting == 0 {
		c.MaxWaiting = DefaultMaxWaiting
	}
	if c.AckWait == 0 && (c.AckPolicy == AckExplicit || c.AckPolicy == AckAll) {
		c.AckWait = DefaultAckWait
	}
	if err := judge(
		rule{k.pedantic && len(c.Backoff) > 0 && c.AckWait != c.Backoff[0], ErrPedantic, "first backoff value has to equal batch AckWait"},
		rule{k.pedantic && c.MaxAckPending == 0 && of.MaxAckPending > 0, ErrPedantic,
			"max_ack_pending must be set if it's configured in stream limits"},
		rule{k.pedantic && c.InactiveThreshold == 0 && of.InactiveThreshold > 0, ErrPedantic,
			"inactive_threshold must be set if it's configured in stream limits"},
		rule{k.pedantic && pull && c.MaxRequestBatch == 0 && k.server.MaxRequestBatch > 0, ErrPedantic,
			"max_request_batch must be set if it's JetStream limits are set"},
	); err != nil {
		return err
	}
	if len(c.Backoff) > 0 {
		c.AckWait = c.Backoff[0]
	}
	if c.MaxAckPending == 0 {
		c.MaxAckPending = of.MaxAckPending
	}
	if c.InactiveThreshold == 0 {
		c.InactiveThreshold = of.InactiveThreshold
	}
	if c.MaxAckPending == 0 && c.AckPolicy != AckNone {
		c.MaxAckPending = lower(lower(DefaultMaxAckPending, k.server.MaxAckPending), k.account.MaxAckPending)
	}
	if pull && c.MaxRequestBatch == 0 && k.server.MaxRequestBatch > 0 {
		c.MaxRequestBatch = k.server.MaxRequestBatch
	}
	if c.PriorityPolicy == PriorityPinnedClient && c.PinnedTTL == 0 {
		c.PinnedTTL = DefaultPinnedTTL
	}
	if c.AckPolicy == AckFlowControl && !k.pedantic {
		c.FlowControl = true
		c.Heartbeat = cmp.Or(c.Heartbeat, SourceHeartbeat)
	}
	return nil
}

// lower returns the smaller of n and limit. A limit of 0 or less does not count.
func lower(n, limit int) int {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}

func (k *consumerCheck) names() *Error {
	c := k.c
	s := k.stream
	replicas := c.Replicas
	if k.restoring { // an update of the stream may have left any number behind, and a consumer has the servers of its stream anyway
		replicas = min(replicas, 0)
	}
	return judge(
		rule{c.Name != "" && !ValidName(c.Name), ErrStreamInvalidConfig, `consumer name can not contain '.', '*', '>', '\', '/'`},
		rule{c.Durable != "" && !ValidName(c.Durable), ErrStreamInvalidConfig, `consumer durable name can not contain '.', '*', '>', '\', '/'`},
		rule{replicas > s.Replicas, ErrConsumerReplicasExceedsStream, ""},
		rule{c.Replicas < 0, ErrReplicasCountCannotBeNegative, ""},
		rule{s.Retention != RetentionLimits && replicas != 0 && replicas != s.Replicas, ErrConsumerReplicasShouldMatchStream, ""},
		rule{!known(ackWords, c.AckPolicy), ErrConsumerAckPolicyInvalid, ""},
		rule{!known(replayWords, c.ReplayPolicy), ErrConsumerReplayPolicyInvalid, ""},
	)
}

func (k *consumerCheck) waits() *Error {
	for _, wait := range k.c.Backoff {
		if wait < 0 {
			return ErrConsumerBackOffNegative.Err()
		}
	}
	return judge(rule{k.c.AckWait < 0, ErrConsumerAckWaitNegative, ""})
}

func (k *consumerCheck) flowControl() *Error {
	c := k.c
	if c.AckPolicy == AckFlowControl {
		if err := judge(
			rule{!c.IsPush(), ErrConsumerAckFCRequiresPush, ""},
			rule{!c.FlowControl, ErrConsumerAckFCRequiresFC, ""},
			rule{c.Heartbeat < SourceHeartbeat || c.Heartbeat > time.Minute, ErrStreamInvalidConfig,
				"flow control ack policy heartbeat needs to be between 1s and 1m0s"},
			rule{c.MaxAckPending <= 0, ErrConsumerAckFCRequiresMaxAckPending, ""},
			rule{c.AckWait != 0 || len(c.Backoff) > 0, ErrConsumerAckFCRequiresNoAckWait, ""},
			rule{c.MaxDeliver > 0, ErrConsumerAckFCRequiresNoMaxDeliver, ""},
		); err != nil {
			return err
		}
	}
	return judge(
		backoffRule(c),
		rule{len(c.Description) > MaxDescriptionLen, ErrConsumerDescriptionTooLong, strconv.Itoa(MaxDescriptionLen)},
	)
}

// backoffRule demands a MaxDeliver that reaches every step of Backoff.
func backoffRule(c *ConsumerConfig) rule {
	return rule{c.MaxDeliver != -1 && len(c.Backoff) > c.MaxDeliver, ErrConsumerMaxDeliverBackoff, ""}
}

func (k *consumerCheck) delivery() *Error {
	c := k.c
	if !c.IsPush() {
		return judge(
			rule{c.AckPolicy == AckNone && k.stream.Retention == RetentionWorkQueue, ErrConsumerPullRequiresAck, ""},
			rule{c.RateLimit > 0, ErrConsumerPullWithRateLimit, ""},
			rule{c.Heartbeat > 0, ErrConsumerHBRequiresPush, ""},
			rule{c.FlowControl, ErrConsumerFCRequiresPush, ""},
			rule{c.MaxRequestExpires != 0 && c.MaxRequestExpires < time.Millisecond, ErrConsumerMaxRequestExpiresTooSmall, ""},
			rule{k.server.MaxRequestBatch > 0 && c.MaxRequestBatch > k.server.MaxRequestBatch,
				ErrConsumerMaxRequestBatchExceeded, strconv.Itoa(k.server.MaxRequestBatch)},
		)
	}
	return judge(
		rule{sublist.HasWildcard(c.DeliverSubject), ErrConsumerDeliverToWildcards, ""},
		rule{!sublist.IsValidSubject(c.DeliverSubject) || IsReserved(c.DeliverSubject), ErrConsumerInvalidDeliverSubject, ""},
		rule{k.stream.captures(c.DeliverSubject), ErrConsumerDeliverCycle, ""},
		rule{c.MaxWaiting != 0, ErrConsumerPushMaxWaiting, ""},
		rule{c.MaxAckPending > 0 && c.AckPolicy == AckNone, ErrConsumerMaxPendingAckPolicyRequired, ""},
		rule{c.Heartbeat > 0 && c.Heartbeat < 100*time.Millisecond, ErrConsumerSmallHeartbeat, ""},
	)
}

// CheckDeliverSubject refuses a consumer whose deliveries the stream would store again.
func (c *ConsumerConfig) CheckDeliverSubject(stream *StreamConfig) *Error {
	return judge(rule{c.IsPush() && stream.captures(c.DeliverSubject), ErrConsumerDeliverCycle, ""})
}

func (k *consumerCheck) limits() *Error {
	c := k.c
	of := k.streamLimits()
	for _, limit := range []int{k.server.MaxAckPending, k.account.MaxAckPending, of.MaxAckPending} {
		if limit > 0 && c.MaxAckPending > limit {
			return ErrConsumerMaxPendingAckExcess.With(strconv.Itoa(limit))
		}
	}
	return judge(
		rule{of.InactiveThreshold > 0 && c.InactiveThreshold > of.InactiveThreshold, ErrConsumerInactiveThresholdExcess,
			of.InactiveThreshold.String()},
		rule{c.Direct && !c.IsPush(), ErrConsumerDirectRequiresPush, ""},
		rule{c.Direct && c.Durable != "", ErrConsumerDirectRequiresEphemeral, ""},
	)
}

// Filters returns the filters of the consumer, which the caller must not change. A consumer without
// filters takes all messages.
func (c *ConsumerConfig) Filters() []string {
	if c.FilterSubject != "" {
		return []string{c.FilterSubject}
	}
	return c.FilterSubjects
}

func (k *consumerCheck) filters() *Error {
	c := k.c
	if err := judge(
		rule{c.FilterSubject != "" && len(c.FilterSubjects) > 0, ErrConsumerDuplicateFilterSubjects, ""},
		rule{c.FilterSubject != "" && !sublist.IsValidSubject(c.FilterSubject), ErrStreamInvalidConfig, "invalid subject"},
	); err != nil {
		return err
	}
	if slices.Contains(c.FilterSubjects, "") {
		return ErrConsumerEmptyFilter.Err()
	}
	return checkFilterList(c.FilterSubjects)
}

// checkFilterList refuses the first filter that is no subject or that another filter covers.
func checkFilterList(filters []string) *Error {
	overlap, _ := firstOverlap(filters)
	if overlap >= 0 && len(filters) > maxOverlapping {
		return ErrConsumerOverlappingSubjectFilters.Err()
	}
	for i, f := range filters {
		if !sublist.IsValidSubject(f) {
			return invalid("invalid subject")
		}
		if overlap >= 0 && within(f, i, filters) {
			return ErrConsumerOverlappingSubjectFilters.Err()
		}
	}
	return nil
}

// policyNames are the names of delivery policies in error texts.
var policyNames = map[DeliverPolicy]string{
	DeliverAll: "all", DeliverLast: "last", DeliverNew: "new", DeliverLastPerSubject: "last per subject",
	DeliverByStartSequence: "by start sequence", DeliverByStartTime: "by start time",
}

// start compares the policy with the options that say where to start.
func (k *consumerCheck) start() *Error {
	c := k.c
	p := k.c.DeliverPolicy
	also := func(option string) string {
		return fmt.Sprintf("consumer delivery policy is deliver %s, but optional start %s is also set", policyNames[p], option)
	}
	missing := func(option string) string {
		return fmt.Sprintf("consumer delivery policy is deliver %s, but optional %s is not set", policyNames[p], option)
	}
	bySeq, byTime := p == DeliverByStartSequence, p == DeliverByStartTime
	seq := "sequence"
	if byTime {
		seq = "start sequence" // as in nats-server
	}
	return judge(
		rule{bySeq && c.OptStartSeq == 0, ErrConsumerInvalidPolicy, missing("start sequence")},
		rule{byTime && c.OptStartTime == nil, ErrConsumerInvalidPolicy, missing("start time")},
		rule{!bySeq && c.OptStartSeq > 0, ErrConsumerInvalidPolicy, also(seq)},
		rule{!byTime && c.OptStartTime != nil, ErrConsumerInvalidPolicy, also("time")},
		rule{p == DeliverLastPerSubject && len(c.Filters()) == 0, ErrConsumerInvalidPolicy, missing("filter subject")},
	)
}

// SamplePercent returns the percentage of acknowledgements with a metric.
func (c *ConsumerConfig) SamplePercent() (int, error) {
	if c.SampleFrequency == "" {
		return 0, nil
	}
	return strconv.Atoi(strings.TrimSuffix(c.SampleFrequency, "%"))
}

func (k *consumerCheck) rest() *Error {
	c := k.c
	if percent, err := c.SamplePercent(); err != nil || percent < 0 {
		return ErrConsumerInvalidSampling.With(fmt.Sprint(err))
	}
	return judge(
		rule{c.FlowControl && c.Heartbeat == 0, ErrConsumerWithFlowControlNeedsHeartbeats, ""},
		rule{c.Durable != "" && c.Name != "" && c.Name != c.Durable, ErrConsumerCreateDurableAndNameMismatch, ""},
		rule{metadataLen(c.Metadata) > MaxMetadataLen, ErrConsumerMetadataLength, "128KB"},
	)
}

func (k *consumerCheck) groups() *Error {
	c := k.c
	if c.PriorityPolicy == PriorityNone {
		return judge(
			rule{len(c.PriorityGroups) > 0, ErrConsumerPriorityGroupWithPolicyNone, ""},
			rule{c.PinnedTTL > 0, ErrConsumerPinnedTTLWithoutPriorityPolicyNone, ""},
		)
	}
	if err := judge(
		rule{c.IsPush(), ErrConsumerPushWithPriorityGroup, ""},
		rule{len(c.PriorityGroups) == 0, ErrConsumerPriorityPolicyWithoutGroup, ""},
	); err != nil {
		return err
	}
	for _, g := range c.PriorityGroups {
		if g == "" {
			return ErrConsumerEmptyGroupName.Err()
		}
		if !ValidGroup(g) {
			return ErrConsumerInvalidGroupName.Err()
		}
	}
	return nil
}

// ValidGroup reports whether a priority group may have that name.
func ValidGroup(name string) bool {
	for _, c := range []byte(name) {
		if !(('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || strings.IndexByte("/_=-", c) >= 0) {
			return false
		}
	}
	return name != "" && len(name) <= 16
}
