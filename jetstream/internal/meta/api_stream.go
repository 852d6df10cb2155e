package meta

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/leader"
)

// CreateStream answers STREAM.CREATE.
func CreateStream(a *Account, r *Request) {
	if a.deferIfChanging(r, r.Args[0]) {
		return
	}
	cfg, exists, err := a.rules().CreateStream(r.Args[0], r.Request.(*api.StreamConfigRequest))
	switch {
	case err != nil:
		r.Fail(err)
	case exists && a.offline[cfg.Name] != nil:
		refuseOffline(r, a.offline[cfg.Name])
	case exists:
		a.streams[cfg.Name].host.Answer(r.Call, leader.StreamCreated)
	case cfg.Storage != api.StorageMemory && a.m.config.DiskFull():
		r.Fail(api.ErrStorageResourcesExceeded.Err())
	default:
		a.create(r, cfg)
	}
}

// create creates a stream with a complete configuration.
func (a *Account) create(r *Request, cfg *api.StreamConfig) {
	s := a.newStream(a.m.place(), cfg)
	s.beginChange()
	a.reserve(cfg, time.Time{}, "")
	finish := func(err *api.Error) {
		defer s.endChange()
		if err = s.admit(err); err != nil {
			r.Fail(err)
			return
		}
		s.host.Answer(r.Call, leader.StreamCreated)
		s.advise(api.ActionCreated) // the stream may store this event, but the answer describes it before that
	}
	s.commit(OpCreate, cfg, func(err *api.Error) {
		if err != nil {
			finish(err)
			return
		}
		s.host.Create(func(created time.Time, err error) {
			if s.created = created; err != nil {
				finish(api.ErrStreamCreate.With("error creating store for stream: " + err.Error()))
				return
			}
			finish(nil)
		})
	})
}

// UpdateStream answers STREAM.UPDATE.
func UpdateStream(a *Account, r *Request) {
	if a.deferIfChanging(r, r.Args[0]) {
		return
	}
	cfg, err := a.rules().UpdateStream(r.Args[0], r.Request.(*api.StreamConfigRequest))
	if err != nil {
		r.Fail(err)
		return
	}
	a.streams[cfg.Name].update(r, cfg)
}

// update applies a configuration that has passed the rules.
func (s *stream) update(r *Request, cfg *api.StreamConfig) {
	old := s.config()
	s.beginChange()
	s.replaceConfig(old, cfg)
	undo := func(err *api.Error) {
		s.replaceConfig(cfg, old)
		r.Fail(err)
		s.endChange()
	}
	s.commit(OpUpdate, cfg, func(err *api.Error) {
		if err != nil {
			undo(err)
			return
		}
		s.host.Configure(cfg, func(err error) {
			if err != nil {
				undo(api.ErrStreamUpdate.WithError(err))
				return
			}
			if err := s.resubscribe(old.Subjects, cfg.Subjects); err != nil {
				r.Fail(err)
			} else {
				s.advise(api.ActionModified)
				s.host.Answer(r.Call, leader.StreamUpdated)
			}
			s.endChange()
		})
	})
}

// DeleteStream answers STREAM.DELETE.
func DeleteStream(a *Account, r *Request) {
	if a.deferIfChanging(r, r.Args[0]) {
		return
	}
	s := a.streams[r.Args[0]]
	if s == nil {
		r.Fail(api.ErrStreamNotFound.Err())
		return
	}
	s.delete(r.finish)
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
func (s *stream) delete(done func(*api.Error)) {
	s.beginChange()
	s.commit(OpDelete, nil, func(err *api.Error) {
		if err != nil {
			done(err)
			s.endChange()
			return
		}
		s.unlist()
		s.host.Delete(func() {
			s.advise(api.ActionDeleted)
			done(nil)
			s.endChange()
		})
	})
}
