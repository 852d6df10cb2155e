package findings

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// Only the leader of a stream knows which replicas are current. So the server that is to stop lists its streams, and each needs the
// consent of its leader. A leader that does not answer, or that changes meanwhile, therefore never makes a stop look safe.

// stopAnswer is the answer to askStop. It is nil if JetStream does not answer.
type stopAnswer struct {
	// Led has the streams that the answering server leads and the named server holds. Those without a Reason survive the stop.
	Led []survey.Obstacle `json:"led"`
	// Own is only filled by the named server. It has its other streams, and the meta group if that would lose its quorum.
	Own []survey.Obstacle `json:"own"`
}

// CanStop tells whether a member can stop without an outage of JetStream. Errors: the cluster has no such member.
func (b *Board) CanStop(ctx context.Context, name string) (*survey.StopCheck, error) {
	peers, _ := b.sampler.Members()
	self := b.sampler.Server().Name
	if name != self && !slices.ContainsFunc(peers, func(p survey.Peer) bool { return p.Name == name }) {
		return nil, fmt.Errorf("server %s knows no member %q", self, sample.Text(name))
	}
	wait := b.ask(ctx, peers, askStop+name, 0)
	answers := map[string]*stopAnswer{self: b.judgeStop(ctx, name)}
	for i, answer := range wait() {
		var a *stopAnswer
		if decode(answer, &a) {
			answers[peers[i].Name] = a
		}
	}
	obstacles := obstaclesOf(name, answers)
	return &survey.StopCheck{Server: name, CanStop: len(obstacles) == 0, Obstacles: obstacles}, nil
}

func obstaclesOf(name string, answers map[string]*stopAnswer) []survey.Obstacle {
	type key struct{ account, stream string }
	verdicts := map[key]survey.Obstacle{}
	for _, a := range answers {
		if a == nil {
			continue
		}
		for _, o := range a.Led {
			if k := (key{o.Account, o.Stream}); verdicts[k].Reason == "" { // a former leader may still answer
				verdicts[k] = o
			}
		}
	}
	own := []survey.Obstacle{{Reason: "the server has not listed its streams: it is down, hangs or runs an older release", Unknown: true}}
	if a := answers[name]; a != nil {
		own = a.Own
	}
	for _, o := range own {
		if _, judged := verdicts[key{o.Account, o.Stream}]; !judged {
			verdicts[key{o.Account, o.Stream}] = o
		}
	}
	obstacles := []survey.Obstacle{}
	for _, o := range verdicts {
		if o.Reason != "" {
			obstacles = append(obstacles, o)
		}
	}
	slices.SortFunc(obstacles, func(a, b survey.Obstacle) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream))
	})
	return obstacles
}

// judgeStop returns this server's part of the answer.
func (b *Board) judgeStop(ctx context.Context, name string) *stopAnswer {
	self := b.sampler.Server().Name
	fresh := b.sampler.FreshStreams(ctx)
	if fresh.Overdue {
		return nil
	}
	a := new(stopAnswer)
	js := fresh.Value
	if js == nil {
		return a
	}
	for i := range js.Streams {
		s := &js.Streams[i]
		o := survey.Obstacle{Account: s.Account, Stream: s.Name}
		switch {
		case !s.Follows && (name == self || slices.ContainsFunc(s.Replicas, func(r survey.Replica) bool { return r.Name == name })):
			o.Reason = lossByStop(s, name, self)
			a.Led = append(a.Led, o)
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
	if r := js.Replication; r != nil && name == self {
		if reason := metaLossByStop(r.Meta); reason != "" {
			a.Own = append(a.Own, survey.Obstacle{Reason: reason})
		}
	}
	return a
}

// lossByStop says what a stream that leader leads would lose without the named server, or returns "".
func lossByStop(s *survey.Stream, name, leader string) string {
	voters := 1
	left := 0
	needed := name == leader
	if !needed {
		left++
	}
	for _, r := range s.Replicas {
		if r.Pending {
			continue
		}
		voters++
		if r.Name == name {
			needed = true
		} else if r.Current && !r.Offline {
			left++
		}
	}
	switch quorum := voters/2 + 1; {
	case !needed || left >= quorum:
		return ""
	case voters == 1:
		return "would lose its only copy"
	default:
		return fmt.Sprintf("would lose its quorum: it needs %d of its %d replicas, and %d would be current", quorum, voters, left)
	}
}

// metaLossByStop assumes that all offline servers vote: in a large cluster, only some servers do.
func metaLossByStop(m *survey.Meta) string {
	spare := min(m.Size, 2*m.Quorum-1) - m.Quorum
	switch offline := len(m.Offline()); {
	case m.Leader == "":
		return "the meta group has no leader, and may need this server to elect one"
	case offline >= spare:
		return fmt.Sprintf("the meta group would lose its quorum: it needs %d of its %d servers, and %d would run", m.Quorum, m.Size,
			m.Size-offline-1)
	}
	return ""
}
