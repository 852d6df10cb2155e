package uploader

import (
	"context"
	"errors"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
)

// pacedStore is the store of the present settings. It counts requests and keeps to the rate. Only the job may use it.
type pacedStore struct{ *session }

// next waits until the rate allows a request, and returns the store for it.
func (s pacedStore) next() (objects.Store, error) {
	for s.settings.Load().Rate > 0 && s.ctx.Err() == nil && s.Env.Now() < s.sendAt {
		s.nap(time.Duration(s.sendAt - s.Env.Now()))
	}
	s.totals.requests.Add(1)
	return s.settings.Load().Store, s.ctx.Err()
}

func (s pacedStore) spend(begun int64, bytes int) {
	if rate := s.settings.Load().Rate; rate > 0 {
		s.sendAt = begun + int64(float64(bytes)/float64(rate)*float64(time.Second))
	}
}

// packBytes keeps a pack to one second of the rate.
func (s *session) packBytes() int {
	if rate := s.settings.Load().Rate; rate > 0 {
		return int(min(max(rate, 64<<10), backuprepo.PackBytes))
	}
	return backuprepo.PackBytes
}

// packAttempts is the number of attempts for a full pack. It belongs to an upload that would have to begin again.
const packAttempts = 5

func (s pacedStore) Put(ctx context.Context, name string, data []byte) error {
	var failed error
	for attempt := range packAttempts {
		store, err := s.next()
		if err != nil {
			return err
		}
		s.spend(s.Env.Now(), len(data))
		if err = store.Put(ctx, name, data); err == nil {
			s.totals.sent.Add(uint64(len(data)))
			s.unsaved.bytes += int64(len(data))
			return nil
		}
		failed = err
		if len(data) < s.packBytes() || attempt == packAttempts-1 || errors.Is(err, objects.ErrFull) {
			break
		}
		s.report(&s.uploading, "upload", err)
		if err := s.pause(min(s.settings.Load().Every, time.Second) << attempt); err != nil {
			return err
		}
	}
	return writeError{failed, s.refusals >= refusalsMax}
}

// refusalsMax is the number of rounds that fail at a write before the repository counts as full.
const refusalsMax = 10

// writeError is a failed write. Stores have no common code for an exceeded quota, so any lasting refusal counts as objects.ErrFull.
type writeError struct {
	error
	lasting bool
}

func (e writeError) Unwrap() error        { return e.error }
func (e writeError) Is(target error) bool { return e.lasting && target == objects.ErrFull }

func (s pacedStore) Get(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	store, err := s.next()
	if err != nil {
		return nil, err
	}
	begun := s.Env.Now()
	data, err := store.Get(ctx, name, offset, size)
	s.spend(begun, len(data))
	return data, err
}

func (s pacedStore) List(ctx context.Context, folder string) ([]objects.Info, error) {
	store, err := s.next()
	if err != nil {
		return nil, err
	}
	return store.List(ctx, folder)
}

func (s pacedStore) Delete(ctx context.Context, names []string) error {
	store, err := s.next()
	if err != nil {
		return err
	}
	return store.Delete(ctx, names)
}
