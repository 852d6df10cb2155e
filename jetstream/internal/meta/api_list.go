package meta

import (
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/leader"
	"peregrine/sublist"
)

// AccountInfo answers INFO.
func AccountInfo(a *Account, r *Request) {
	limits := a.shared.Limits()
	all := api.Tier{
		ReservedMemory: uint64(a.reserved.memory), ReservedStorage: uint64(a.reserved.storage),
		Streams: len(a.streams), Limits: limits.AccountLimits,
	}
	all.Memory, all.Storage = a.shared.Usage()
	for _, s := range a.streams {
		all.Consumers += s.host.Handle().CountConsumers()
	}
	info := &api.AccountInfo{Tier: all, Domain: a.m.env.Domain, API: a.shared.Calls()}
	info.API.Level = api.APILevel
	if len(limits.Tiers) > 0 {
		info.Limits = api.AccountLimits{}
		info.Tiers = make(map[string]api.Tier, len(limits.Tiers))
	}
	for name, l := range limits.Tiers {
		var tier api.Tier
		if name == "R1" {
			tier = all
		}
		tier.Limits = l
		info.Tiers[name] = tier
	}
	r.Answer(&api.AccountInfoResponse{Response: r.Response(), AccountInfo: info})
}

// StreamNames answers STREAM.NAMES.
func StreamNames(a *Account, r *Request) {
	request := r.Request.(*api.StreamNamesRequest)
	names := a.offlineMatching(request.Subject)
	for name, s := range a.streams {
		if matches(s.config(), request.Subject) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	from, to, paged := api.Page(request.Offset, len(names), api.NamesLimit)
	answer := &api.StreamNamesResponse{Response: r.Response(), Paged: paged}
	if from < to {
		answer.Streams = names[from:to]
	}
	r.Answer(answer)
}

// ListStreams answers STREAM.LIST.
func ListStreams(a *Account, r *Request) {
	request := r.Request.(*api.StreamListRequest)
	streams := a.matching(request.Subject)
	from, to, paged := api.Page(request.Offset, len(streams), api.ListLimit)
	host.Gather(streams[from:to], (*leader.Stream).ListEntry, func(infos []*api.StreamInfo) {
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
	for _, s := range byName(a.streams) {
		if matches(s.config(), filter) {
			list = append(list, s.host)
		}
	}
	return list
}

// matches reports whether a stream has a subject that overlaps filter. Every stream matches "".
func matches(cfg *api.StreamConfig, filter string) bool {
	return filter == "" || slices.ContainsFunc(cfg.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}
