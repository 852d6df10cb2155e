package findings

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

const (
	// reportAge is the greatest age of a report of another member that a request accepts, and of the surveys in such a report.
	reportAge = time.Second
	// These bound a report.
	findingsMax, slowEventsMax = 100, 5
	// affectedMax bounds the streams and consumers that a report names, so that it fits into the answer of a route.
	affectedMax = 10_000
	// clockSkewMax is the difference of two clocks from which JetStream warns, too.
	clockSkewMax = 2 * time.Second
)

// These are the questions between members. Later releases must keep answering them.
const (
	askReport = "report"
	askStop   = "can-stop " // the name of a server follows
)

// report is the answer to askReport.
type report struct {
	Member   survey.MemberStatus `json:"member"`
	Findings []survey.Finding    `json:"findings"`
	Now      time.Time           `json:"now"`
}

// Board collects the findings of a cluster. Any goroutine may call its methods.
type Board struct {
	sampler  *sample.Sampler
	observer observer
	stopping atomic.Bool // this server is checking its own stop, or has decided to stop
}

// New returns a board for the server of a sampler.
func New(s *sample.Sampler) *Board { return &Board{sampler: s} }

// Result is the status of the cluster, with the figures of this server from which it was made.
type Result struct {
	Status  *survey.Status
	Server  *survey.Server
	Open    sample.Result[[]survey.Conn]
	Streams sample.Result[*survey.JetStream]
}

// Check returns the present status. The caller accepts surveys of this server and reports of the others of the given age.
func (b *Board) Check(ctx context.Context, age time.Duration) *Result {
	peers, configured := b.sampler.Members()
	answers := b.ask(ctx, peers, askReport, min(age, reportAge))
	c := b.checkSelf(ctx, age, peers, configured)
	own := c.member()
	own.Dashboard = locate(own.Dashboard, "")
	status := &survey.Status{Server: c.server.Name, Cluster: c.server.Cluster, Members: []survey.MemberStatus{own}}
	for i, answer := range answers() {
		if !c.removed(peers[i]) {
			status.Members = append(status.Members, c.addPeer(peers[i], answer))
		}
	}
	for _, p := range c.unrouted() {
		status.Members = append(status.Members, survey.MemberStatus{Name: p.Name, State: survey.Lost, LastSeen: p.Lost})
	}
	slices.SortFunc(status.Members, func(a, b survey.MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	status.Findings = merged(c.findings)
	return &Result{Status: status, Server: c.server, Open: c.open, Streams: c.streams}
}

// Answer answers the question of another member. It returns nil for an unknown question.
func (b *Board) Answer(question string) []byte {
	var body any
	if name, ok := strings.CutPrefix(question, askStop); ok {
		body = b.judgeStop(context.Background(), name)
	} else if question == askReport {
		peers, configured := b.sampler.Members()
		body = b.checkSelf(context.Background(), reportAge, peers, configured).report()
	} else {
		return nil
	}
	text, _ := json.Marshal(body) // these types can always be encoded
	return text
}

// ask puts a question to all peers that can answer it. The returned function waits for the answers, which have the order of peers.
func (b *Board) ask(ctx context.Context, peers []survey.Peer, question string, age time.Duration) func() []sample.Result[sample.Answer] {
	answers := make([]sample.Result[sample.Answer], len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		if p.Answers && p.Lost.IsZero() {
			asking.Go(func() { answers[i] = b.sampler.Ask(ctx, p.Name, question, age) })
		}
	}
	return func() []sample.Result[sample.Answer] {
		asking.Wait()
		return answers
	}
}

// decode reports whether a member has answered in time.
func decode(answer sample.Result[sample.Answer], into any) bool {
	return !answer.Overdue && json.Unmarshal(answer.Value.Body, into) == nil
}

// checkSelf takes its figures at the same time, because each kind may take seconds on a server that hangs.
func (b *Board) checkSelf(ctx context.Context, age time.Duration, peers []survey.Peer, configured int) *checkup {
	c := &checkup{peers: peers, configured: configured}
	var surveys sync.WaitGroup
	surveys.Go(func() { c.open = b.sampler.Open(ctx, age) })
	surveys.Go(func() { c.streams = b.sampler.Streams(ctx, age) })
	c.server = b.sampler.Server()
	surveys.Wait()
	c.changes = b.observer.observe(b.sampler.Counters, c.streams.Value)
	c.run()
	return c
}

// Observe reads the counters of the server. The caller repeats it each ObserveInterval.
func (b *Board) Observe() { b.observer.observe(b.sampler.Counters, nil) }

func (c *checkup) report() *report {
	return &report{Findings: withinBounds(c.findings), Now: time.Now(), Member: c.member()}
}

func (c *checkup) member() survey.MemberStatus {
	s := c.server
	return survey.MemberStatus{
		Name: s.Name, State: survey.Answering, Version: s.Version, Start: s.Start, Reload: s.Reload, Dashboard: s.Dashboard,
		SlowEvents: newest(s.SlowEvents),
	}
}

// withinBounds cuts the findings of a report in place.
func withinBounds(all []survey.Finding) []survey.Finding {
	all = all[:min(len(all), findingsMax)]
	room := affectedMax
	for i := range all {
		f := &all[i]
		f.Kind = sample.Text(f.Kind)
		f.Title = bounded(f.Title)
		f.Advice = bounded(f.Advice)
		f.Link = bounded(f.Link)
		f.Affected = f.Affected[:min(len(f.Affected), room)]
		room -= len(f.Affected)
		for k, a := range f.Affected {
			f.Affected[k] = survey.Affected{
				Account: sample.Text(a.Account), Stream: sample.Text(a.Stream), Consumer: sample.Text(a.Consumer), Problem: sample.Text(a.Problem),
			}
		}
	}
	return all
}

func newest(events []survey.SlowEvent) []survey.SlowEvent {
	return events[max(len(events)-slowEventsMax, 0):]
}

// addPeer adds the findings in the answer of a peer, or about its silence.
func (c *checkup) addPeer(p survey.Peer, answer sample.Result[sample.Answer]) survey.MemberStatus {
	name := sample.Text(p.Name)
	var r report
	switch {
	case !p.Lost.IsZero():
		return survey.MemberStatus{Name: name, State: survey.Lost, LastSeen: p.Lost}
	case !p.Answers:
		return survey.MemberStatus{Name: name, State: survey.Connected}
	case !decode(answer, &r):
		c.ofCluster("member").alarm("#/cluster", "Its own findings are unknown. Check whether it hangs, and the network to it.",
			"Server %s does not answer", name)
		return survey.MemberStatus{Name: name, State: survey.Silent}
	}
	for _, f := range withinBounds(r.Findings) {
		if f.Server != "" {
			f.Server = name
		}
		c.findings = append(c.findings, f)
	}
	if r.Now.Before(answer.Value.Asked.Add(-clockSkewMax)) || r.Now.After(answer.At.Add(clockSkewMax)) {
		c.ofCluster("clock").warn("", "Compare the field now of /varz on the servers, and fix their time synchronization.",
			"The clocks of the servers differ by more than %v", clockSkewMax)
	}
	m := r.Member
	address := c.addressOf(p.Name)
	return survey.MemberStatus{
		Name: name, State: survey.Answering, Version: sample.Text(m.Version), Start: m.Start, Reload: m.Reload, SlowEvents: newest(m.SlowEvents),
		Address: address, Dashboard: locate(bounded(m.Dashboard), address),
	}
}

// bounded cuts a text that is longer than any which this release writes.
func bounded(text string) string { return strings.ToValidUTF8(text[:min(len(text), 2048)], "") }

// merged sorts findings in an order that does not depend on the asked member, and removes those that several members have reported.
func merged(all []survey.Finding) []survey.Finding {
	rank := map[bool]int{true: 0, false: 1}
	all = append([]survey.Finding{}, all...)
	slices.SortFunc(all, func(a, b survey.Finding) int {
		return cmp.Or(rank[a.Critical]-rank[b.Critical], cmp.Compare(a.Server, b.Server), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Title, b.Title), len(b.Affected)-len(a.Affected), cmp.Compare(a.Advice, b.Advice))
	})
	return slices.CompactFunc(all, func(a, b survey.Finding) bool { return a.Server == b.Server && a.Title == b.Title })
}
