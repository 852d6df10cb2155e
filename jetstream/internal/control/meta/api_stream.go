package meta

import (
	"cmp"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/queues"
)

// CreateStream answers STREAM.CREATE.
func CreateStream(a *Account, r *Request) {
	if !a.mayChange(r) || a.m.answerRepeated(r, answerCreated) || !a.completeMetadata(r, true) {
		return
	}
	cfg, exists, err := a.rules().CreateStream(r.Args[0], r.Request.(*api.StreamConfigRequest))
	if err == nil && !exists {
		err = cmp.Or(a.checkMetadata(cfg), a.admitConfig(cfg))
	}
	switch {
	case err != nil:
		r.Fail(err)
	case exists:
		a.m.executor.confirm(a, r, cfg.Name)
	default:
		a.m.executor.create(a, r, cfg)
	}
}

// completeMetadata adds the stored settings of Peregrine that a request omits. It returns false if it has refused the request.
func (a *Account) completeMetadata(r *Request, create bool) bool {
	change := queues.Change{Create: create, DropEmpty: !a.m.env.Levels.AllHave(peers.LevelVersion05)}
	err := queues.CompleteStream(&r.Request.(*api.StreamConfigRequest).StreamConfig, a.configs.Stream(r.Args[0]), change)
	if err != nil {
		r.Fail(err)
	}
	return err == nil
}

// checkMetadata refuses a bad setting of Peregrine in the metadata of a stream.
func (a *Account) checkMetadata(cfg *api.StreamConfig) *api.Error {
	if err := queues.CheckStream(cfg); err != nil {
		return err
	}
	if reason := queues.IdleOfStream(cfg); reason != "" {
		a.m.env.Log.Warnf("JetStream stream '%s > %s' has a setting without effect: %s", a.shared.Name, cfg.Name, reason)
	}
	return nil
}

// An executor carries out changes that have passed the rules, and answers their requests. It reserves name and room
// before it returns, and marks the stream as changing until the answer.
type executor interface {
	create(a *Account, r *Request, cfg *api.StreamConfig)
	// confirm answers the repeated creation of a stream.
	confirm(a *Account, r *Request, name string)
	update(a *Account, r *Request, cfg *api.StreamConfig)
	delete(a *Account, r *Request, name string)
}

// mayChange reports whether a request to change a stream can be decided now. If not, it is answered or deferred.
func (a *Account) mayChange(r *Request) bool {
	return a.m.decides(r) && !a.deferIfChanging(r, r.Args[0])
}

// alone is the executor of a server without a cluster.
type alone struct{}

func (alone) confirm(a *Account, r *Request, name string) {
	if stored := a.offline[name]; stored != nil {
		refuseOffline(r, stored)
	} else {
		a.streams[name].host.Answer(r.Call, leader.StreamCreated)
	}
}

func (alone) update(a *Account, r *Request, cfg *api.StreamConfig) {
	a.streams[cfg.Name].update(r, cfg)
}

func (alone) delete(a *Account, r *Request, name string) {
	if s := a.streams[name]; s != nil {
		s.delete(r.Succeed)
	} else {
		r.Fail(api.ErrStreamNotFound.Err())
	}
}

func (alone) create(a *Account, r *Request, cfg *api.StreamConfig) {
	if cfg.Storage != api.StorageMemory && a.m.config.DiskFull() {
		r.Fail(api.ErrStorageResourcesExceeded.Err())
		return
	}
	s := a.newStream(a.m.place(), cfg)
	s.beginChange()
	a.reserve(cfg, time.Time{}, "")
	s.host.Create(func(created time.Time, err error) {
		defer s.endChange()
		s.created = created
		var refusal *api.Error
		if err != nil {
			refusal = api.ErrStreamCreate.With("error creating store for stream: " + err.Error())
		}
		if err := s.admit(refusal); err != nil {
			r.Fail(err)
			return
		}
		s.host.Answer(r.Call, leader.StreamCreated)
		s.advise(api.ActionCreated) // the stream may store this event, but the answer describes it before that
	})
}

// UpdateStream answers STREAM.UPDATE.
func UpdateStream(a *Account, r *Request) {
	if !a.mayChange(r) || a.m.answerRepeated(r, (*Request).finishUpdate) || !a.completeMetadata(r, false) {
		return
	}
	cfg, err := a.rules().UpdateStream(r.Args[0], r.Request.(*api.StreamConfigRequest))
	if err == nil {
		err = cmp.Or(a.checkMetadata(cfg), a.admitConfig(cfg))
	}
	if err != nil {
		r.Fail(err)
		return
	}
	a.m.executor.update(a, r, cfg)
}

// update applies a configuration that has passed the rules.
func (s *stream) update(r *Request, cfg *api.StreamConfig) {
	old := s.config()
	s.beginChange()
	s.replaceConfig(old, cfg)
	s.host.Configure(cfg, func(err error) {
		defer s.endChange()
		if err != nil {
			s.replaceConfig(cfg, old)
			r.Fail(api.ErrStreamUpdate.WithError(err))
			return
		}
		if err := s.resubscribe(old.Subjects, cfg.Subjects); err != nil {
			r.Fail(err)
			return
		}
		s.advise(api.ActionModified)
		s.host.Answer(r.Call, leader.StreamUpdated)
	})
}

// DeleteStream answers STREAM.DELETE.
func DeleteStream(a *Account, r *Request) {
	if a.mayChange(r) && !a.m.answerRepeated(r, answerDeleted) {
		a.m.executor.delete(a, r, r.Args[0])
	}
}

// finish answers with an error, or with success if err is nil.
func (r *Request) finish(err *api.Error) {
	if err != nil {
		r.Fail(err)
	} else {
		r.Succeed()
	}
}

// delete deletes a served stream with its data.
func (s *stream) delete(done func()) {
	s.beginChange()
	s.unlist()
	s.host.Delete(func() {
		s.advise(api.ActionDeleted)
		done()
		s.endChange()
	})
}
