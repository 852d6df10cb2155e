package jetstream

import (
	"cmp"
	"slices"
	"sync/atomic"

	"peregrine/jetstream/api"
	"peregrine/sublist"
)

var _ = serves(endpoint{
	name: "STREAM.NAMES", answer: "stream_names_response",
	empty: func(r api.Response) any { return &api.StreamNamesResponse{Response: r} },
	read:  optional[api.StreamNamesRequest],
	serve: func(c *call) {
		r := c.request.(*api.StreamNamesRequest)
		names := c.acc.offlineMatching(r.Subject)
		for _, s := range c.acc.matching(r.Subject) {
			names = append(names, s.name)
		}
		slices.Sort(names)
		from, to, paged := api.Page(r.Offset, len(names), api.NamesLimit)
		answer := &api.StreamNamesResponse{Response: c.response(), Paged: paged}
		if from < to {
			answer.Streams = names[from:to]
		}
		c.answer(answer)
	},
})

var _ = serves(endpoint{
	name: "STREAM.LIST", answer: "stream_list_response",
	empty: func(r api.Response) any { return &api.StreamListResponse{Response: r, Streams: []*api.StreamInfo{}} },
	read:  optional[api.StreamListRequest],
	serve: func(c *call) {
		r := c.request.(*api.StreamListRequest)
		streams := c.acc.matching(r.Subject)
		from, to, paged := api.Page(r.Offset, len(streams), api.ListLimit)
		gather(c.js, streams[from:to], func(a *streamAsset) *api.StreamInfo {
			info, _ := a.info(listed)
			return info
		}, func(infos []*api.StreamInfo) {
			infos = slices.DeleteFunc(infos, func(i *api.StreamInfo) bool { return i == nil })
			answer := &api.StreamListResponse{Response: c.response(), Paged: paged, Streams: infos, Missing: c.acc.offlineMatching(r.Subject)}
			if len(answer.Missing) > 0 {
				answer.Offline = map[string]string{}
			}
			for _, name := range answer.Missing {
				answer.Offline[name] = c.acc.offline[name].offline
			}
			c.answer(answer)
		})
	},
})

// matching returns the account's streams, ordered by name. With a filter, it
// returns only streams with a subject that overlaps the filter.
func (a *Account) matching(filter string) []*Stream {
	streams := a.all()
	if filter != "" {
		streams = slices.DeleteFunc(streams, func(s *Stream) bool { return !matches(s.config.Load(), filter) })
	}
	slices.SortFunc(streams, func(a, b *Stream) int { return cmp.Compare(a.name, b.name) })
	return streams
}

// matches reports whether a stream has a subject in common with filter; all do with "".
func matches(cfg *api.StreamConfig, filter string) bool {
	return filter == "" || slices.ContainsFunc(cfg.Subjects, func(subject string) bool { return sublist.SubjectsCollide(subject, filter) })
}

// gather calls ask for each stream on its shard. Then it calls then on the controller
// with all results, in order. The result for a stream that was deleted meanwhile is
// the zero value.
func gather[T any](js *JetStream, streams []*Stream, ask func(*streamAsset) T, then func([]T)) {
	answers := make([]T, len(streams))
	byShard := make(map[*shard][]int)
	for i, s := range streams {
		byShard[s.shard] = append(byShard[s.shard], i)
	}
	if len(byShard) == 0 {
		then(answers)
		return
	}
	left := new(atomic.Int64)
	left.Store(int64(len(streams)))
	for sh, list := range byShard {
		sh.soon(func() {
			for _, i := range list {
				streams[i].submit(errand{do: func() {
					if a := streams[i].asset; a != nil && !a.gone {
						answers[i] = ask(a)
					}
					if left.Add(-1) == 0 {
						js.controller.do(func() { then(answers) })
					}
				}})
			}
		})
	}
}
