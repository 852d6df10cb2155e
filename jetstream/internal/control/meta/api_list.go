package meta

import (
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
	"peregrine/sublist"
)

// AccountInfo answers INFO.
func AccountInfo(a *Account, r *Request) {
	a.whenCurrent(r, func() { r.Answer(&api.AccountInfoResponse{Response: r.Response(), AccountInfo: a.info()}) })
}

func (a *Account) info() *api.AccountInfo {
	limits := a.shared.Limits()
	usage := a.usage()
	info := &api.AccountInfo{Domain: a.m.env.Domain, API: api.APIStats{Level: api.APILevel, Total: usage.Calls, Errors: usage.Errors}}
	var tiers [api.MaxReplicas]api.Tier
	for i, used := range usage.Tiers {
		_, memory := a.configs.Reserved(api.StorageMemory, i+1, "")
		streams, storage := a.configs.Reserved(api.StorageFile, i+1, "")
		if i == 0 && a.m.node == nil { // offline streams and unfinished restores do not count
			streams = len(a.streams)
		}
		t := api.Tier{Memory: uint64(used.Memory), Storage: uint64(used.Storage), Streams: streams, Consumers: used.Consumers,
			ReservedMemory: uint64(memory), ReservedStorage: uint64(storage)}
		tiers[i] = t
		info.Memory += t.Memory
		info.Storage += t.Storage
		info.ReservedMemory += t.ReservedMemory
		info.ReservedStorage += t.ReservedStorage
		info.Streams += t.Streams
		info.Consumers += t.Consumers
	}
	if len(limits.Tiers) == 0 { // the limits then count each replica
		_, memory := a.configs.Reserved(api.StorageMemory, 0, "")
		_, storage := a.configs.Reserved(api.StorageFile, 0, "")
		info.ReservedMemory = uint64(memory)
		info.ReservedStorage = uint64(storage)
		info.Limits = limits.AccountLimits
		return info
	}
	info.Tiers = make(map[string]api.Tier, len(limits.Tiers))
	for i, tier := range tiers {
		if tier != (api.Tier{}) { // also in a tier that the account has lost
			info.Tiers[directory.TierNames[i]] = tier
		}
	}
	for name, l := range limits.Tiers {
		tier := info.Tiers[name]
		tier.Limits = l
		info.Tiers[name] = tier
	}
	return info
}

// usage returns the usage of the account on all servers.
func (a *Account) usage() directory.Usage {
	if a.m.node != nil {
		return a.clusterUsage()
	}
	u := a.shared.LocalUsage()
	u.Tiers[0].Consumers = a.shared.Content().Consumers
	return u
}

// StreamNames answers STREAM.NAMES.
func StreamNames(a *Account, r *Request) {
	a.whenCurrent(r, func() {
		request := r.Request.(*api.StreamNamesRequest)
		names := a.names(request.Subject)
		from, to, paged := api.Page(request.Offset, len(names), api.NamesLimit)
		answer := &api.StreamNamesResponse{Response: r.Response(), Paged: paged}
		if from < to {
			answer.Streams = names[from:to]
		}
		r.Answer(answer)
	})
}

// names returns the names of the streams that match a filter, in order.
func (a *Account) names(filter string) []string {
	names := a.offlineMatching(filter)
	for _, s := range a.served(filter) {
		names = append(names, s.name)
	}
	for _, s := range a.assigned(filter) {
		if !s.Restoring {
			names = append(names, s.Name())
		}
	}
	slices.Sort(names)
	return names
}

// listWindow bounds the lists of an account that wait for shards, because each has hundreds of infos.
const listWindow = 4

// ListStreams answers STREAM.LIST.
func ListStreams(a *Account, r *Request) {
	a.m.countDeferred(r, 1)
	a.lists = append(a.lists, r)
	if len(a.lists) <= listWindow {
		beginList(a, r)
	}
}

func endList(a *Account, r *Request) {
	a.m.countDeferred(r, -1)
	a.lists[slices.Index(a.lists, r)] = a.lists[0]
	a.lists[0] = nil
	a.lists = a.lists[1:]
	if len(a.lists) >= listWindow {
		next := a.lists[listWindow-1]
		a.m.Do(func() { beginList(a, next) })
	}
}

func beginList(a *Account, r *Request) {
	request := r.Request.(*api.StreamListRequest)
	streams := a.matching(request.Subject)
	from, to, paged, size := r.Page(request.Offset, len(streams), func(i int) any { return streams[i].Handle().Config() })
	host.Gather(streams[from:to], (*leader.Stream).ListEntry, func(infos []*api.StreamInfo) {
		defer endList(a, r)
		call.ShareFor(len(infos))
		if !r.ReserveResponse(size) {
			r.FailForMemory()
			return
		}
		infos = slices.DeleteFunc(infos, func(i *api.StreamInfo) bool { return i == nil })
		answer := &api.StreamListResponse{Response: r.Response(), Paged: paged, Streams: infos, Missing: a.offlineMatching(request.Subject)}
		if len(answer.Missing) > 0 {
			answer.Offline = map[string]string{}
		}
		for _, name := range answer.Missing {
			answer.Offline[name] = a.offline[name].Offline
		}
		r.Answer(answer)
	})
}

// matching returns the served streams that match a filter, ordered by name.
func (a *Account) matching(filter string) (list []*host.Stream) {
	if !a.shared.Enabled() {
		return nil
	}
	for _, s := range a.served(filter) {
		list = append(list, s.host)
	}
	for _, s := range a.assigned(filter) {
		if handle := a.shared.Stream([]byte(s.Name())); handle != nil {
			list = append(list, host.Of(handle))
		}
	}
	return list
}

// served returns the streams of a single server that match a filter, ordered by name. Clients ask that for each subscription.
func (a *Account) served(filter string) (list []*stream) {
	if a.m.node != nil {
		return nil
	}
	for _, name := range a.candidates(filter) {
		if s := a.streams[name]; s != nil && (filter == "" || matches(s.config(), filter)) {
			list = append(list, s)
		}
	}
	return list
}

// assigned is served for the committed streams of a cluster.
func (a *Account) assigned(filter string) (list []*assignment.Stream) {
	if a.m.node == nil || filter == "" {
		return a.assignments()
	}
	for _, name := range a.candidates(filter) {
		if s := a.m.node.View().Stream(a.shared.Name, []byte(name)); s != nil && matches(s.Config, filter) {
			list = append(list, s)
		}
	}
	return list
}

// candidates returns the names of the streams that may match a filter, in order.
func (a *Account) candidates(filter string) []string {
	names := a.configs.Candidates(filter)
	if len(a.changing) > 0 { // configs may already have their next subjects
		names = slices.AppendSeq(names, maps.Keys(a.changing))
		slices.Sort(names)
		names = slices.Compact(names)
	}
	return names
}

// matches reports whether a stream has a subject that overlaps filter. Every stream matches "".
func matches(cfg *api.StreamConfig, filter string) bool {
	return filter == "" || slices.ContainsFunc(cfg.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}
