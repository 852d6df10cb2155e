package leader

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// infoForm selects the details of an answer. Lists have fewer details than answers about one stream
// or consumer.
type infoForm uint8

const (
	formList   infoForm = iota
	formChange          // with the server's version and API level, as after a change
	formFull            // also with the server that has the stream
)

// info describes the stream for clients.
func (s *Stream) info(form infoForm) (*api.StreamInfo, *api.Error) {
	st, err := s.rules.State()
	if err != nil {
		return nil, api.ErrStreamStoreFailed.WithError(err)
	}
	now := s.set.now
	i := &api.StreamInfo{Config: *s.rules.Config(), Created: s.created, State: st, Domain: s.env.Domain, Time: time.Unix(0, now).UTC()}
	if form != formList {
		i.Config.Metadata = api.Shown(i.Config.Metadata, s.env.Version)
	}
	if s.cluster != nil {
		i.Cluster = s.cluster.Info()
	} else if form == formFull {
		i.Cluster = &api.ClusterInfo{Name: s.env.ClusterName, Leader: s.env.ServerName}
	}
	if cfg := i.Config.Mirror; cfg != nil {
		if src := s.origins.of(cfg); src != nil {
			i.Mirror = src.link.Info(now)
		}
	}
	for _, cfg := range i.Config.Sources {
		if src := s.origins.of(cfg); src != nil {
			i.Sources = append(i.Sources, src.link.Info(now))
		}
	}
	return i, nil
}

// ListEntry describes the stream for a list of streams. It returns nil if the store has failed.
func (s *Stream) ListEntry() *api.StreamInfo {
	info, _ := s.info(formList)
	return info
}

// ChangedInfo describes the stream for the answer to its creation or update. It returns nil if the store
// has failed.
func (s *Stream) ChangedInfo() *api.StreamInfo {
	info, _ := s.info(formChange)
	return info
}

// RestoredInfo describes the stream for the answer to its restore.
func (s *Stream) RestoredInfo() (*api.StreamInfo, *api.Error) {
	info, err := s.info(formChange)
	if err == nil { // copying begins after the answer
		info.Mirror = nil
		info.Sources = nil
	}
	return info, err
}

// infoElements is the cost of Consumer.info, in the unit of the store's Spend.
const infoElements = 8

// info describes the consumer for clients.
func (c *Consumer) info(form infoForm) *api.ConsumerInfo {
	now := c.set.now
	st := c.rules.Info(now)
	i := &api.ConsumerInfo{
		Stream: c.stream.handle.Name, Name: c.handle.Name, Created: c.created, Config: queues.ShowLimits(c.config),
		Delivered: sequenceInfo(st.Delivered, st.LastDelivery), AckFloor: sequenceInfo(st.AckFloor, st.LastAck),
		NumAckPending: st.AckPending, NumRedelivered: st.Redelivered, NumWaiting: st.Waiting, NumPending: st.NumPending, NumDeferred: st.Deferred,
		PushBound: st.Bound, Time: time.Unix(0, now).UTC(),
	}
	if c.config.ReplicasOn(c.stream.handle.Config()) > 1 && !c.config.Direct && !c.config.Sourcing {
		i.Delivered.Stream = uint64(st.Skipped.Delivered)
		i.AckFloor.Stream = uint64(st.Skipped.AckFloor)
	}
	if form != formList {
		config := *i.Config
		config.Metadata = api.Shown(config.Metadata, c.stream.env.Version)
		i.Config = &config
	}
	if cluster := c.stream.cluster; cluster != nil {
		i.Cluster = cluster.Info()
	}
	if k := st.Stuck; k.Name != "" {
		i.StuckKey = &api.StuckKey{Key: k.Name, StreamSeq: uint64(k.Seq), Since: time.Unix(0, k.Since).UTC()}
	}
	if st.PausedUntil != 0 {
		i.Paused = true
		i.PauseRemaining = time.Duration(st.PausedUntil - now)
	}
	if st.Group != "" {
		g := api.PriorityGroup{Group: st.Group, PinnedClientID: st.Pin}
		if st.Pin != "" {
			g.PinnedTime = time.Unix(0, st.PinnedAt).UTC()
		}
		i.PriorityGroups = []api.PriorityGroup{g}
	}
	return i
}

func sequenceInfo(p store.Position, last int64) api.SequenceInfo {
	i := api.SequenceInfo{Consumer: uint64(p.Delivery), Stream: uint64(p.Stream)}
	if last != 0 {
		at := time.Unix(0, last).UTC()
		i.Last = &at
	}
	return i
}

// Size summarizes the content of a stream. Bytes are reported bytes.
type Size struct {
	Consumers       int
	Messages, Bytes uint64
}

// Size returns the current content of the stream.
func (s *Stream) Size() Size {
	msgs, bytes := s.rules.Messages().Held()
	return Size{s.handle.CountConsumers(), msgs, bytes}
}

// ReportQuery selects the details of a Report.
type ReportQuery struct {
	Consumers bool
	Hidden    bool // consumers that serve mirrors and sources
	Config    bool
}

// Report describes a stream for monitoring. It has the fields of jetstream.StreamReport.
type Report struct {
	Name      string
	Created   time.Time
	Cluster   *api.ClusterInfo
	Config    *api.StreamConfig
	State     api.StreamState
	Consumers []*api.ConsumerInfo
	Hidden    []*api.ConsumerInfo
	Mirror    *api.StreamSourceInfo
	Sources   []*api.StreamSourceInfo
}

// Report describes the stream with the details that q selects.
func (q ReportQuery) Report(s *Stream) Report {
	r := Report{Name: s.handle.Name, Created: s.created}
	info, err := s.info(formFull)
	if err != nil {
		return r
	}
	r.Cluster = info.Cluster
	r.State = info.State
	r.Mirror = info.Mirror
	r.Sources = info.Sources
	if q.Config {
		r.Config = s.rules.Config()
	}
	if !q.Consumers && !q.Hidden {
		return r
	}
	for _, c := range s.byName() {
		one := c.info(formFull)
		s.rules.Messages().Spend(infoElements)
		one.Config = nil
		if q.Config {
			one.Config = c.config
		}
		switch {
		case c.handle.Hidden && q.Hidden:
			r.Hidden = append(r.Hidden, one)
		case !c.handle.Hidden && q.Consumers:
			r.Consumers = append(r.Consumers, one)
		}
	}
	return r
}
