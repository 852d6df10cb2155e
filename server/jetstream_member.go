package server

import (
	"fmt"
	"slices"
	"strings"

	"peregrine/internal/monitor"
	"peregrine/internal/seams/survey"
	"peregrine/jetstream"
	"peregrine/jetstream/api"
)

// These methods describe a member of a JetStream cluster for package monitor.

// Member returns nil for a single server.
func (m streamMonitor) Member() survey.Member { return m.j.js.Member() }

// SystemAccount returns the name of the system account.
func (m streamMonitor) SystemAccount() string { return m.j.srv.directory().System() }

// groupedAccount is a report whose streams name their raft groups.
type groupedAccount struct {
	*jetstream.AccountReport
	Streams []groupedStream `json:"stream_detail,omitempty"`
}

type groupedStream struct {
	*jetstream.StreamReport
	Group          string          `json:"stream_raft_group,omitempty"`
	ConsumerGroups []consumerGroup `json:"consumer_raft_groups,omitempty"`
}

type consumerGroup struct {
	Name  string `json:"name"`
	Group string `json:"raft_group,omitempty"`
}

// MemberAccounts is Accounts with the names of raft groups, or with only the streams that this server leads.
func (m streamMonitor) MemberAccounts(q monitor.JetStreamQuery, groups, onlyLed bool) []any {
	configs := q.Config
	q.Config = configs || groups // the names show storage and replicas
	all := m.Accounts(q)
	self := m.j.js.Options().ServerName
	for i := range all {
		a := all[i].(*jetstream.AccountReport)
		if onlyLed {
			a.Streams = slices.DeleteFunc(a.Streams, func(s jetstream.StreamReport) bool { return s.Cluster == nil || s.Cluster.Leader != self })
		}
		if groups {
			all[i] = nameGroups(a, configs)
		}
	}
	return all
}

// nameGroups names a group for each stream and each consumer, as nats-server has them. Tools use these names as keys, so they
// differ although consumers are in the group of their stream, and although a stream with one replica has no group. The report
// must have the configurations, and keeps them only if configs is set.
func nameGroups(a *jetstream.AccountReport, configs bool) *groupedAccount {
	named := &groupedAccount{AccountReport: a}
	for i := range a.Streams {
		s := groupedStream{StreamReport: &a.Streams[i]}
		stream := s.Config
		if s.Cluster != nil {
			s.Group = s.Cluster.RaftGroup
		}
		if s.Group == "" && stream != nil { // nil: the stream has failed, and lists no consumers
			s.Group = groupName('S', 1, stream.Storage == api.StorageMemory, a.ID, s.Name)
		}
		for _, c := range s.Consumers {
			inMemory := stream.Storage == api.StorageMemory || c.Config.MemoryStorage
			s.ConsumerGroups = append(s.ConsumerGroups,
				consumerGroup{c.Name, groupName('C', c.Config.ReplicasOn(stream), inMemory, a.ID, s.Name, c.Name)})
		}
		if !configs {
			s.Config = nil
			for _, c := range slices.Concat(s.Consumers, s.Hidden) {
				c.Config = nil
			}
		}
		named.Streams = append(named.Streams, s)
	}
	return named
}

// groupName returns a name such as C-R3F-a1b2c3d4. All servers get the same one for the same path.
func groupName(kind rune, replicas int, inMemory bool, path ...string) string {
	storage := 'F'
	if inMemory {
		storage = 'M'
	}
	return fmt.Sprintf("%c-R%d%c-%s", kind, replicas, storage, api.Hash(strings.Join(path, ".")))
}
