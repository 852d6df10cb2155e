package uploader

import (
	"errors"
	"sync/atomic"

	"peregrine/jetstream/api"
)

// inventory lists the streams that exist at one moment, whether or not they are served.
type inventory struct {
	configs    map[string][]*api.StreamConfig // by account
	recovering map[string]bool                // the accounts whose streams a standalone server is about to serve
}

var errNoInventory = errors.New("the server is too busy to list its streams")

func (s *session) readInventory() (*inventory, error) {
	all := &inventory{configs: map[string][]*api.StreamConfig{}, recovering: map[string]bool{}}
	add := func(account string, c *api.StreamConfig, recovering bool) {
		all.configs[account] = append(all.configs[account], c)
		if recovering {
			all.recovering[account] = true
		}
	}
	if s.View != nil {
		for _, a := range s.View.All() {
			add(a.Account, a.Config, false)
		}
		return all, nil
	}
	var complete atomic.Bool
	answers := s.expect(1)
	s.Controller(func() {
		s.EachStream(add)
		complete.Store(true)
		answers.done()
	})
	if err := s.await(answers); err != nil {
		return nil, err
	}
	if !complete.Load() {
		return nil, errNoInventory
	}
	return all, nil
}
