package api

import (
	"cmp"
	"strings"
)

// Target is the parsed subject of a request that creates a consumer.
type Target struct {
	Stream, Consumer string // Consumer is empty if the subject has no name
	filter           string
	durable          bool // CONSUMER.DURABLE.CREATE, an older form
}

// ParseConsumerTarget reads the part of a subject behind "$JS.API.CONSUMER.". ok is false if the
// request does not create a consumer.
//
//	CREATE.<stream>                       an older form: the body may have a name
//	CREATE.<stream>.<consumer>[.<filter>]
//	DURABLE.CREATE.<stream>.<consumer>
func ParseConsumerTarget(rest string) (t Target, ok bool) {
	if after, found := strings.CutPrefix(rest, "DURABLE.CREATE."); found {
		t.Stream, t.Consumer, _ = strings.Cut(after, ".")
		t.durable = true
		return t, t.Consumer != "" && !strings.Contains(t.Consumer, ".")
	}
	after, found := strings.CutPrefix(rest, "CREATE.")
	t.Stream, after, _ = strings.Cut(after, ".")
	t.Consumer, t.filter, _ = strings.Cut(after, ".")
	return t, found
}

// check compares the subject of a request with its body, and sets the name of the consumer.
func (t *Target) check(req *CreateConsumerRequest) *Error {
	c := &req.Config
	name := t.Consumer
	named := t.Consumer != ""
	if !named {
		name = c.Name
	}
	if err := judge(
		rule{t.Stream != req.Stream, ErrStreamMismatch, ""},
		rule{strings.ContainsAny(name, `\/`), ErrConsumerNameContainsPathSeparators, ""},
		rule{t.durable && c.Durable == "", ErrConsumerDurableNameNotSet, ""},
		rule{named && c.Durable != "" && c.Durable != name, ErrConsumerDurableNameNotMatchSubject, ""},
		rule{!named && c.Durable != "", ErrConsumerEphemeralWithDurableName, ""},
		rule{t.filter != "" && len(c.FilterSubjects) != 0, ErrConsumerMultipleFiltersNotAllowed, ""},
		rule{t.filter != "" && c.FilterSubject != t.filter, ErrConsumerCreateFilterSubjectMismatch, ""},
	); err != nil {
		return err
	}
	c.Name = name
	return nil
}

// ConsumerDecision is the result of a request that creates a consumer.
type ConsumerDecision struct {
	Name   string
	Config *ConsumerConfig
	Exists bool // Config replaces the configuration of an existing consumer
}

// CreateConsumer decides on a request that creates or changes a consumer. identity is the value of
// the header Nats-Stream-Identity, or empty. CreateConsumer owns req.
func (r *Rules) CreateConsumer(t Target, req *CreateConsumerRequest, identity string) (d ConsumerDecision, err *Error) {
	if err = t.check(req); err != nil {
		return d, err
	}
	c := &req.Config
	if c.Replicas > 1 && !r.Server.Clustered {
		return d, ErrStreamReplicasNotSupported.Err()
	}
	stream := r.Streams.Stream(t.Stream)
	if stream == nil {
		return d, ErrStreamNotFound.Err()
	}
	if reason := r.Streams.Offline(t.Stream, ""); reason != "" {
		return d, ErrStreamOfflineReason.With(reason)
	}
	r.forSource(stream, c)
	if identity != "" && (c.Direct || c.Sourcing) {
		if actual := r.Streams.Identity(t.Stream); identity != actual {
			return d, ErrConsumerStreamIdentityMismatch.With(actual)
		}
	}
	all := r.Streams.Consumers(t.Stream)
	old := all.Consumer(c.Name)
	if old != nil {
		if reason := r.Streams.Offline(t.Stream, c.Name); reason != "" {
			return d, ErrConsumerOfflineReason.With(reason)
		}
		c.PauseUntil = copied(old.PauseUntil) // only CONSUMER.PAUSE changes it
		if !c.Direct {
			c.Durable = cmp.Or(c.Durable, old.Durable)
		}
		becomesDurable := old.Durable == "" && c.Durable != ""
		if becomesDurable && old.InactiveThreshold == DefaultInactiveThreshold && c.InactiveThreshold == DefaultInactiveThreshold {
			c.InactiveThreshold = 0 // the client has only sent the server's default back
		}
		if c.Sourcing && c.Durable != "" {
			c.DeliverPolicy = old.DeliverPolicy
			c.OptStartSeq = old.OptStartSeq
			c.OptStartTime = copied(old.OptStartTime)
		}
	}
	c.Metadata = required(c.Metadata, c.Level())
	unchanged := old != nil && c.Equal(old)
	err = r.CheckConsumer(stream, c, req.Pedantic)
	if err != nil && unchanged { // limits or the stream have changed since the consumer got this configuration
		return ConsumerDecision{old.Name, old.Clone(), true}, nil
	} else if err != nil {
		return d, err
	}
	if r.Server.Clustered && old != nil && c.InactiveThreshold <= 0 && temporary(old, c) {
		c.InactiveThreshold = DefaultInactiveThreshold // a single nats-server compares without this default, and refuses a repeated create
	}
	if old != nil {
		err = r.changeConsumer(stream, all, old, c, req.Action)
	} else {
		err = r.addConsumer(stream, all, c, req.Action)
	}
	if err != nil {
		return d, err
	}
	if c.InactiveThreshold <= 0 && temporary(old, c) {
		c.InactiveThreshold = DefaultInactiveThreshold
	}
	return ConsumerDecision{c.Name, c, old != nil}, nil
}

// temporary reports whether the consumer needs an InactiveThreshold. old is its configuration before the update, or nil.
// Earlier releases have stored consumers that have lost their durable name, and these stay without a threshold.
func temporary(old, c *ConsumerConfig) bool {
	return c.Durable == "" && (old == nil || c.InactiveThreshold != old.InactiveThreshold)
}

// forSource adapts the consumer of a mirror or source to the stream. With interest and workqueue
// retention, messages wait for a durable consumer that acknowledges them.
func (r *Rules) forSource(stream *StreamConfig, c *ConsumerConfig) {
	if !c.Direct || !c.Sourcing || c.Name == "" {
		return
	}
	if stream.Retention == RetentionLimits || r.Server.Clustered {
		c.Name += "-" + r.NewName() // mirrors and sources use the same name for each attempt
		return
	}
	c.Direct = false
	c.Durable = c.Name
	c.AckPolicy = AckFlowControl
	c.AckWait = 0
	c.MaxDeliver = 0
	c.InactiveThreshold = 0
}

func (r *Rules) addConsumer(stream *StreamConfig, all Consumers, c *ConsumerConfig, action ConsumerAction) *Error {
	if action == ActionUpdate {
		return ErrConsumerDoesNotExist.Err()
	}
	if !c.Direct && !c.Sourcing {
		if r.isFull(stream, all, c) {
			return ErrMaximumConsumersLimit.Err()
		}
		if err := checkQueue(stream, all, c); err != nil {
			return err
		}
	}
	if len(c.Durable) > MaxNameLen || len(c.Name) > MaxNameLen {
		return ErrConsumerNameTooLong.With("255")
	}
	if c.Name == "" {
		for c.Name = r.NewName(); all.Consumer(c.Name) != nil; {
			c.Name = r.NewName()
		}
	}
	return nil
}

// isFull reports whether a stream has no room for the new consumer c. The limit of the stream counts all its consumers. The
// limit of a tier counts only the stream's consumers in that tier.
func (r *Rules) isFull(stream *StreamConfig, all Consumers, c *ConsumerConfig) bool {
	replicas := min(max(c.ReplicasOn(stream), 1), MaxReplicas)
	l, tier, _ := r.limits(replicas)
	limit, inTier := stream.MaxConsumers, all.Count()
	if limit <= 0 && l.MaxConsumers <= 0 {
		limit = r.Server.MaxConsumers
	}
	if set, ok := all.(*ConsumerSet); ok && tier != "" {
		inTier = set.CountByReplicas(stream)[replicas-1]
	}
	return (limit > 0 && all.Count() >= limit) || (l.MaxConsumers > 0 && inTier >= l.MaxConsumers)
}

// checkQueue refuses a consumer of a work queue that could take messages of another consumer.
func checkQueue(stream *StreamConfig, all Consumers, c *ConsumerConfig) *Error {
	if stream.Retention != RetentionWorkQueue {
		return nil
	}
	filters := c.Filters()
	others := all.Count() > 0
	return judge(
		rule{c.AckPolicy != AckExplicit && c.AckPolicy != AckFlowControl, ErrConsumerWQRequiresExplicitAck, ""},
		rule{c.DeliverPolicy != DeliverAll, ErrConsumerWQConsumerNotDeliverAll, ""},
		rule{others && len(filters) == 0, ErrConsumerWQMultipleUnfiltered, ""},
		rule{others && all.Collides(filters, c.Name), ErrConsumerWQConsumerNotUnique, ""},
	)
}

// changeConsumer decides whether c may replace old.
func (r *Rules) changeConsumer(stream *StreamConfig, all Consumers, old, c *ConsumerConfig, action ConsumerAction) *Error {
	same := c.Equal(old)
	if action == ActionCreate && !same {
		return ErrConsumerAlreadyExists.Err()
	}
	if stream.Retention == RetentionWorkQueue && counts(c) && counts(old) { // Count includes old
		if err := judge(
			rule{len(c.Filters()) == 0 && all.Count() > 1, ErrConsumerWQMultipleUnfiltered, ""},
			rule{len(c.Filters()) > 0 && all.Collides(c.Filters(), c.Name), ErrConsumerWQConsumerNotUnique, ""},
		); err != nil {
			return err
		}
	}
	if same {
		return nil
	}
	fixed := func(changed bool, what string) rule {
		return rule{changed, ErrConsumerCreate, what + " can not be updated"}
	}
	moved := c.DeliverSubject != old.DeliverSubject
	return judge(
		fixed(c.DeliverPolicy != old.DeliverPolicy, "deliver policy"),
		fixed(c.MemoryStorage != old.MemoryStorage, "storage type"),
		fixed(c.Direct != old.Direct, "direct"),
		fixed(c.Sourcing != old.Sourcing, "sourcing"),
		fixed(c.OptStartSeq != old.OptStartSeq, "start sequence"),
		fixed(!sameTime(c, old), "start time"),
		fixed(c.AckPolicy != old.AckPolicy, "ack policy"),
		fixed(c.ReplayPolicy != old.ReplayPolicy, "replay policy"),
		fixed(c.Heartbeat != old.Heartbeat, "heart beats"),
		fixed(c.FlowControl != old.FlowControl, "flow control"),
		rule{moved && !old.IsPush(), ErrConsumerCreate, "can not update pull consumer to push based"},
		rule{moved && !c.IsPush(), ErrConsumerCreate, "can not update push consumer to pull based"},
		rule{moved && old.IsPush() && r.HasInterest(old.DeliverSubject), ErrConsumerNameExist, ""},
		fixed(c.MaxWaiting != old.MaxWaiting, "max waiting"),
		backoffRule(c),
	)
}

func sameTime(a, b *ConsumerConfig) bool {
	if a.OptStartTime == nil || b.OptStartTime == nil {
		return a.OptStartTime == b.OptStartTime
	}
	return a.OptStartTime.Equal(*b.OptStartTime)
}
