package leader

import (
	"cmp"
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// IdentityHeader distinguishes a stream from an earlier stream of the same name. A server that copies
// from a stream sends the identity in its request, and receives it in the answer.
const IdentityHeader = "Nats-Stream-Identity"

func (s *Stream) identityHeader() []byte {
	return codec.AppendHeaderEnd(codec.AppendHeaderLine(codec.AppendHeaderStart(nil), IdentityHeader, api.StreamIdentity(s.created)))
}

// DecideConsumer applies the rules to a request that creates or changes a consumer. It owns the request. Any goroutine may call it.
func DecideConsumer(rules *api.Rules, levels *peers.Levels, target api.Target, r *api.CreateConsumerRequest,
	header []byte) (api.ConsumerDecision, *api.Error) {
	var old *api.ConsumerConfig
	if rules.Streams.Stream(target.Stream) != nil {
		old = rules.Streams.Consumers(target.Stream).Consumer(cmp.Or(target.Consumer, r.Config.Name))
	}
	change := queues.Change{Create: r.Action == api.ActionCreate, DropEmpty: !levels.AllHave(peers.LevelVersion05)}
	if err := queues.CompleteConsumer(&r.Config, old, change); err != nil {
		return api.ConsumerDecision{}, err
	}
	return rules.CreateConsumer(target, r, string(codec.HeaderGet(header, IdentityHeader)))
}

// PutConsumer returns the handler that creates or changes a consumer as the controller has decided.
// Earlier requests may have changed or deleted the consumer since the decision, so the handler always reports the result.
func PutConsumer(d api.ConsumerDecision) Handler {
	return func(s *Stream, c *call.Call) {
		var old *api.ConsumerConfig
		consumer := s.consumers[d.Name]
		if consumer != nil {
			old = consumer.config
		}
		err := s.checkBookmark(c)
		if err == nil && lacksDurable(d.Config, s.rules.Config().Retention) { // the retention has changed since the decision
			err = api.ErrClusterNotAvail.Err()
		}
		if err == nil { // so may the subjects
			err = d.Config.CheckDeliverSubject(s.rules.Config())
		}
		if err == nil {
			consumer, err = s.putConsumer(d.Name, d.Config)
		}
		if err != nil {
			s.consumerChanged(d.Name, old)
			c.Fail(err)
			return
		}
		s.consumerChanged(d.Name, d.Config)
		if s.cluster != nil && old == nil {
			consumer.adviseElected()
		}
		if d.Config.Sourcing {
			header := s.identityHeader()
			if progress.ForLink(d.Config) {
				header = codec.AppendHeaderAdd(nil, header, progress.PaceHeader, "1")
				header = describeUnused(header, consumer)
				if old == nil {
					header = describeGap(header, consumer)
				}
			}
			if servesMirror(d.Config) {
				header = describeOrigin(nil, header, s)
			}
			c.SetAnswerHeader(header)
		}
		s.spendOnFilters(d.Config)
		s.followDeliveries(c, consumer)
		c.Answer(&api.ConsumerInfoResponse{Response: c.Response(), ConsumerInfo: consumer.info(formChange)})
		if consumer.rules.Paused() > s.set.now {
			consumer.advisePause()
		}
		consumer.afterChange()
	}
}

// ConsumerNames answers CONSUMER.NAMES.
func ConsumerNames(s *Stream, c *call.Call) {
	list := s.listed()
	from, to, paged := api.Page(c.Request.(*api.ConsumersRequest).Offset, len(list), api.NamesLimit)
	answer := &api.ConsumerNamesResponse{Response: c.Response(), Paged: paged, Consumers: []string{}}
	for _, consumer := range list[from:to] {
		answer.Consumers = append(answer.Consumers, consumer.handle.Name)
	}
	c.Answer(answer)
}

// consumersInSlice is the number of consumers whose JSON takes about as long as a shard lets a stream work.
const consumersInSlice = 16

// ListConsumers answers CONSUMER.LIST.
func ListConsumers(s *Stream, c *call.Call) {
	list := s.listed()
	from, to, paged, _ := c.Page(c.Request.(*api.ConsumersRequest).Offset, len(list), func(i int) any { return list[i].config })
	answer := &api.ConsumerListResponse{Response: c.Response(), Paged: paged, Consumers: []*api.ConsumerInfo{}}
	for _, consumer := range list[from:to] {
		answer.Consumers = append(answer.Consumers, consumer.info(formList))
		s.rules.Messages().Spend(infoElements)
	}
	s.followDeliveries(c, list[from:to]...)
	if to-from > consumersInSlice {
		c.AnswerLarge(answer, s.host.Offload)
	} else {
		c.Answer(answer)
	}
}

// withConsumer calls serve with the consumer that the second argument of a call names.
func (s *Stream) withConsumer(c *call.Call, serve func(*Consumer)) {
	consumer := s.consumers[c.Args[1]]
	if consumer == nil {
		c.NotFound(api.ErrConsumerNotFound)
		return
	}
	serve(consumer)
	if !consumer.gone {
		consumer.afterEvent()
	}
}

// ConsumerInfo answers CONSUMER.INFO.
func ConsumerInfo(s *Stream, c *call.Call) {
	s.withConsumer(c, func(consumer *Consumer) {
		s.followDeliveries(c, consumer)
		c.Answer(&api.ConsumerInfoResponse{Response: c.Response(), ConsumerInfo: consumer.info(formFull)})
	})
}

// DeleteConsumer answers CONSUMER.DELETE.
func DeleteConsumer(s *Stream, c *call.Call) {
	if s.deleteLost(c.Args[1]) {
		c.Succeed()
		return
	}
	s.withConsumer(c, func(consumer *Consumer) {
		settleCopied(consumer, c.Header)
		consumer.deleteAfterDeadLetters(c, deleteLooks)
	})
}

// PauseConsumer answers CONSUMER.PAUSE.
func PauseConsumer(s *Stream, c *call.Call) {
	s.withConsumer(c, func(consumer *Consumer) {
		until := c.Request.(*api.ConsumerPauseRequest).PauseUntil.UTC()
		if until.IsZero() {
			consumer.pause(nil)
		} else {
			consumer.pause(&until)
		}
		answer := &api.ConsumerPauseResponse{Response: c.Response(), PauseUntil: until}
		if left := consumer.rules.Paused() - s.set.now; left > 0 {
			answer.Paused = true
			answer.PauseRemaining = time.Duration(left)
		}
		c.Answer(answer)
	})
}

// UnpinConsumer answers CONSUMER.UNPIN.
func UnpinConsumer(s *Stream, c *call.Call) {
	s.withConsumer(c, func(consumer *Consumer) {
		if !slices.Contains(consumer.config.PriorityGroups, c.Request.(api.ConsumerUnpinRequest).Group) {
			c.Fail(api.ErrConsumerInvalidPriorityGroup.Err())
			return
		}
		consumer.rules.Clients().Unpin()
		answer := c.Response()
		c.Answer(&answer)
	})
}

// ResetConsumer answers CONSUMER.RESET.
func ResetConsumer(s *Stream, c *call.Call) {
	s.withConsumer(c, func(consumer *Consumer) {
		r, err := api.DecodeReset(c.Body)
		if err == nil {
			err = consumer.checkReset(&r)
		}
		if err == nil {
			err = s.checkBookmark(c)
		}
		if err == nil && consumer.config.DeliverPolicy == api.DeliverLastPerSubject { // it lists the newest messages again
			err = s.refuseGrowth(budget.Consumers)
		}
		if err != nil {
			c.Fail(err)
			return
		}
		if !consumer.paced && codec.HeaderGet(c.Header, progress.PaceHeader) != nil {
			consumer.paced = true
			consumer.refreshSettings()
			expectFlowEarly(consumer)
		}
		seq := consumer.reset(store.Seq(r.Seq))
		if codec.HeaderGet(c.Header, IdentityHeader) != nil {
			c.SetAnswerHeader(s.identityHeader())
		}
		c.Answer(&api.ConsumerResetResponse{Response: c.Response(), ConsumerInfo: consumer.info(formFull), ResetSeq: uint64(seq)})
	})
}

// checkReset returns an error if the requested sequence is before the consumer's configured start.
func (c *Consumer) checkReset(r *api.ConsumerResetRequest) *api.Error {
	first := store.Seq(0)
	if at := c.config.OptStartTime; at != nil {
		var err error
		if first, err = c.stream.rules.Messages().SequenceFromTime(nanos.Of(*at)); err != nil {
			return api.ErrConsumerInvalidReset.WithError(err)
		}
	}
	return r.Check(c.config, uint64(first))
}
