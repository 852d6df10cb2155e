package jetstream

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

// side is a server with a disk of its own. A leaf node would connect it with the other side.
type side struct {
	*testCore
	disk *simfs.Mem
	down atomic.Bool // it gets no messages from the other side
}

func newSide(t *testing.T) *side {
	s := &side{testCore: newTestCore(t, 2), disk: simfs.NewMem()}
	s.start(s.disk)
	return s
}

// carry passes the messages that match pattern to another side. head replaces their first tokens.
func (s *side) carry(pattern string, to *side, head string) (leave func()) {
	return s.namespace.listen(testListener{pattern: pattern, client: func(m *testMessage) {
		passed := *m
		if head != "" {
			passed.To = head + strings.TrimPrefix(m.To, strings.TrimSuffix(pattern, ">"))
			passed.Subject = passed.To
		}
		if strings.Contains(m.To, ".CONSUMER.CREATE.") {
			to.hear(m.Payload, s)
		}
		to.loops[0] <- func() {
			if !to.down.Load() {
				to.deliver(0, &passed)
				to.js.Load().EndTurn(0)
			}
		}
	}})
}

// hear subscribes to the messages of a consumer that the other side creates, while that listens.
func (s *side) hear(request string, other *side) {
	var r api.CreateConsumerRequest
	if err := json.Unmarshal([]byte(request), &r); err != nil {
		s.t.Error(err)
	}
	var leave func()
	other.namespace.Watch(r.Config.DeliverSubject, "", func(listening bool) {
		if listening {
			leave = s.carry(r.Config.DeliverSubject, other, "")
		} else if leave != nil {
			leave()
		}
	})
}

// forget removes the subscriptions of a server that has crashed.
func (p *testNamespace) forget() {
	p.mu.Lock()
	var patterns []string
	for id, l := range p.listeners {
		if l.receiver != nil {
			delete(p.listeners, id)
			patterns = append(patterns, l.pattern)
		}
	}
	p.mu.Unlock()
	for _, pattern := range patterns {
		p.changed(pattern)
	}
	p.mu.Lock()
	clear(p.watchers)
	p.mu.Unlock()
}

// crash cuts the power of a side and starts it again.
func (s *side) crash(random *rand.Rand) {
	s.down.Store(true)
	s.drainLoops()
	left := s.disk.Crash(random, simfs.CrashOptions{Survive: 0.5})
	_ = s.js.Load().Close() // its disk is gone
	s.namespace.forget()
	s.disk = left
	s.start(left)
	s.down.Store(false)
}

func (s *side) last(stream string) uint64 {
	var r api.StreamInfoResponse
	if err := s.call("STREAM.INFO."+stream, nil, &r); err != nil {
		s.t.Fatal(err)
	}
	return r.State.LastSeq
}

// A mirror and a stream with a source are on another server than their origin. The power
// fails on either side, again and again: in the end, both have what the origin has.
func TestEitherSideCrashes(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](2, 4), func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 1))
		hub, leaf := newSide(t), newSide(t)
		leaf.carry("HUB.API.>", hub, "$JS.API.")
		leaf.carry("$JS.FC.>", hub, "")
		hub.carry("$JSC.R.>", leaf, "")
		hub.create(api.StreamConfig{Name: "O", Subjects: []string{"o.*"}})
		origin := &api.StreamSource{Name: "O", External: &api.ExternalStream{APIPrefix: "HUB.API", DeliverPrefix: "HUB.D"}}
		leaf.create(api.StreamConfig{Name: "M", Mirror: origin})
		leaf.create(api.StreamConfig{Name: "S", Sources: []*api.StreamSource{origin}})
		sent := 0
		const crashes = 13
		copying := true
		for round := range crashes {
			for range 50 + random.IntN(200) {
				sent++ // a number is never used again, even if its message is lost
				hub.publish(1, fmt.Sprint("o.", sent%3), "", fmt.Sprint(sent))
			}
			if copying && random.IntN(3) > 0 {
				end := hub.last("O")
				leaf.until("M", func(i *api.StreamInfo) bool { return i.State.LastSeq >= end })
			}
			// Without its own restart, the leaf notices the crash of the hub after ten seconds.
			if copying = round == crashes-1 || random.IntN(2) == 0; copying {
				leaf.crash(random)
			} else {
				hub.crash(random)
			}
		}
		hub.ask("o.1", "last")
		end := hub.last("O")
		leaf.until("M", func(i *api.StreamInfo) bool { return i.State.LastSeq >= end })
		leaf.until("S", func(i *api.StreamInfo) bool { return i.State.LastSeq >= end })
		for seq := uint64(1); seq <= end; seq++ {
			want, m, s := hub.message("O", seq), leaf.message("M", seq), leaf.message("S", seq)
			if string(m.Data) != string(want.Data) || string(s.Data) != string(want.Data) || m.Subject != want.Subject || s.Subject != want.Subject {
				t.Fatalf("message %d is %s %s, in the mirror %s %s, from the source %s %s", seq, want.Subject, want.Data, m.Subject, m.Data,
					s.Subject, s.Data)
			}
		}
		t.Logf("%d crashes, %d messages, %d others were lost before anybody was told that they are stored", crashes, end, sent+1-int(end))
		hub.stop()
		leaf.stop()
	})
}
