package backups

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/objects"
)

const (
	// retryFor is the time for which a command repeats a request. Unlike a server, it has no next round.
	retryFor             = 10 * time.Minute
	pauseFirst, pauseMax = 250 * time.Millisecond, 15 * time.Second
)

// retrying is a store that repeats failed reads with growing pauses.
type retrying struct {
	objects.Store
	report func(err error, pause time.Duration)
	// reached is set after the first success. Before that, a network error more likely comes from a wrong option.
	reached atomic.Bool
}

func (s *retrying) transient(err error) bool {
	lasting := errors.Is(err, objects.ErrNotFound) || errors.Is(err, objects.ErrRefused)
	return errors.Is(err, objects.ErrBusy) || (s.reached.Load() && !lasting)
}

func (s *retrying) repeat(ctx context.Context, request func() error) error {
	end := time.Now().Add(retryFor)
	for pause := pauseFirst; ; pause = min(2*pause, pauseMax) {
		err := request()
		if err == nil {
			s.reached.Store(true)
			return nil
		}
		if ctx.Err() != nil || !s.transient(err) || time.Now().After(end) {
			return err
		}
		s.report(err, pause)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *retrying) Get(ctx context.Context, name string, offset, size int64) (data []byte, err error) {
	err = s.repeat(ctx, func() error {
		data, err = s.Store.Get(ctx, name, offset, size)
		return err
	})
	return data, err
}

func (s *retrying) List(ctx context.Context, folder string) (list []objects.Info, err error) {
	err = s.repeat(ctx, func() error {
		list, err = s.Store.List(ctx, folder)
		return err
	})
	return list, err
}
