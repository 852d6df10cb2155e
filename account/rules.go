package account

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/share"
	"peregrine/sublist"
)

// Rules are compiled permissions. They are immutable and safe for any goroutine. A nil
// *Rules allows everything.
type Rules struct {
	// ID is unique among all Rules of the process, so caches can use it as a key.
	ID uint64

	of                *Permissions
	pubAllow, pubDeny *subjects // nil: the list is absent
	subAllow, subDeny *subjects
	denied            sublist.Patterns // the subjects of subDeny
	complaints        []string
	answers           bool

	restrictsPublish, restrictsSubscribe bool // the lists close any subject
}

// subjects is a compiled list of permitted or denied subjects.
//
// The type of the list shows in no field and no method, or each importer of this package would compile the list's methods again.
type subjects struct{ list any }

func listOf(s *subjects) *sublist.List[choice] { return s.list.(*sublist.List[choice]) }

// choice is one entry of such a list.
type choice struct{ subject, queue string }

var ruleIDs atomic.Uint64

// compiled caches the Rules of Permissions.
type compiled struct {
	once  sync.Once
	rules *Rules
}

// Rules returns the compiled permissions. They are compiled once.
func (p *Permissions) Rules() *Rules {
	if p == nil {
		return nil
	}
	p.compiled.once.Do(func() { p.compiled.rules = compile(p) })
	return p.compiled.rules
}

func compile(p *Permissions) *Rules {
	r := &Rules{ID: ruleIDs.Add(1), of: p}
	if pub := p.Publish; pub != nil {
		if pub.Allow != nil {
			r.pubAllow, _ = r.list("publish", pub.Allow, false)
		}
		if len(pub.Deny) > 0 {
			r.pubDeny, _ = r.list("publish deny", pub.Deny, true)
		}
	}
	if sub := p.Subscribe; sub != nil {
		if sub.Allow != nil {
			r.subAllow, _ = r.list("subscribe allow", sub.Allow, true)
		}
		if len(sub.Deny) > 0 {
			var denied []choice
			r.subDeny, denied = r.list("subscribe deny", sub.Deny, true)
			for _, c := range denied {
				r.denied.Add(c.subject)
			}
		}
	}
	if p.Responses != nil && r.pubAllow == nil {
		// Only answers may be published.
		r.pubAllow, _ = r.list("publish", nil, false)
	}
	r.answers = p.Responses != nil
	r.restrictsPublish = r.pubDeny != nil || !allowsAll(r.pubAllow)
	r.restrictsSubscribe = r.subDeny != nil || !allowsAll(r.subAllow)
	return r
}

func allowsAll(allow *subjects) bool {
	if allow == nil {
		return true
	}
	all, _ := covering(allow, ">")
	return all
}

// list compiles a list. It leaves out invalid entries.
func (r *Rules) list(name string, entries []string, queues bool) (*subjects, []choice) {
	l := sublist.New[choice](sublist.Options{Shards: 1})
	var all []choice
	for _, text := range WithLongAcks(entries) {
		fields := strings.Fields(text)
		if len(fields) == 0 || len(fields) > 2 || len(fields) == 2 && !queues ||
			!sublist.IsValidSubject(fields[0]) || len(fields) == 2 && !sublist.IsValidSubject(fields[1]) {
			r.complaints = append(r.complaints, fmt.Sprintf("invalid %s subject %q", name, text))
			continue
		}
		c := &choice{subject: fields[0]}
		if len(fields) == 2 && name != "publish deny" {
			c.queue = fields[1]
		}
		if l.Insert(c.subject, c.queue, 0, 1, c) == nil {
			all = append(all, *c)
		}
	}
	return &subjects{l}, all
}

// Permissions returns the source of the rules; nil for nil rules.
func (r *Rules) Permissions() *Permissions {
	if r == nil {
		return nil
	}
	return r.of
}

// Complaints returns a text for each entry that was left out because it is no valid
// subject.
func (r *Rules) Complaints() []string { return r.complaints }

// LimitsPublish reports whether any subject is closed for publishing.
func (r *Rules) LimitsPublish() bool { return r.pubAllow != nil || r.pubDeny != nil }

// RestrictsSubscribe reports whether MayReceive is false for any subject.
func (r *Rules) RestrictsSubscribe() bool { return r.restrictsSubscribe }

// ListsAllowPublish is MayPublish without the rules for copies. It is for links to other servers.
func (r *Rules) ListsAllowPublish(subject []byte) bool {
	if r.pubAllow != nil {
		if n, _ := listOf(r.pubAllow).NumInterest(subject); n == 0 {
			return false
		}
	}
	return !r.DeniesPublish(subject)
}

// DeniesPublish reports whether the deny list contains subject. MayPublish is also false
// if the allow list lacks it.
func (r *Rules) DeniesPublish(subject []byte) bool {
	if r.pubDeny == nil {
		return false
	}
	n, _ := listOf(r.pubDeny).NumInterest(subject)
	return n > 0
}

// MaySubscribe reports whether a client may subscribe to subject, in queue if that is
// not empty. One allowed entry must cover all that subject matches, and no denied entry may.
// A subscription that is wider than a denied entry is allowed; see Filters.
func (r *Rules) MaySubscribe(subject, queue string) bool {
	if r.subAllow != nil {
		plain, queues := covering(r.subAllow, subject)
		allowed := plain
		if queue != "" && len(queues) > 0 {
			allowed = inQueues(queue, queues)
		}
		if !allowed {
			return false
		}
	}
	if r.subDeny == nil {
		return true
	}
	plain, queues := covering(r.subDeny, subject)
	return !plain && (queue == "" || !inQueues(queue, queues))
}

// covering finds the entries of l that match every subject that filter matches. plain is set
// if one of them has no queue group; queues are the groups of the others.
func covering(l *subjects, filter string) (plain bool, queues []string) {
	// Match takes the wildcards of filter for ordinary tokens, so it also finds "a.*" for "a.>".
	covers := func(c *choice) bool { return !endsInFullWildcard(filter) || endsInFullWildcard(c.subject) }
	var found sublist.Result[choice]
	listOf(l).Match([]byte(filter), &found)
	for _, g := range found.Groups {
		if slices.ContainsFunc(g.Members, covers) {
			queues = append(queues, g.Name)
		}
	}
	return slices.ContainsFunc(found.Plain, covers), queues
}

func endsInFullWildcard(subject string) bool {
	return subject == ">" || strings.HasSuffix(subject, ".>")
}

// DeniesSubscribe reports whether the deny list contains subject for that queue. Unlike MayReceive, it has no rules for copies.
func (r *Rules) DeniesSubscribe(subject []byte, queue string) bool {
	if r.subDeny == nil {
		return false
	}
	if queue == "" {
		n, _ := listOf(r.subDeny).NumInterest(subject)
		return n > 0
	}
	var found sublist.Result[choice]
	listOf(r.subDeny).Match(subject, &found)
	return len(found.Plain) > 0 || slices.ContainsFunc(found.Groups, func(g sublist.Group[choice]) bool { return isQueue(queue, g.Name) })
}

// inQueues reports whether queue matches one of the names of a list's entries.
func inQueues(queue string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return isQueue(queue, name) })
}

// isQueue reports whether queue matches the name in an entry, which may have wildcards. A shared subscription of MQTT counts by its share name.
func isQueue(queue, name string) bool {
	queue = share.Name(queue)
	return name == queue || sublist.HasWildcard(name) && sublist.SubsetMatch(queue, name)
}

// Filters reports whether each message for an allowed subscription has to be checked,
// because the subscription overlaps a denied subject.
func (r *Rules) Filters(subject, queue string) bool {
	if r.denied.Len() == 0 || queue == "" && !sublist.HasWildcard(subject) {
		return false
	}
	return r.denied.Collides(subject)
}

// Responses returns the permission to answer requests, or nil.
func (r *Rules) Responses() *ResponsePermission {
	if r == nil || !r.answers {
		return nil
	}
	return r.of.Responses
}

// Deny returns a copy of p that denies further subjects. p may be nil.
func (p *Permissions) Deny(publish, subscribe []string) *Permissions {
	more := new(Permissions)
	if p != nil {
		more.Publish, more.Subscribe, more.Responses = p.Publish, p.Subscribe, p.Responses
	}
	more.Publish, more.Subscribe = more.Publish.deny(publish), more.Subscribe.deny(subscribe)
	return more
}

func (s *SubjectPermission) deny(subjects []string) *SubjectPermission {
	if len(subjects) == 0 {
		return s
	}
	more := new(SubjectPermission)
	if s != nil {
		*more = *s
	}
	more.Deny = append(slices.Clip(more.Deny), subjects...)
	return more
}

// Equal reports whether p and o have the same entries in the same order.
func (p *Permissions) Equal(o *Permissions) bool {
	if p == nil || o == nil {
		return p == o
	}
	if (p.Responses == nil) != (o.Responses == nil) || p.Responses != nil && *p.Responses != *o.Responses {
		return false
	}
	return p == o || p.Publish.equal(o.Publish) && p.Subscribe.equal(o.Subscribe)
}

// Equivalent is Equal, but ignores the order of entries and their repetitions.
func (p *Permissions) Equivalent(o *Permissions) bool { return p.sorted().Equal(o.sorted()) }

func (p *Permissions) sorted() *Permissions {
	if p == nil {
		return nil
	}
	return &Permissions{Publish: p.Publish.sorted(), Subscribe: p.Subscribe.sorted(), Responses: p.Responses}
}

func (s *SubjectPermission) sorted() *SubjectPermission {
	if s == nil {
		return nil
	}
	out := &SubjectPermission{Allow: slices.Clone(s.Allow), Deny: slices.Clone(s.Deny)}
	slices.Sort(out.Allow)
	slices.Sort(out.Deny)
	out.Allow = slices.Compact(out.Allow)
	out.Deny = slices.Compact(out.Deny)
	return out
}

func (s *SubjectPermission) equal(o *SubjectPermission) bool {
	if s == nil || o == nil {
		return s == o
	}
	return slices.Equal(s.Allow, o.Allow) && (s.Allow == nil) == (o.Allow == nil) && slices.Equal(s.Deny, o.Deny)
}

// PublishesLike reports whether r and o have the same lists for publishing,
// ignoring the permission to answer requests.
func (r *Rules) PublishesLike(o *Rules) bool { return r.of.Publish.equal(o.of.Publish) }
