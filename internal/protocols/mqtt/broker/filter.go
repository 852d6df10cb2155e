package broker

import (
	"cmp"
	"errors"
	"slices"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/sublist"
)

// Subscription is a topic filter with its options. It is part of the stored records.
type Subscription struct {
	Filter            string `json:"filter"`
	ID                uint32 `json:"id,omitempty"` // the subscription identifier
	QoS               uint8  `json:"qos"`
	NoLocal           bool   `json:"no_local,omitempty"`
	RetainAsPublished bool   `json:"retain_as_published,omitempty"`
	State             uint8  `json:"off,omitempty"`  // see suspend.go; only the broker sets it
	Scan              uint64 `json:"scan,omitempty"` // the sequence from which retained messages are still due, see scan.go; likewise
}

// Limits of one session. They keep its record below the default of max_payload.
const (
	FiltersMax     = 10_000
	FilterBytesMax = 900 << 10
)

// Cost returns the bytes that a subscription counts towards FilterBytesMax: an upper bound of its size in a record,
// without a state and a scan.
func (s *Subscription) Cost() int {
	n := len(`{"filter":"","qos":0},`) + len(s.Filter)
	if s.ID != 0 || s.NoLocal || s.RetainAsPublished {
		n += len(`,"id":268435455,"no_local":true,"retain_as_published":true`)
	}
	for _, r := range s.Filter {
		if r < ' ' || r == '"' || r == '\\' || r == '\u2028' || r == '\u2029' {
			n += len(`u0000`)
		}
	}
	return n
}

// filter is a subscription of a session.
type filter struct {
	Subscription
	session     *session      // nil after the filter was dropped
	mark        uint64        // see Peer.WatchRetained; 0: the present connection has not waited for its retained messages
	scans       int32         // that have not ended
	overtaken   bool          // a stored value may follow a newer one, so the scan position stays
	memberships [2]membership // in the targets of its subjects; none for QoS 0, and while suspended
}

// filterIndex finds the filters that match a subject. It owns session.filters.
type filterIndex struct {
	*env
	flushes *flushes
	streams *streams

	targets map[Pick]*target
	index   *sublist.List[target] // the targets with a wildcard or a group
	markers map[*filter][]func()  // end the markers of a shared filter
}

// membership is the position of a filter among the members of a target.
type membership struct {
	target *target
	index  int
}

// Pick names a target.
type Pick struct{ Subject, Group string }

// indexed reports whether the target is in filterIndex.index. Any other is found in filterIndex.targets.
func (p Pick) indexed() bool { return p.Group != "" || sublist.HasWildcard(p.Subject) }

// target has the filters of QoS 1 and 2 with one subject and group.
type target struct {
	Pick
	members []*filter
	owned   int // members whose sessions this server owns
	turn    int // of a group: the member that is tried first
	stop    func()
}

var errGone = errors.New("the session has ended or has moved to another server")

// Change is a subscription that a client has been granted.
type Change struct {
	Subscription
	SendRetained bool
}

// Subscribe adds or replaces filters. The SUBACK of j leaves when the record is on disk and the other servers know the
// subscriptions. Retained messages follow it.
func (b *Broker) Subscribe(j *Job, changes []Change) {
	b.begin(j)
	s := j.Conn.session
	if s == nil {
		b.finish(j, nil)
		return
	}
	var changed []string
	var wanted []*filter
	for _, c := range changes {
		old := s.filters[c.Filter]
		if old == nil && s.users != nil {
			s.users = append(s.users[:0], j.Conn.keys()) // the earlier users have no claim to this filter
		}
		if old != nil {
			c.Scan = old.Scan
			if old.State != active {
				c.State = b.revive(s, c.Filter)
			}
		}
		if old == nil || old.Subscription != c.Subscription {
			b.filters.set(s, c.Subscription)
			changed = append(changed, c.Filter)
		}
		if f := s.filters[c.Filter]; f != nil && c.SendRetained {
			wanted = append(wanted, f)
			s.topics().follow(c.Filter, b.streams.messages.durable)
		}
	}
	if slices.ContainsFunc(changed, isShared) {
		b.noteDenied(s)
	}
	r := &s.saving
	if s.stored && len(changed) > 0 { // another record may be written before that of grant
		r.changed = append(r.changed, changed...)
		r.edits++
	}
	live := s.topics()
	live.subscribing++
	b.scanner.probe(s, wanted, func(wanted []*filter) {
		b.grant(s, j, wanted)
		live.subscribing--
		b.scanner.releaseTopics(s)
	})
}

// grant stores the filters of a SUBSCRIBE, lets its answer leave, and sends the retained messages for those in wanted.
func (b *Broker) grant(s *session, j *Job, wanted []*filter) {
	if j.Conn.session != s {
		b.finish(j, errGone)
		return
	}
	bar := b.scanner.add(s, wanted, j)
	changed := []string(nil)
	for _, f := range wanted {
		if f.QoS > 0 && f.Scan != 1 && f.scans > 0 {
			f.Scan, changed = 1, append(changed, f.Filter)
		}
	}
	b.saveFilters(s, changed, func(err error) {
		if refused(err) && !b.settings.Linked && s.saving.stored == s.saving.edits { // see attach; many clients subscribe again
			err = nil
		}
		b.flushes.whenKnown(func() {
			b.scanner.confirm(s, bar)
			b.finish(j, err)
		})
	})
}

// Unsubscribe drops filters. The UNSUBACK of j leaves when the record is on disk.
func (b *Broker) Unsubscribe(j *Job, filters []string) {
	b.begin(j)
	s := j.Conn.session
	if s == nil {
		b.finish(j, nil)
		return
	}
	for _, text := range filters {
		b.dropAside(s, s.filters[text])
		b.filters.drop(s, text)
	}
	if s.stored && len(filters) > 0 {
		s.saving.edits++
	}
	shared := slices.ContainsFunc(filters, isShared)
	b.saveFilters(s, filters, func(err error) {
		if shared { // a broker that does not know the record yet would give the entries back to s
			b.flushes.whenKnown(func() { b.sender.leave(s) })
		}
		b.finish(j, err)
	})
}

// saveFilters writes changed filters. done may be nil.
func (b *Broker) saveFilters(s *session, changed []string, done func(error)) {
	if s.stored && (len(changed) > 0 || s.saving.dirty || (done != nil && s.saving.stored != s.saving.edits)) {
		s.saving.changed = append(s.saving.changed, changed...)
		b.save(s, done)
	} else if done != nil {
		done(nil)
	}
}

func (fs *filterIndex) set(s *session, sub Subscription) {
	parsed, ok := topic.ParseFilter(sub.Filter)
	if !ok || sub.QoS > 2 || sub.State > returning || sub.ID >= 1<<28 || !mqtt.ValidText([]byte(sub.Filter)) {
		return // only a damaged record has such a filter
	}
	f := s.filters[sub.Filter]
	if f == nil {
		f = (&filter{session: s})
		if s.filters == nil {
			s.filters = make(map[string]*filter)
		}
		s.filters[sub.Filter] = f
		fs.countSession(s, filterBytes(sub.Filter))
	}
	f.Subscription = sub
	s.shared = s.shared || parsed.Group != ""
	if sub.QoS == 0 || sub.State == suspended {
		fs.leaveTargets(f)
	} else if f.memberships[0].target == nil {
		for i, subject := range parsed.Subjects() {
			fs.join(f, i, Pick{subject, parsed.Group})
		}
		fs.mark(f)
	}
}

func (fs *filterIndex) drop(s *session, text string) {
	if f := s.filters[text]; f != nil {
		fs.leaveTargets(f)
		f.session = nil
		delete(s.filters, text)
		fs.countSession(s, -filterBytes(text))
	}
	if s.live != nil {
		s.live.Forget(text)
	}
}

func (fs *filterIndex) dropAll(s *session) {
	for _, sub := range s.subscriptions() {
		fs.drop(s, sub.Filter)
	}
	s.filters = nil
}

// keepOnly drops all filters but some. Those stay the same values, because a message on its way to the sessions refers to them.
func (fs *filterIndex) keepOnly(s *session, kept []Subscription) {
	if len(s.filters) == 0 {
		return
	}
	texts := make(map[string]bool, len(kept))
	for _, sub := range kept {
		texts[sub.Filter] = true
	}
	for _, sub := range s.subscriptions() {
		if !texts[sub.Filter] {
			fs.drop(s, sub.Filter)
		}
	}
}

// subscriptions returns the filters in the order of their texts.
func (s *session) subscriptions() []Subscription {
	all := make([]Subscription, 0, len(s.filters))
	for _, f := range s.filters {
		all = append(all, f.Subscription)
	}
	slices.SortFunc(all, func(a, b Subscription) int { return cmp.Compare(a.Filter, b.Filter) })
	return all
}

// join adds f to the target of its subject number i.
func (fs *filterIndex) join(f *filter, i int, pick Pick) {
	t := fs.targets[pick]
	if t == nil {
		t = &target{Pick: pick}
		fs.targets[pick] = t
		if pick.indexed() {
			_ = fs.index.Insert(pick.Subject, pick.Group, 0, 1, t) // ParseFilter returns only valid subjects
		}
	}
	f.memberships[i] = membership{t, len(t.members)}
	t.members = append(t.members, f)
	fs.count(t, f.session.foreign, 1)
}

func (fs *filterIndex) leaveTargets(f *filter) {
	for _, p := range f.memberships {
		t := p.target
		if t == nil {
			continue
		}
		end := len(t.members) - 1
		moved := t.members[end]
		t.members[p.index] = moved
		t.members[end] = nil
		t.members = t.members[:end]
		for i := range moved.memberships {
			if moved.memberships[i].target == t {
				moved.memberships[i].index = p.index
			}
		}
		fs.count(t, f.session.foreign, -1)
		if end > 0 {
			continue
		}
		delete(fs.targets, t.Pick)
		if t.indexed() {
			fs.index.Remove(t.Subject, t.Group, t)
		}
	}
	f.memberships = [2]membership{}
	fs.mark(f)
}

// count notes that a target has gained or lost a member. Only the owner of a session has interest in its subjects, so
// a message of a NATS client or of another broker is stored once.
func (fs *filterIndex) count(t *target, foreign bool, n int) {
	if foreign {
		return
	}
	switch t.owned += n; {
	case t.owned == 0 && t.Group != "" && fs.settings.Linked: // messages may be on their way to the last member, see transfers
		fs.flushes.await(t.stop)
		t.stop = nil
	case t.owned == 0:
		t.stop()
		t.stop = nil
	case t.stop == nil:
		t.stop = fs.watch(t)
	}
}
