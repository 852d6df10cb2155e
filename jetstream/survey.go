package jetstream

import (
	"cmp"
	"slices"

	"peregrine/internal/seams/survey"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
)

// surveyPiece is the number of streams and consumers that a survey visits in one turn of the
// shards. A stream with more consumers is a piece of its own, and pauses.
const surveyPiece = 512

// Survey returns all streams and consumers for the metrics and the dashboard. The names of accounts
// are left to the caller. Like Totals, it waits for the shards.
func (js *JetStream) Survey() *survey.JetStream {
	o := js.Options()
	calls := js.directory.Calls()
	accounts := js.directory.Enabled()
	memory, storage := js.directory.Usage()
	s := &survey.JetStream{
		Domain: o.Domain, Memory: int64(memory), MemoryMax: o.MaxMemory, Storage: int64(storage), StorageMax: o.MaxStorage,
		APILevel: api.APILevel, APIRequests: calls.Total, APIErrors: calls.Errors, Log: js.engine.Log().Survey(),
		LostMessages: js.env.Losses.Messages.Load(), Rescues: js.env.Losses.Rescues.Load(),
		DamagedFiles: js.env.Losses.DamagedFiles.Load(), ReadErrors: js.engine.ReadErrors(),
		StoredDeadLetters: js.env.Losses.StoredDeadLetters.Load(), LostDeadLetters: js.env.Losses.LostDeadLetters.Load(),
		DiscardedDeadLetters: js.env.Losses.DeadLetters.Load(), MissedCopies: js.env.Losses.MissedCopies.Load(),
		DroppedMessages: js.env.Drops.Total.Load(),
		Backup:          js.uploader.Survey(),
	}
	state := js.budget.Status()
	s.State = state.State.Sum()
	s.StateMax = state.Limit
	s.StateFull = state.Refused != 0
	if space, err := js.engine.Space(); err == nil {
		s.Disk = &survey.Disk{Size: space.Total, Free: space.Free, Reserved: space.Reserved, Full: js.engine.DiskFull()}
	}
	for _, a := range accounts {
		memory, storage := a.Usage()
		if limits := a.Limits(); limits != nil {
			s.Accounts = append(s.Accounts, survey.JetStreamAccount{
				ID: a.Name, Memory: int64(memory), MemoryMax: limits.MaxMemory, Storage: int64(storage), StorageMax: limits.MaxStorage,
			})
		}
	}
	type listing struct {
		streams         []*host.Stream
		memory, storage uint64 // reserved
	}
	l := ask(js, func(answer func(listing)) {
		var l listing
		l.memory, l.storage = js.controller.Reserved()
		for _, a := range s.Accounts {
			l.streams = append(l.streams, js.controller.Streams(a.ID)...)
		}
		answer(l)
	})
	s.MemoryReserved = int64(l.memory)
	s.StorageReserved = int64(l.storage)
	s.Streams = js.surveyStreams(l.streams)
	if js.member != nil {
		js.member.completeSurvey(s)
	}
	return s
}

// surveyStreams asks for one piece after the other, so that the shards do other work in between.
func (js *JetStream) surveyStreams(left []*host.Stream) []survey.Stream {
	all := make([]survey.Stream, 0, len(left))
	for len(left) > 0 {
		n := 0
		for room := surveyPiece; room > 0 && n < len(left); n++ {
			room -= 1 + left[n].Handle().CountConsumers()
		}
		piece := left[:n]
		left = left[n:]
		for i, g := range ask(js, func(answer func([]lifecycle.Gathered[survey.Stream])) {
			lifecycle.Gather(piece, lifecycle.Consumers, (*leader.Stream).Survey, answer)
		}) {
			s := g.Led
			if g.Copy != nil {
				s = surveyCopy(g.Copy)
			} else if !g.Leads { // the stream was deleted meanwhile
				continue
			}
			s.Shard = piece[i].Shard().Index()
			slices.SortFunc(s.Consumers, func(a, b survey.Consumer) int { return cmp.Compare(a.Name, b.Name) })
			all = append(all, s)
		}
	}
	return all
}

// Unacknowledged returns up to limit pending messages of a consumer, or nil unless this server leads it. It waits for the shard.
func (js *JetStream) Unacknowledged(account, stream, consumer string, limit int) *survey.Pending {
	a := js.directory.Account(account)
	if a == nil {
		return nil
	}
	handle := a.Stream([]byte(stream))
	if handle == nil {
		return nil
	}
	list := func(s *leader.Stream) *survey.Pending { return s.Unacknowledged(consumer, limit) }
	return ask(js, func(answer func([]lifecycle.Gathered[*survey.Pending])) {
		lifecycle.Gather([]*host.Stream{host.Of(handle)}, lifecycle.Totals, list, answer)
	})[0].Led
}
