package contract

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// A rule is a part of the contract.
type rule string

const (
	connected    rule = "clients stay connected, and get only valid frames"
	matching     rule = "a subscription gets only published messages that match it"
	once         rule = "a subscription gets a message at most once"
	oncePerGroup rule = "a queue group gets a message at most once"
	inOrder      rule = "a subscription gets each publisher's messages in order"
	beforePong   rule = "no message follows the PONG of a drain"
	withinLimit  rule = "a subscription gets no more than its limit"
	// Messages that are still on their way violate only the following rules.
	reachesLimit rule = "a subscription gets as many messages as its limit"
	complete     rule = "a message reaches every confirmed subscription"
	groupServed  rule = "a queue group loses no message when a member drains"
)

type violation struct {
	rule   rule
	detail string
}

func (v violation) String() string { return fmt.Sprintf("VIOLATED: %s: %s", v.rule, v.detail) }

func (v violation) final() bool {
	return v.rule != reachesLimit && v.rule != complete && v.rule != groupServed
}

// summary has the first violation of each rule. After a final one, the round has not waited for the messages on their way.
func summary(violations []violation) string {
	if slices.ContainsFunc(violations, violation.final) {
		violations = slices.DeleteFunc(violations, func(v violation) bool { return !v.final() })
	}
	byRule := map[rule][]violation{}
	for _, v := range violations {
		byRule[v.rule] = append(byRule[v.rule], v)
	}
	var b strings.Builder
	for _, rule := range slices.Sorted(maps.Keys(byRule)) {
		fmt.Fprintf(&b, "%v (%d in all)\n", byRule[rule][0], len(byRule[rule]))
	}
	return b.String()
}

// A judgement compares the histories of a round with what its publishers have sent.
type judgement struct {
	*round
	known      deviations
	sent       map[topics][][]int32 // the numbers of the messages, by publisher
	byGroup    map[*group][][]int32 // the numbers that the members have received, by publisher
	violations []violation
}

// judge needs publishers that have ended.
func (r *round) judge() []violation {
	if err := context.Cause(r.ctx); err != nil {
		return []violation{{connected, err.Error()}}
	}
	j := &judgement{round: r, known: r.deviations(), sent: map[topics][][]int32{}, byGroup: map[*group][][]int32{}}
	for _, g := range r.groups {
		j.byGroup[g] = make([][]int32, len(r.sources))
	}
	for _, c := range r.allClients() {
		c.mu.Lock()
		for _, s := range c.subs {
			j.judgeSubscription(s)
		}
		c.mu.Unlock()
	}
	for _, g := range r.groups {
		j.judgeGroup(g)
	}
	return j.violations
}

func (j *judgement) report(rule rule, format string, args ...any) {
	j.violations = append(j.violations, violation{rule, fmt.Sprintf(format, args...)})
}

// sentOn returns the numbers of the messages on some topics, by publisher.
func (j *judgement) sentOn(set topics) [][]int32 {
	if j.sent[set] == nil {
		for _, p := range j.sources {
			var seqs []int32
			for seq, t := range p.topics {
				if set.has(t) {
					seqs = append(seqs, int32(seq))
				}
			}
			j.sent[set] = append(j.sent[set], seqs)
		}
	}
	return j.sent[set]
}

// receivedOn returns the numbers of the messages that s has received on some topics, by publisher and in the order of their arrival.
func (j *judgement) receivedOn(s *subscription, set topics) [][]int32 {
	seqs := make([][]int32, len(j.sources))
	for _, m := range s.got {
		if set.has(m.topic) {
			seqs[m.publisher] = append(seqs[m.publisher], m.seq)
		}
	}
	return seqs
}

func (j *judgement) published(m message) bool {
	return int(m.publisher) < len(j.sources) && int(m.seq) < len(j.sources[m.publisher].topics) &&
		j.sources[m.publisher].topics[m.seq] == m.topic
}

func (j *judgement) judgeSubscription(s *subscription) {
	for _, m := range s.got {
		if !j.published(m) || !s.filter.topics.has(m.topic) {
			j.report(matching, "%v got %+v", s, m)
			return
		}
	}
	excused := j.known.looseImports && s.client.account == importer
	if s.late > 0 && !excused {
		j.report(beforePong, "%v got %d", s, s.late)
	}
	if s.limit > 0 && s.count > s.allowed && !excused {
		j.report(withinLimit, "%v got %d, with a limit of %d", s, s.count, s.limit)
	}
	if s.limit > 0 && s.steady && s.count < min(s.limit, len(slices.Concat(j.sentOn(s.filter.topics)...))) {
		j.report(reachesLimit, "%v got %d of %d", s, s.count, s.limit)
	}
	if s.group != nil {
		for i, seqs := range j.receivedOn(s, s.filter.topics) {
			j.byGroup[s.group][i] = append(j.byGroup[s.group][i], seqs...)
			if s.group.ordered {
				j.judgeOrder(s, j.sources[i], seqs)
			}
		}
		return
	}
	strict := s.filter.topics
	if j.known.strayCopies && strict.has(sharedTopic) {
		// Only this topic has the copies. A copy can arrive long after its original, and so before a new subscription's first message.
		strict &^= 1 << sharedTopic
		if s.steady && s.limit == 0 {
			j.judgePlain(s, 1<<sharedTopic, false)
		}
	}
	j.judgePlain(s, strict, true)
}

// judgePlain checks the messages of a plain subscription on some topics.
func (j *judgement) judgePlain(s *subscription, set topics, ordered bool) {
	for i, seqs := range j.receivedOn(s, set) {
		p := j.sources[i]
		if ordered {
			j.judgeOrder(s, p, seqs)
		}
		// Another server learns of a new subscription at some time, and may still forward messages for an earlier one.
		if !s.steady && (p.server != s.client.server || s.from == nil) {
			continue
		}
		slices.Sort(seqs)
		from, to := s.from[i], int32(0)
		switch {
		case s.limit > 0 && s.count >= s.limit:
		case s.steady:
			to = math.MaxInt32
		case s.drained:
			to = s.to[i]
		}
		if len(seqs) > 0 { // there is no gap between the first and the last message
			from = min(from, seqs[0])
			to = max(to, seqs[len(seqs)-1]+1)
		}
		if lost := missing(j.sentOn(set)[i], seqs, from, to); len(lost) > 0 {
			j.report(complete, "%v lacks %d messages of %v, first number %d", s, len(lost), p.client, lost[0])
		}
	}
}

func (j *judgement) judgeOrder(s *subscription, p *publisher, seqs []int32) {
	if twice := repeated(seqs); len(twice) > 0 {
		j.report(once, "%v got %d messages of %v again, first number %d", s, len(twice), p.client, twice[0])
	} else if !slices.IsSorted(seqs) {
		j.report(inOrder, "%v got those of %v out of order", s, p.client)
	}
}

func (j *judgement) judgeGroup(g *group) {
	for i, seqs := range j.byGroup[g] {
		p := j.sources[i]
		slices.Sort(seqs)
		if twice := repeated(seqs); len(twice) > 0 {
			j.report(oncePerGroup, "group %s got %d messages of %v again, first number %d", g.name, len(twice), p.client, twice[0])
		}
		if lost := missing(j.sentOn(1 << g.topic)[i], seqs, 0, math.MaxInt32); g.lossless && len(lost) > 0 {
			j.report(groupServed, "group %s lacks %d messages of %v, first number %d", g.name, len(lost), p.client, lost[0])
		}
	}
}

// repeated returns each further occurrence of a number.
func repeated(seqs []int32) (twice []int32) {
	if !slices.IsSorted(seqs) {
		seqs = slices.Sorted(slices.Values(seqs))
	}
	for i := 1; i < len(seqs); i++ {
		if seqs[i] == seqs[i-1] {
			twice = append(twice, seqs[i])
		}
	}
	return twice
}

// missing returns the numbers in sent, at least from and below to, that got lacks. Both lists are sorted.
func missing(sent, got []int32, from, to int32) (lost []int32) {
	first, _ := slices.BinarySearch(sent, from)
	for _, seq := range sent[first:] {
		if seq >= to {
			break
		}
		if _, found := slices.BinarySearch(got, seq); !found {
			lost = append(lost, seq)
		}
	}
	return lost
}
