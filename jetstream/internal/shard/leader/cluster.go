package leader

import (
	"cmp"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
)

// In a cluster the meta group knows no consumers. The leader of their stream checks them itself.

// consumerConfigs returns the stream and its consumers for the rules.
func (s *Stream) consumerConfigs() *api.StreamSet {
	if s.configs == nil {
		s.configs = new(api.StreamSet)
		s.configs.Put(s.handle.Config(), s.created, "")
		for _, cfg := range s.ConsumerConfigs() {
			s.configs.ConsumerSet(s.handle.Name).Put(cfg, "")
		}
	}
	return s.configs
}

// consumerConfig returns the configuration of a consumer, or nil.
func (s *Stream) consumerConfig(name []byte) *api.ConsumerConfig {
	if c := s.consumers[string(name)]; c != nil {
		return c.config
	}
	return nil
}

// consumerChanged tells the rules and the controller the configuration of a consumer. nil means that there is
// no such consumer.
func (s *Stream) consumerChanged(name string, cfg *api.ConsumerConfig) {
	s.set.shared.Meta.ConsumerChanged(s.handle, name, cfg)
	switch {
	case s.configs == nil:
	case cfg == nil:
		s.configs.ConsumerSet(s.handle.Name).Remove(name)
	default:
		s.configs.ConsumerSet(s.handle.Name).Put(cfg, "")
	}
}

// consumerDeleted notifies the rules and the controller that a consumer was deleted.
func (s *Stream) consumerDeleted(cfg *api.ConsumerConfig) {
	s.set.shared.Meta.ConsumerDeleted(s.handle, cfg)
	if s.configs != nil {
		s.configs.ConsumerSet(s.handle.Name).Remove(cfg.Name)
	}
}

// AnnounceConsumers reports all consumers to the controller, which counts them for the account.
func (s *Stream) AnnounceConsumers() {
	for _, cfg := range s.ConsumerConfigs() {
		s.set.shared.Meta.ConsumerChanged(s.handle, cfg.Name, cfg)
	}
}

// checkConsumers refuses an update that does not suit the consumers. In a cluster, only the stream's leader knows all of them.
func (s *Stream) checkConsumers(cfg *api.StreamConfig) *api.Error {
	old := s.handle.Config()
	if s.cluster == nil || (cfg.ConsumerLimits == old.ConsumerLimits && slices.Equal(cfg.Subjects, old.Subjects)) {
		return nil
	}
	return api.CheckConsumers(s.consumerConfigs().Consumers(s.handle.Name), old, cfg)
}

// CreateConsumer answers CONSUMER.CREATE and CONSUMER.DURABLE.CREATE in a cluster.
func CreateConsumer(s *Stream, c *call.Call) {
	var request api.CreateConsumerRequest
	limits := s.handle.Account.Limits()
	err := c.Decode(&request)
	switch {
	case err != nil:
	case call.LevelTooHigh(c.Header):
		err = api.ErrRequiredApiLevel.Err()
	case limits == nil:
		err = api.ErrNotEnabledForAccount.Err()
	}
	if err != nil {
		c.Fail(err)
		return
	}
	_, rest, _ := strings.Cut(c.Subject, "CONSUMER.")
	if target, ok := api.ParseConsumerTarget(rest); ok {
		named := request.Config
		named.Name = cmp.Or(target.Consumer, named.Name, "_")
		s.awaitTarget(c, &named, targetLooks, func() { s.decideConsumer(c, target, &request, limits) })
	}
}

// decideConsumer applies the rules to a request that creates or changes a consumer.
func (s *Stream) decideConsumer(c *call.Call, target api.Target, request *api.CreateConsumerRequest, limits *directory.Limits) {
	account := s.handle.Account
	rules := api.Rules{
		Server: account.Capacity().Limits, Account: limits.Tiers, Streams: s.consumerConfigs(),
		HasInterest: account.Namespace.Listening, NewName: func() string { return api.Hash(s.env.NewID()) },
	}
	if len(rules.Account) == 0 {
		rules.Account = map[string]api.AccountLimits{"": limits.AccountLimits}
	}
	// Mirrors and sources get the same consumers as on a single server, so that messages of a work
	// queue wait for their copy.
	rules.Server.Clustered = !request.Config.Direct || !request.Config.Sourcing
	d, err := DecideConsumer(&rules, s.env.Levels, target, request, c.Header)
	if err != nil {
		c.Fail(err)
		return
	}
	PutConsumer(d)(s, c)
}

// StepDown answers STREAM.LEADER.STEPDOWN and CONSUMER.LEADER.STEPDOWN in a cluster. A stream and its
// consumers have one leader, so both requests move all of them.
func StepDown(s *Stream, c *call.Call) {
	if len(c.Args) > 1 && s.consumers[c.Args[1]] == nil {
		c.NotFound(api.ErrConsumerNotFound)
		return
	}
	var r api.StepDownRequest
	var handOver func()
	err := c.Decode(&r)
	if err == nil {
		handOver, err = s.cluster.StepDown(r.Placement)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Succeed()
	handOver() // the old leader sends its held output first
}

// These are the subjects and types of the advisories about leaders.
const (
	eventStreamElected      = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED."
	eventStreamQuorumLost   = "$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST."
	eventConsumerElected    = "$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED."
	eventConsumerQuorumLost = "$JS.EVENT.ADVISORY.CONSUMER.QUORUM_LOST."

	typeStreamElected      = "io.nats.jetstream.advisory.v1.stream_leader_elected"
	typeStreamQuorumLost   = "io.nats.jetstream.advisory.v1.stream_quorum_lost"
	typeConsumerElected    = "io.nats.jetstream.advisory.v1.consumer_leader_elected"
	typeConsumerQuorumLost = "io.nats.jetstream.advisory.v1.consumer_quorum_lost"
)

// leaderEvent is the advisory about a new leader, or about the loss of a quorum.
type leaderEvent struct {
	api.Event
	Account  string          `json:"account,omitempty"`
	Stream   string          `json:"stream"`
	Consumer string          `json:"consumer,omitempty"`
	Leader   string          `json:"leader,omitempty"`
	Replicas []*api.PeerInfo `json:"replicas"`
	Domain   string          `json:"domain,omitempty"`
}

// leaderAdvisories returns the advisories about the leader of the stream, or of a consumer: one for the account,
// and one for the system account, which also names the account. It leaves out those without subscribers.
func (s *Stream) leaderAdvisories(event, kind, consumer string) (list []*port.Outgoing) {
	account := s.handle.Account
	subject := event + s.handle.Name
	if consumer != "" {
		subject += "." + consumer
	}
	add := func(namespace port.Namespace, name string) {
		m := s.env.Advisory(namespace, subject, func() any {
			info := s.cluster.Info()
			return &leaderEvent{
				Event: s.env.Event(kind), Account: name, Stream: s.handle.Name, Consumer: consumer,
				Leader: info.Leader, Replicas: info.Replicas, Domain: s.env.Domain,
			}
		})
		if m != nil {
			list = append(list, m)
		}
	}
	add(account.Namespace, "")
	if system := account.System(); system != nil && system != account.Namespace {
		add(system, account.Name)
	}
	return list
}

func (c *Consumer) adviseElected() {
	if c.handle.Hidden {
		return
	}
	for _, m := range c.stream.leaderAdvisories(eventConsumerElected, typeConsumerElected, c.handle.Name) {
		c.stream.out.Add(0, m)
	}
}

// AdviseElected publishes the advisories about the new leader of the stream and its consumers.
func (s *Stream) AdviseElected() {
	for _, m := range s.leaderAdvisories(eventStreamElected, typeStreamElected, "") {
		s.out.Add(0, m)
	}
	for _, c := range s.listed() {
		c.adviseElected()
	}
}

// AdviseQuorumLost publishes the advisories about the loss of the quorum. They report no change of a store,
// and the stream's queue is about to be dropped, so they leave at once.
func (s *Stream) AdviseQuorumLost() {
	list := s.leaderAdvisories(eventStreamQuorumLost, typeStreamQuorumLost, "")
	for _, c := range s.listed() {
		list = append(list, s.leaderAdvisories(eventConsumerQuorumLost, typeConsumerQuorumLost, c.handle.Name)...)
	}
	for _, m := range list {
		s.env.Send(0, m)
	}
}
