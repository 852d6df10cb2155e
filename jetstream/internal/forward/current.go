package forward

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"peregrine/internal/peers"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/call"
)

// A follower cannot tell how far it is behind. So a health check asks the leaders.

// currentTime bounds the wait for the leaders. It is short, because probes have short time limits.
const currentTime = time.Second

// AskCurrent asks all peers for the streams that they lead, and in which the replica on this server votes and has caught
// up. done runs in Step. A peer that gives no answer in time adds no stream.
func (r *Router) AskCurrent(done func([]assignment.ID)) {
	r.post(func() {
		var current []assignment.ID
		open := map[peers.ServerID]*attempt{}
		finish := func() {
			for _, a := range open {
				r.forget(a)
			}
			if open != nil {
				open = nil
				done(current)
			}
		}
		for _, server := range slices.Sorted(maps.Keys(r.channels)) {
			if !r.view.Up(server) {
				continue
			}
			open[server] = r.ask(server, &message{kind: kindCurrent, account: r.config.Env.ServerName}, func(answer *message) {
				for ids := answer.Body; len(ids) >= 8; ids = ids[8:] {
					current = append(current, assignment.ID(binary.LittleEndian.Uint64(ids)))
				}
				if delete(open, server); len(open) == 0 {
					finish()
				}
			})
		}
		if len(open) == 0 {
			finish()
			return
		}
		r.config.Env.After(currentTime, func() { r.post(finish) })
	})
}

// answerCurrent answers kindCurrent.
func (r *Router) answerCurrent(from *channel, m *message) {
	r.config.Current(m.account, func(ids []assignment.ID) {
		result := call.Result{Outcome: call.Succeeded}
		for _, id := range ids {
			result.Body = binary.LittleEndian.AppendUint64(result.Body, uint64(id))
		}
		r.post(func() { r.answer(from, m.id, result) })
	})
}
