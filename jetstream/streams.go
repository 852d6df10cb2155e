package jetstream

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
)

// allStreams implements leader.Streams: from the meta state in a cluster, and otherwise from the served streams.
type allStreams struct{ js *JetStream }

func (s allStreams) Stream(a *directory.Account, name string) *api.StreamConfig {
	if m := s.js.member; m != nil {
		if assigned := m.view.Stream(a.Name, []byte(name)); assigned != nil {
			return assigned.Config
		}
	} else if served := a.Stream([]byte(name)); served != nil {
		return served.Config()
	}
	return nil
}

func (s allStreams) All(a *directory.Account) (list []*api.StreamConfig) {
	if m := s.js.member; m != nil {
		for _, assigned := range m.view.Streams(a.Name) {
			list = append(list, assigned.Config)
		}
		return list
	}
	for _, served := range a.Streams() {
		list = append(list, served.Config())
	}
	return list
}

func (s allStreams) InOtherCluster(a *directory.Account, name string) bool {
	m := s.js.member
	if m == nil {
		return false
	}
	assigned := m.view.Stream(a.Name, []byte(name))
	if assigned == nil {
		return false
	}
	home := m.view.Home(assigned)
	return home != "" && home != m.view.ClusterOf(m.view.Self())
}
