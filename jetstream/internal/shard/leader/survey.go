package leader

import (
	"strings"
	"time"

	"peregrine/internal/seams/survey"
	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/store"
)

// surveyCost is the cost of one consumer in a survey, for store.Messages.Spend.
const surveyCost = 3

// Survey describes the stream for the metrics and the dashboard. Unlike a Report, it reads nothing
// from disk and allocates nothing for a usual consumer. It may pause. The consumers are in no order,
// because sorting cannot pause.
func (s *Stream) Survey() survey.Stream {
	cfg := s.rules.Config()
	messages := s.rules.Messages()
	out := survey.Stream{
		Account: s.handle.Account.Name, Name: s.handle.Name, Subjects: cfg.Subjects, InMemory: cfg.Storage == api.StorageMemory,
		Leader: s.env.ServerName, MaxMsgs: cfg.MaxMsgs, MaxBytes: cfg.MaxBytes, DiscardsNew: cfg.Discard == api.DiscardNew,
		Consumers: make([]survey.Consumer, 0, len(s.consumers)),
	}
	out.Msgs, out.Bytes = messages.Held()
	out.NumSubjects, _ = messages.NumSubjects(store.Filter{})
	if first, last := messages.Bounds(); last > 0 {
		out.FirstSeq, out.LastSeq = uint64(first), uint64(last)
	}
	if r := s.refusal; r != nil && s.set.now-r.time < int64(refusalShown) {
		out.Refusal = r.reason
	}
	if s.cluster != nil {
		out.WantedReplicas = cfg.Replicas
		info := s.cluster.Info()
		out.Group = info.RaftGroup
		for _, r := range info.Replicas {
			out.Replicas = append(out.Replicas, survey.Replica(*r))
		}
	}
	if cfg.Mirror != nil {
		out.Origins = s.appendOrigin(out.Origins, cfg.Mirror, true)
	}
	for _, source := range cfg.Sources {
		out.Origins = s.appendOrigin(out.Origins, source, false)
	}
	for _, c := range s.consumers {
		messages.Spend(surveyCost)
		if !c.handle.Hidden {
			out.Consumers = append(out.Consumers, c.survey())
		}
	}
	return out
}

// refusal is the last message that a stream has refused for lack of room.
type refusal struct {
	time   int64
	reason string
}

// refusalShown is the longest time for which a survey reports a refusal.
const refusalShown = 30 * time.Second

// noteRefusal ignores the errors that concern only one message, such as a wrong sequence or a full subject.
func (s *Stream) noteRefusal(err *api.Error) {
	switch err.Code {
	case api.ErrAccountResourcesExceeded, api.ErrInsufficientResources, api.ErrNoLimits:
	case api.ErrStreamStoreFailed:
		if err.Description != store.ErrMaxMsgs.Error() && err.Description != store.ErrMaxBytes.Error() {
			return
		}
	default:
		return
	}
	if s.refusal == nil {
		s.refusal = new(refusal)
	}
	*s.refusal = refusal{s.set.now, err.Description}
}

// Unacknowledged returns up to limit pending messages of a consumer, the oldest first, or nil for an unknown consumer. It may pause.
func (s *Stream) Unacknowledged(name string, limit int) *survey.Pending {
	c := s.consumers[name]
	if c == nil || c.handle.Hidden {
		return nil
	}
	list, total := c.rules.Unacknowledged(s.set.now, limit)
	p := &survey.Pending{Messages: make([]survey.PendingMessage, len(list)), Total: total}
	for i, u := range list {
		p.Messages[i] = survey.PendingMessage{Seq: uint64(u.Seq), Attempts: int(u.Deliveries), Age: u.Age, Conn: u.Conn, Due: u.Due}
	}
	return p
}

func (s *Stream) appendOrigin(list []survey.Origin, cfg *api.StreamSource, mirror bool) []survey.Origin {
	src := s.origins.of(cfg)
	if src == nil {
		return list
	}
	info := src.link.Info(s.set.now)
	o := survey.Origin{Mirror: mirror, Name: info.Name, Lag: info.Lag, Silent: info.Active, Connected: src.link.Connected(), Age: -1,
		Missed: src.progress.Missed, GapFirst: src.progress.LastGap.First, GapLast: src.progress.LastGap.Last}
	if _, at := src.link.Bookmark(); at > 1 {
		o.Age = time.Duration(max(s.set.now-at, 0))
	}
	o.Filter = strings.Join(progress.FiltersOf(cfg), " ")
	if info.Error != nil {
		o.Error = info.Error.Description
		o.ErrorCode = int(info.Error.Code)
	}
	if info.External != nil {
		o.API = info.External.APIPrefix
		o.Deliver = info.External.DeliverPrefix
	}
	return append(list, o)
}

func (c *Consumer) survey() survey.Consumer {
	st := c.rules.Info(c.set.now)
	oldest, stuck := c.rules.Delays(c.set.now)
	givenUp, gaveUpAt := c.rules.GivenUp()
	return survey.Consumer{
		Name: c.handle.Name, Description: c.config.Description, Push: c.config.IsPush(), Paused: st.PausedUntil != 0,
		Delivered: surveyPosition(st.Delivered), LastDelivery: st.LastDelivery, AckFloor: surveyPosition(st.AckFloor), LastAck: st.LastAck,
		Pending: st.NumPending, AckPending: int32(st.AckPending), Redelivered: int32(st.Redelivered), Waiting: int32(st.Waiting),
		Queue: c.surveyQueue(&st), OldestUnacked: oldest, Stuck: stuck, GivenUp: givenUp, GaveUpAt: gaveUpAt,
	}
}

func (c *Consumer) surveyQueue(st *consumer.Info) *survey.Queue {
	if c.queue == nil {
		return nil
	}
	deadLetters := c.rules.DeadLetters()
	stored, lost := c.queue.sender.counts()
	if !c.strict() && lost == 0 {
		return nil
	}
	q := &survey.Queue{
		Ordered: len(c.queue.Keys) > 0, DeadLetters: deadLetters != nil || lost > 0, Deferred: st.Deferred,
		DeadLettersStored: stored, DeadLettersLost: lost,
		StuckKey: st.Stuck.Name, StuckSince: st.Stuck.Since, StuckSeq: uint64(st.Stuck.Seq), StuckOnDeadLetter: st.Stuck.Failed,
	}
	if deadLetters != nil {
		if q.DeadLettersWaiting = deadLetters.Waiting(); q.DeadLettersWaiting > 0 {
			q.Refusal = c.queue.sender.reason
		}
	}
	return q
}

func surveyPosition(p store.Position) survey.Position {
	return survey.Position{Consumer: uint64(p.Delivery), Stream: uint64(p.Stream)}
}
