package findings

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// Only the leader of a stream knows which replicas are current. So the server that is to stop lists its streams, and each needs the
// consent of its leader. A leader that does not answer, or that changes meanwhile, therefore never makes a stop look safe.
// A member that is shutting down or hangs may still look current to a leader, so the asking server counts the survivors.

// stopRetry is the longest pause between two checks of AwaitStop.
const stopRetry = 2 * time.Second

// stopAnswer is the answer to askStop. It is nil if JetStream does not answer.
type stopAnswer struct {
	// Led has the streams that the answering server leads and the named server holds.
	Led []ledStream `json:"led"`
	// Own and Meta are only filled by the named server. Own has its other streams.
	Own  []survey.Obstacle `json:"own"`
	Meta *survey.Meta      `json:"meta,omitempty"`
	// Leaving has the other servers that have announced their shutdown.
	Leaving     []string `json:"leaving,omitempty"`
	DiskStalled bool     `json:"disk_stalled,omitempty"`
	// Stopping means that the answering server checks its own stop now, or has decided to stop.
	Stopping bool `json:"stopping,omitempty"`
}

// ledStream is what the leader of a stream knows about a stop.
type ledStream struct {
	Account string   `json:"account"`
	Stream  string   `json:"stream"`
	Needed  bool     `json:"needed"` // the named server votes
	Voters  int      `json:"voters"`
	Others  []string `json:"others"` // the current voters besides the named server
	Wanted  int      `json:"wanted"` // the replicas of its configuration; 0 from release 0.4.0
	Moves   bool     `json:"moves"`  // it has more replicas than that, until a change ends
}

// unfit has the servers that do not count as survivors, each with the reason.
type unfit map[string]string

// unfitOf takes the names of the servers that are to stop together.
func unfitOf(answers map[string]*stopAnswer, together []string) unfit {
	u := unfit{}
	for name, a := range answers {
		if a == nil {
			u[name] = "does not answer"
		} else if a.DiskStalled {
			u[name] = "waits for its disk"
		} else if a.Stopping {
			u[name] = "is about to stop"
		}
	}
	for _, a := range answers {
		if a == nil {
			continue
		}
		for _, name := range a.Leaving {
			u[name] = "is shutting down"
		}
	}
	for _, name := range together {
		u[name] = "would stop too"
	}
	return u
}

// among counts the unfit servers in a list, and returns their reasons as the end of a sentence.
func (u unfit) among(names []string) (n int, reasons string) {
	var text strings.Builder
	for _, name := range names {
		if reason := u[name]; reason != "" {
			n++
			fmt.Fprintf(&text, "; %s %s", sample.Text(name), reason)
		}
	}
	return n, text.String()
}

// CanStop tells whether members can stop together without an outage of JetStream. Commas separate their names.
// Errors: the cluster has no such member.
func (b *Board) CanStop(ctx context.Context, list string) (*survey.StopCheck, error) {
	peers, _ := b.sampler.Members()
	self := b.sampler.Server().Name
	known := func(name string) bool {
		return name == self || slices.ContainsFunc(peers, func(p survey.Peer) bool { return p.Name == name })
	}
	names := []string{list}
	if !known(list) { // a name may contain a comma
		names = slices.Compact(slices.Sorted(strings.SplitSeq(list, ",")))
	}
	for _, name := range names {
		if !known(name) {
			return nil, fmt.Errorf("server %s knows no member %q", self, sample.Text(name))
		}
	}
	obstacles := []survey.Obstacle{}
	for _, name := range names {
		obstacles = append(obstacles, obstaclesOf(name, names, b.askAboutStop(ctx, peers, name))...)
	}
	obstacles = onePerStream(obstacles)
	return &survey.StopCheck{Server: strings.Join(names, ","), CanStop: len(obstacles) == 0, Obstacles: obstacles}, nil
}

// AwaitStop returns true when only lasting obstacles keep this server from stopping, and false when ctx ends first. It passes the
// other obstacles of each check to report. The caller must stop the server afterwards.
//
// Other members count this server as stopped from before it asks them. So of two servers that check at the same time, at least one
// sees the other. Random pauses end such a tie.
func (b *Board) AwaitStop(ctx context.Context, report func([]survey.Obstacle)) bool {
	self := b.sampler.Server().Name
	defer b.stopping.Store(true)
	for {
		b.stopping.Store(true)
		peers, _ := b.sampler.Members()
		obstacles := obstaclesOf(self, nil, b.askAboutStop(ctx, peers, self))
		obstacles = slices.DeleteFunc(obstacles, func(o survey.Obstacle) bool { return o.Lasting })
		if len(obstacles) == 0 {
			return true
		}
		b.stopping.Store(false)
		report(onePerStream(obstacles))
		select {
		case <-ctx.Done():
			return false
		case <-time.After(stopRetry/4 + rand.N(stopRetry*3/4)):
		}
	}
}

// askAboutStop returns the answers by the names of the members.
func (b *Board) askAboutStop(ctx context.Context, peers []survey.Peer, name string) map[string]*stopAnswer {
	self := b.sampler.Server().Name
	wait := b.ask(ctx, peers, askStop+name, 0)
	answers := map[string]*stopAnswer{self: b.judgeStop(ctx, name)}
	for i, answer := range wait() {
		var a *stopAnswer
		p := peers[i]
		if decode(answer, &a) {
			answers[p.Name] = a
		} else if p.Answers { // an older release cannot answer
			answers[p.Name] = nil
		}
	}
	return answers
}

// onePerStream sorts obstacles, and keeps the most certain one of each stream.
func onePerStream(obstacles []survey.Obstacle) []survey.Obstacle {
	rank := map[bool]int{false: 0, true: 1}
	slices.SortStableFunc(obstacles, func(a, b survey.Obstacle) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream), rank[a.Unknown]-rank[b.Unknown])
	})
	return slices.CompactFunc(obstacles, func(a, b survey.Obstacle) bool { return a.Account == b.Account && a.Stream == b.Stream })
}

// obstaclesOf takes the servers that stop together with the named one, and a nil answer for each member that has failed to answer.
func obstaclesOf(name string, together []string, answers map[string]*stopAnswer) (obstacles []survey.Obstacle) {
	type key struct{ account, stream string }
	verdicts := map[key]survey.Obstacle{}
	u := unfitOf(answers, together)
	for _, a := range answers {
		if a == nil {
			continue
		}
		for _, s := range a.Led {
			if k := (key{s.Account, s.Stream}); verdicts[k].Reason == "" { // a former leader may still answer
				lasting := needsAll(max(s.Voters, s.Wanted)) && !s.Moves
				verdicts[k] = survey.Obstacle{Account: s.Account, Stream: s.Stream, Reason: s.lossByStop(u), Lasting: lasting}
			}
		}
	}
	silent := sample.Text(name) + " has not listed its streams: it is down, hangs or runs an older release"
	own := []survey.Obstacle{{Reason: silent, Unknown: true}}
	if a := answers[name]; a != nil {
		own = a.Own
		if a.Meta != nil {
			verdicts[key{}] = survey.Obstacle{Reason: metaLossByStop(a.Meta, name, u), Lasting: needsAll(a.Meta.Size)}
		}
	}
	for _, o := range own {
		if _, judged := verdicts[key{o.Account, o.Stream}]; !judged {
			verdicts[key{o.Account, o.Stream}] = o
		}
	}
	for _, o := range verdicts {
		if o.Reason != "" {
			obstacles = append(obstacles, o)
		}
	}
	return obstacles
}

// needsAll reports whether a group of this size has no quorum without any one of its members.
func needsAll(size int) bool { return size <= 2 }

// judgeStop returns this server's part of the answer.
func (b *Board) judgeStop(ctx context.Context, name string) *stopAnswer {
	self := b.sampler.Server().Name
	fresh := b.sampler.FreshStreams(ctx)
	if fresh.Overdue {
		return nil
	}
	a := &stopAnswer{Stopping: b.stopping.Load()}
	js := fresh.Value
	if js == nil {
		return a
	}
	for i := range js.Streams {
		s := &js.Streams[i]
		o := survey.Obstacle{Account: s.Account, Stream: s.Name, Lasting: needsAll(s.WantedReplicas)}
		switch {
		case !s.Follows && (name == self || slices.ContainsFunc(s.Replicas, func(r survey.Replica) bool { return r.Name == name })):
			a.Led = append(a.Led, describeLed(s, name, self))
		case name != self:
		case s.Leader == "":
			o.Reason = "has no leader, and needs this replica to elect one"
			a.Own = append(a.Own, o)
		default:
			o.Reason = "its leader " + s.Leader + " has not answered"
			o.Unknown = true
			a.Own = append(a.Own, o)
		}
	}
	a.DiskStalled = js.Log.DiskWait >= diskStalled
	if r := js.Replication; r != nil {
		m := r.Meta
		a.Leaving = m.Leaving
		if name == self {
			a.Meta = &survey.Meta{Leader: m.Leader, Replicas: m.Replicas, Size: m.Size, Quorum: m.Quorum}
		}
	}
	return a
}

// describeLed describes a stream that leader leads, for the stop of the named server.
func describeLed(s *survey.Stream, name, leader string) ledStream {
	led := ledStream{Account: s.Account, Stream: s.Name, Wanted: s.WantedReplicas}
	led.Moves = led.Wanted > 0 && 1+len(s.Replicas) > led.Wanted
	for _, r := range append([]survey.Replica{{Name: leader, Current: true}}, s.Replicas...) {
		if r.Pending {
			continue
		}
		led.Voters++
		if r.Name == name {
			led.Needed = true
		} else if r.Current && !r.Offline {
			led.Others = append(led.Others, r.Name)
		}
	}
	return led
}

// lossByStop says what the stream would lose without the named server, or returns "".
func (s ledStream) lossByStop(u unfit) string {
	gone, reasons := u.among(s.Others)
	switch quorum, left := s.Voters/2+1, len(s.Others)-gone; {
	case !s.Needed || left >= quorum:
		return ""
	case s.Voters == 1:
		return "would lose its only copy"
	default:
		return fmt.Sprintf("would lose its quorum: it needs %d of its %d replicas, and %d would be current%s", quorum, s.Voters, left, reasons)
	}
}

// metaLossByStop assumes that all offline and unfit servers vote: in a large cluster, only some servers do.
func metaLossByStop(m *survey.Meta, name string, u unfit) string {
	online := []string{m.Leader}
	for _, r := range m.Replicas {
		if !r.Offline {
			online = append(online, r.Name)
		}
	}
	gone, reasons := u.among(slices.DeleteFunc(online, func(server string) bool { return server == name }))
	gone += len(m.Offline())
	switch spare := min(m.Size, 2*m.Quorum-1) - m.Quorum; {
	case m.Leader == "":
		return "the meta group has no leader, and may need this server to elect one"
	case gone >= spare:
		return fmt.Sprintf("the meta group would lose its quorum: it needs %d of its %d servers, and %d would run%s", m.Quorum, m.Size,
			m.Size-gone-1, reasons)
	}
	return ""
}
