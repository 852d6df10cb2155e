package forward

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

// A follower cannot tell how far it is behind. So a health check asks the leaders.

// currentTime bounds the wait for the leaders. It is short, because probes have short time limits.
// A leader with little processor time needs longer for thousands of streams. Without its answer the check fails, and its repeats
// add to the leader's work. So the wait grows by currentTime for each currentStreams.
const currentTime, currentStreams = time.Second, 1500

// Confirmations are the answers of the leaders.
type Confirmations struct {
	From    map[peers.ServerID]bool // the peers that have answered in time
	Current map[assignment.ID]bool  // the streams that they lead, and in which the replica on this server votes and has caught up
}

// AskCurrent asks all peers for their confirmations. done runs in Step.
func (r *Router) AskCurrent(done func(Confirmations)) {
	r.post(func() {
		all := Confirmations{map[peers.ServerID]bool{}, map[assignment.ID]bool{}}
		open := map[peers.ServerID]*attempt{}
		finish := func() {
			for _, a := range open {
				r.forget(a)
			}
			if open != nil {
				open = nil
				done(all)
			}
		}
		for _, server := range slices.Sorted(maps.Keys(r.channels)) {
			if !r.view.Up(server) {
				continue
			}
			open[server] = r.ask(server, &message{kind: kindCurrent, account: r.config.Env.ServerName}, func(answer *message) {
				for ids := answer.Body; len(ids) >= 8; ids = ids[8:] {
					all.Current[assignment.ID(binary.LittleEndian.Uint64(ids))] = true
				}
				all.From[server] = answer.outcome == call.Succeeded
				delete(open, server)
				if len(open) == 0 {
					finish()
				}
			})
		}
		if len(open) == 0 {
			finish()
			return
		}
		r.config.Env.After(currentTime*time.Duration(1+len(r.view.All())/currentStreams), func() { r.post(finish) })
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
