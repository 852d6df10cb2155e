package route

import (
	"bytes"
	"encoding/json"
	"slices"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// The messages of other clusters enter a cluster at any of its servers. So a flush that covers them asks each routed server
// for a round trip on its links to other clusters. The request follows the interest on the account's route, and the answer
// follows the messages. Both are INFO lines, and only servers that announce RouteInfo.FlushesAway get the request.
// A flush within the cluster uses the request, too: unlike a PONG, its answer follows the messages that other loops are just routing.

// flushRequest is a request, or the answer with the same number.
type flushRequest struct {
	Number  uint64 `json:"peregrine_flush"`
	Account string `json:"account,omitempty"` // "": the answer
	// Near leaves out the links to other clusters. An earlier release ignores it.
	Near bool `json:"near,omitempty"`
	// Retained also asks for link.Config.AwaitRetained.
	Retained bool `json:"retained,omitempty"`
}

var flushRequestPrefix = []byte(`{"peregrine_flush":`)

// flushRequestsMax bounds the requests of one route that this server works on. It answers further ones at once.
const flushRequestsMax = 1 << 14

// flushRequests are those of one route. The route's loop owns them.
type flushRequests struct {
	last    uint64
	waiting map[uint64]func() // the requests of this server
	serving int               // counts the open requests of the other server
}

// Flush is Routes.Flush for several accounts. With otherClusters, each round trip includes link.Registry.FlushOtherClusters on the other
// server, if that server can do it.
func Flush(r *Routes, accounts []string, otherClusters bool, done func()) {
	r.flush(accounts, flushRequest{Near: !otherClusters}, done)
}

// FlushRetained is Flush with otherClusters. The other servers also wait for the retained messages that they are storing.
func FlushRetained(r *Routes, account string, done func()) {
	r.flush([]string{account}, flushRequest{Retained: true}, done)
}

// Fence sets a fence on the routes of an account and of its exporters, see link.Registry.Fence. r may be nil.
func Fence(s *link.Registry, r *Routes, account string, done func()) uint64 {
	accounts := s.SourceAccounts(account)
	return s.Fence(func(fence func(*link.Link)) {
		if r == nil {
			return
		}
		for l, t := range r.conns.All() {
			if j := t.joined.Load(); j != nil && slices.ContainsFunc(accounts, j.Carries) {
				fence(l)
			}
		}
	}, done)
}

func (r *Routes) flush(accounts []string, request flushRequest, done func()) {
	b := link.NewBarrier(done)
	for l, t := range r.conns.All() {
		b.Post(l.Dispatcher.Loop, func(end func()) {
			t.flush(l, accounts, request, b)
			end()
		})
	}
	b.End()
}

// flush adds the round trips of one route to b. One covers all accounts of the route, except for their links to other clusters.
func (t *dialect) flush(l *link.Link, accounts []string, request flushRequest, b *link.Barrier) {
	if !l.IsReady() || l.Silent() {
		return
	}
	for _, account := range accounts {
		if !t.Carries(l, account) {
			continue
		}
		if !t.joined.Load().Peer.FlushesAway || l.IsClosing() {
			l.Flush(b.Add())
			return
		}
		request.Account = account
		t.flushes.ask(l, request, b.Add())
		if request.Near {
			return
		}
	}
}

func (f *flushRequests) ask(l *link.Link, request flushRequest, done func()) {
	if f.waiting == nil {
		f.waiting = map[uint64]func(){}
		l.OnAbandon(f.end)
	}
	f.last++
	f.waiting[f.last] = done
	request.Number = f.last
	l.Send(wire.InfoLine(request))
}

// take handles the JSON of an INFO line. It returns false if that is no request and no answer.
func (f *flushRequests) take(l *link.Link, arg []byte) bool {
	var line flushRequest
	if !l.IsReady() || !bytes.HasPrefix(arg, flushRequestPrefix) || json.Unmarshal(arg, &line) != nil {
		return false
	}
	if line.Account == "" {
		if done := f.waiting[line.Number]; done != nil {
			delete(f.waiting, line.Number)
			done()
		}
		return true
	}
	answer := func() {
		f.serving--
		l.Send(wire.InfoLine(flushRequest{Number: line.Number}))
	}
	if f.serving++; f.serving > flushRequestsMax {
		answer()
		return true
	}
	s := l.Registry
	s.AfterTurns(func() {
		b := link.NewBarrier(func() { s.AfterTurns(func() { l.Dispatcher.Loop.Post(answer) }) })
		if !line.Near {
			s.FlushOtherClusters([]string{line.Account}, b.Add())
		}
		if line.Retained && s.Config.AwaitRetained != nil {
			s.Config.AwaitRetained(line.Account, b.Add())
		}
		b.End()
	})
	return true
}

// end is called when the route has ended or is silent.
func (f *flushRequests) end() {
	waiting := f.waiting
	f.waiting = nil
	for _, done := range waiting {
		done()
	}
}
