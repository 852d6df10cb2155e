package delivery

import (
	"bytes"
	"cmp"
	"hash/maphash"

	"peregrine/account"
)

// Permissions are compiled to rules once, and all clients with the same permissions
// share them. Each loop caches their verdicts by subject.
//
//	PUB ─▶ last allowed subject of the session ─▶ cache of the loop ─▶ rules ─▶ answers
//	deliver ─▶ guard of the subscription (most have none) ─▶ cache of the loop ─▶ rules

// guard decides whether a subscription may receive a message. A guard is immutable;
// a client whose permissions change gives its subscriptions new guards.
type guard struct {
	deny    *account.Rules // nil if every message is allowed
	scope   scope          // the messages that deny judges
	answers *answers       // nil: the client has no permission to answer requests
	initial *guard         // with which the subscription began; nil: this one
}

// scope selects the messages that a guard checks. Each scope includes the previous ones.
type scope uint8

const (
	// onlyCopies are the messages for which account.IsCopy is true.
	onlyCopies scope = iota
	// storedSubjects adds the deliveries of consumers. As in nats-server, it applies to all subscriptions of a connection as soon
	// as one of them needs allSubjects. Until then, the permissions for the JetStream API alone decide what the client consumes.
	storedSubjects
	// allSubjects is for a subscription that overlaps a denied subject.
	allSubjects
)

// replacing returns g as the successor of a subscription's guard. Both may be nil.
func (g *guard) replacing(old *guard) *guard {
	if g == nil || g.deny == nil || g == old {
		return g
	}
	next := *g
	next.initial = &guard{}
	if old != nil {
		next.initial = cmp.Or(old.initial, old)
	}
	return &next
}

// permissions are the rights of a client. The loop owns them, except for the
// guards: all loops read them through the client's subscriptions.
type permissions struct {
	rules     *account.Rules // nil: no restrictions
	allowed   []byte         // the last subject that the rules allowed for publishing
	answering bool           // only the permission to answer requests allows the current message
	least     scope          // of the subscriptions that no denied subject overlaps

	guards [allSubjects + 1]*guard // by scope; nil if there is nothing to check or to note
}

// SetPermissions replaces the client's permissions. Subscriptions keep their guards
// until ReviewSubs. nil removes all restrictions, and forgets the requests that the
// client may answer.
func (c *Client) SetPermissions(p *account.Permissions) {
	rules := p.Rules()
	if rules == c.perms.rules {
		return
	}
	old := c.perms
	c.perms = permissions{rules: rules}
	if rules == nil {
		return
	}
	for _, text := range rules.Complaints() {
		c.Errorf("%s", text)
	}
	var a *answers
	if rules.Responses() != nil {
		a = newAnswers(rules, old.answers())
	}
	for s := range c.perms.guards {
		switch {
		case rules.RestrictsSubscribe():
			c.perms.guards[s] = &guard{deny: rules, scope: scope(s), answers: a}
		case a != nil:
			c.perms.guards[s] = &guard{answers: a}
		}
	}
}

// Rules returns the client's compiled permissions; nil means no restrictions.
func (c *Client) Rules() *account.Rules { return c.perms.rules }

func (p *permissions) answers() *answers {
	if p.guards[onlyCopies] == nil {
		return nil
	}
	return p.guards[onlyCopies].answers
}

// guardOf returns the guard for a subscription that the rules allow.
func (p *permissions) guardOf(subject, queue string) *guard {
	if p.rules.Filters(subject, queue) {
		return p.guards[allSubjects]
	}
	return p.guards[p.least]
}

// protect gives a new subscription its guard, before it joins c.Subs.
func (c *Client) protect(sub *Subscription) {
	p := &c.perms
	g := p.guardOf(sub.Subject, sub.Queue)
	sub.guard.Store(g)
	if g == nil || g.scope != allSubjects || p.least == storedSubjects {
		return
	}
	p.least = storedSubjects
	for _, earlier := range c.Subs {
		earlier.guard.Store(p.guardOf(earlier.Subject, earlier.Queue))
	}
}

// MayPublish reports whether the client may publish to subject. If the subject is
// allowed only as the answer to a request, this call uses up one answer.
func (c *Client) MayPublish(subject []byte) bool {
	// No reserved subject begins with a lower-case letter; the short test is inlined.
	return c.perms.rules == nil && len(subject) > 0 && subject[0] > '_' || c.mayPublish(subject)
}

func (c *Client) mayPublish(subject []byte) bool {
	return c.mayReach(subject) && (c.perms.rules == nil || c.rulesAllow(subject))
}

// rulesAllow is MayPublish for the client's own permissions, without reserved subjects.
func (c *Client) rulesAllow(subject []byte) bool {
	p := &c.perms
	p.answering = false
	if bytes.Equal(subject, p.allowed) {
		return true
	}
	if !p.rules.LimitsPublish() {
		return true
	}
	if !c.Dispatcher.verdicts.mayPublish(p.rules, subject) {
		a := p.answers()
		p.answering = a != nil && a.take(subject, c.Dispatcher.Loop.Now())
		return p.answering
	}
	if len(subject) <= verdictSubjectMax {
		p.allowed = append(p.allowed[:0], subject...)
	}
	return true
}

// passes reports whether a message may go to a subscription with guard g.
func (d *Dispatcher) passes(g *guard, m *Message, sub *Subscription) bool {
	return g.deny == nil || d.judge(g, m.Subject, m.as, sub.Queue)
}

// judge is passes for a guard with rules. stored is the subject that a consumer's delivery shows, and is otherwise empty.
func (d *Dispatcher) judge(g *guard, subject, stored []byte, queue string) bool {
	if (g.scope == allSubjects || account.IsCopy(subject)) && !d.verdicts.mayReceive(g.deny, subject, queue) {
		return false
	}
	return len(stored) == 0 || (g.scope == onlyCopies && !account.IsCopy(stored)) || d.verdicts.mayReceive(g.deny, stored, queue)
}

// noteReply allows to, the receiver of the request m, to answer it. Users who ask
// themselves could name any subject, so a subject that is denied to them stays denied.
// No answer may pass for a copy of another message.
func (d *Dispatcher) noteReply(g *guard, m *Message, to *Client) {
	rules := g.answers.rules
	if _, api := jetStreamSubject(m.Reply); api || d.verdicts.mayPublish(rules, m.Reply) ||
		(m.Reply[0] == '$' && account.IsCopy(m.Reply)) ||
		m.From != nil && m.From.sameUser(&to.Origin) && rules.DeniesPublish(m.Reply) {
		return
	}
	g.answers.note(m.Reply, d.Loop.Now())
}

// sameUser reports whether two connections belong to one user. Any goroutine.
func (o *Origin) sameUser(p *Origin) bool {
	if o == p {
		return true
	}
	a, b := o.Ident.Load(), p.Ident.Load()
	return a != nil && b != nil && a.User != "" && a.User == b.User
}

// Sizes of a loop's cache of verdicts.
const (
	verdictLines      = 4096
	verdictSubjectMax = 256 // longer subjects, in bytes, are not cached
)

// verdicts caches the answers of rules by subject. It is direct-mapped and allocated at
// first use. Owned by the loop.
type verdicts struct {
	lines []verdict
	seed  maphash.Seed
}

// verdict is one cached answer. The memory of subject is reused.
type verdict struct {
	rules   uint64 // the ID of the rules; 0: unused
	kind    verdictKind
	yes     bool
	subject []byte
	queue   string
}

type verdictKind uint8

const (
	publishing verdictKind = iota
	receiving
)

// line returns the place for the verdict on subject.
func (v *verdicts) line(rules uint64, kind verdictKind, subject []byte) *verdict {
	if v.lines == nil {
		v.lines, v.seed = make([]verdict, verdictLines), maphash.MakeSeed()
	}
	h := maphash.Bytes(v.seed, subject) + rules*0x9e3779b97f4a7c15 + uint64(kind)
	return &v.lines[(h^h>>32)%verdictLines]
}

// holds reports whether e is the verdict for these arguments.
func (e *verdict) holds(rules uint64, kind verdictKind, subject []byte, queue string) bool {
	return e.rules == rules && e.kind == kind && e.queue == queue && bytes.Equal(e.subject, subject)
}

func (e *verdict) set(rules uint64, kind verdictKind, subject []byte, queue string, yes bool) {
	e.rules, e.kind, e.queue, e.yes = rules, kind, queue, yes
	e.subject = append(e.subject[:0], subject...)
}

func (v *verdicts) mayPublish(r *account.Rules, subject []byte) bool {
	if len(subject) > verdictSubjectMax {
		return r.MayPublish(subject)
	}
	e := v.line(r.ID, publishing, subject)
	if !e.holds(r.ID, publishing, subject, "") {
		e.set(r.ID, publishing, subject, "", r.MayPublish(subject))
	}
	return e.yes
}

func (v *verdicts) mayReceive(r *account.Rules, subject []byte, queue string) bool {
	if len(subject) > verdictSubjectMax {
		return r.MayReceive(subject, queue)
	}
	e := v.line(r.ID, receiving, subject)
	if !e.holds(r.ID, receiving, subject, queue) {
		e.set(r.ID, receiving, subject, queue, r.MayReceive(subject, queue))
	}
	return e.yes
}

// MaySubscribe reports whether the client may subscribe to subject in that queue group.
func (c *Client) MaySubscribe(subject, queue []byte) bool {
	return c.perms.rules == nil || c.perms.rules.MaySubscribe(string(subject), string(queue))
}

// ReviewSubs checks every subscription again after the permissions changed. It returns
// the subscriptions that are not allowed any more; the caller ends them.
func (c *Client) ReviewSubs() (lost []*Subscription) {
	if rules := c.perms.rules; rules != nil {
		for _, sub := range c.Subs {
			if rules.Filters(sub.Subject, sub.Queue) && rules.MaySubscribe(sub.Subject, sub.Queue) {
				c.perms.least = storedSubjects
				break
			}
		}
	}
	for _, sub := range c.Subs {
		if c.perms.rules == nil {
			sub.guard.Store(nil)
		} else if c.perms.rules.MaySubscribe(sub.Subject, sub.Queue) {
			sub.guard.Store(c.perms.guardOf(sub.Subject, sub.Queue).replacing(sub.guard.Load()))
		} else {
			lost = append(lost, sub)
		}
	}
	return lost
}
