package assembly

import (
	"slices"
	"strings"
	"sync"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/config"
)

// renewalInterval is the time between two readings of the files. Reading, unlike watching a folder, also notices a swapped link
// and works on all file systems.
const renewalInterval = 2 * time.Second

// WatchCertificates applies renewed certificates until the server has ended, if the configuration asks for that. It holds
// reloading while it changes the options of the server.
func (s Source) WatchCertificates(reloading sync.Locker, log logging.NoticeLog) {
	if !s.Effective.Load().Options.Peregrine.WatchCertificates {
		return
	}
	tick := time.NewTicker(renewalInterval)
	defer tick.Stop()
	var warned []string
	for {
		select {
		case <-s.Server.Ended():
			return
		case <-tick.C:
		}
		var problems []string
		for _, err := range s.renew(reloading, log) {
			problems = append(problems, err.Error())
			if !slices.Contains(warned, err.Error()) {
				log.Warnf("The old certificate stays in use: %v (see docs/operations.md#a-certificate-expires)", err)
			}
		}
		warned = problems
	}
}

func (s Source) renew(reloading sync.Locker, log logging.NoticeLog) (problems []error) {
	present := s.Effective.Load()
	next, files, problems := present.Options.Renewed(config.Env{})
	if next == nil {
		return problems
	}
	reloading.Lock()
	defer reloading.Unlock()
	if s.Effective.Load() != present {
		return nil // a reload has read the files, too
	}
	options, err := ServerOptions(next)
	if err == nil {
		if s.Adapt != nil {
			s.Adapt(&options)
		}
		err = s.Server.Reload(options)
	}
	if err != nil {
		return append(problems, err)
	}
	renewed := NewEffective(next)
	renewed.Since = present.Since
	renewed.reload = present.reload
	s.Effective.Store(renewed)
	log.Noticef("Renewed certificates are in use: %s", strings.Join(slices.Compact(slices.Sorted(slices.Values(files))), ", "))
	return problems
}
