package jetstream

import (
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// revive serves a stream from an earlier run, with its consumers. metas has what the catalog has
// of them, or is nil. archive means that the stream comes from a backup.
// done runs on the shard, after the necessary message ids were read from disk.
func (s *shard) revive(handle *Stream, asset *engine.StreamAsset, meta *streamMeta, metas map[engine.ID]*consumerMeta, archive bool, done func(error)) {
	limits := stream.Limits(&meta.Config)
	if m := asset.Messages; m.Stopped() == nil && m.Limits().IgnoreTTL != limits.IgnoreTTL { // from an earlier version
		if err := m.SetLimits(limits); err != nil {
			done(err)
			return
		}
	}
	if err := s.adopt(handle, asset, meta); err != nil {
		done(err)
		return
	}
	a, lost := handle.asset, s.js.lostOf(asset.ID())
	asset.Consumers(func(c *engine.ConsumerAsset) {
		lost = slices.DeleteFunc(lost, func(id engine.ID) bool { return id == c.ID() })
		m, err := metas[c.ID()], error(nil)
		if m == nil {
			m, _, err = readConsumerMeta(c.Meta())
		}
		switch {
		case err != nil:
		case m.Source != nil:
			a.keepPlace(m.Source.Index, c)
		default:
			_, err = a.adopt(c, m, &m.Config, false)
		}
		if err != nil {
			s.js.lose(c.ID(), err)
			a.standIn(c.ID(), c)
		}
	})
	for _, id := range lost {
		a.standIn(id, nil)
	}
	if !archive || len(a.consumers) > 0 { // a backup may leave the consumers out
		a.core.Recheck()
	}
	a.learn(func(err error) {
		if err != nil {
			done(err)
			return
		}
		a.trace(func(err error) {
			if err == nil {
				err = a.follow()
			}
			done(err)
		})
	})
}

// configs returns the configurations of the stream's consumers. It runs on the
// shard.
func (s *Stream) configs() (list []*api.ConsumerConfig) {
	if s.asset != nil {
		for _, c := range s.asset.consumers {
			list = append(list, c.config)
		}
	}
	return list
}

// learn reads stored messages for the stream's tables of message ids and schedules, a
// part at a time. It calls done when the stream can accept messages, and then reads
// the rest.
func (a *streamAsset) learn(done func(error)) {
	if !a.core.Learning() {
		done(nil)
		done = func(err error) {
			if err != nil {
				a.shard.js.log.Errorf("JetStream stream %q has not read all of its schedules: %v", a.handle.name, err)
			}
		}
	}
	views, err := a.core.Unlearnt(make([]store.View, 0, 1024))
	if err != nil || len(views) == 0 {
		done(err)
		return
	}
	a.read(readJob{views: views, then: func(msgs []store.Message) {
		if a.gone {
			return
		}
		for i := range msgs {
			if msgs[i].Seq == 0 {
				continue
			}
			if err := a.core.Learn(&msgs[i]); err != nil {
				done(err)
				return
			}
		}
		a.learn(done)
	}})
}
