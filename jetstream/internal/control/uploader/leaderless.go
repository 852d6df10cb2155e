package uploader

import (
	"context"
	"fmt"
	"sync/atomic"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/queues"
)

// A stream that has lost its quorum in a crash gets no further restore point. Its last messages are then only on the disks of its
// replicas, so a member that stops compares its own replicas with the repository.

// awaitLeaderless runs checkLeaderless on the job.
func (s *session) awaitLeaderless(ctx context.Context) error {
	result := make(chan error, 1)
	s.requestRound(func(outcome) { result <- s.checkLeaderless() })
	select {
	case err := <-result:
		return err
	case <-s.ctx.Done():
		return errReconfigured
	case <-ctx.Done():
		return errFinishLate
	}
}

// leaderless is this server's replica of a stream without a leader.
type leaderless struct {
	key     backuprepo.Key
	created int64
	host    *host.Stream
	last    atomic.Uint64 // the shard sets it, unless the replica is empty
}

// checkLeaderless returns an error if a replica without a leader has messages beyond the newest restore point.
func (s *session) checkLeaderless() error {
	list := s.listLeaderless()
	if len(list) == 0 || s.quick.Owner == 0 {
		return nil
	}
	answers := s.expect(len(list))
	for _, l := range list {
		l.host.Do(func() {
			l.readLast()
			answers.done()
		})
	}
	if err := s.await(answers); err != nil {
		return err
	}
	if err := s.open(nil, true); err != nil {
		return err
	}
	for _, l := range list {
		var saved uint64
		if h := s.table.Head(l.key); h != nil && h.Gone() {
			continue
		} else if h != nil && h.Created == l.created {
			saved = h.Last
		}
		if last := l.last.Load(); last > saved {
			return fmt.Errorf("stream '%s' has no leader, and its messages from %d to %d have no restore point", l.key, saved+1, last)
		}
	}
	return nil
}

func (s *session) listLeaderless() (list []*leaderless) {
	for _, account := range s.Directory.Enabled() {
		for _, handle := range account.Streams() {
			st := host.Of(handle)
			a := s.View.Stream(account.Name, []byte(handle.Name))
			if a == nil || st.Leads() || a.Config.Metadata[queues.Backup] == "false" {
				continue
			}
			if leader := s.View.Leader(a.ID); leader == 0 || leader == s.View.Self() {
				key := backuprepo.Key{Account: account.Name, Name: handle.Name}
				list = append(list, &leaderless{key: key, created: a.Created.UnixNano(), host: st})
			}
		}
	}
	return list
}

// readLast runs on the shard.
func (l *leaderless) readLast() {
	asset := l.host.Asset()
	if asset == nil || asset.Messages == nil {
		return
	}
	if count, _ := asset.Messages.Held(); count > 0 {
		_, last := asset.Messages.Bounds()
		l.last.Store(uint64(last))
	}
}
