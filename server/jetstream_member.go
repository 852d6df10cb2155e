package server

import (
	"slices"

	"peregrine/internal/survey"
	"peregrine/jetstream"
	"peregrine/monitor"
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
	all, self := m.Accounts(q), m.j.js.Options().ServerName
	for i := range all {
		a := all[i].(*jetstream.AccountReport)
		if onlyLed {
			a.Streams = slices.DeleteFunc(a.Streams, func(s jetstream.StreamReport) bool { return s.Cluster == nil || s.Cluster.Leader != self })
		}
		if groups {
			all[i] = nameGroups(a)
		}
	}
	return all
}

// nameGroups names the groups of all streams. The consumers of a stream are in its group.
func nameGroups(a *jetstream.AccountReport) *groupedAccount {
	named := &groupedAccount{AccountReport: a}
	for i := range a.Streams {
		s := groupedStream{StreamReport: &a.Streams[i]}
		if s.Cluster != nil {
			s.Group = s.Cluster.RaftGroup
		}
		for _, c := range s.Consumers {
			s.ConsumerGroups = append(s.ConsumerGroups, consumerGroup{c.Name, s.Group})
		}
		named.Streams = append(named.Streams, s)
	}
	return named
}
