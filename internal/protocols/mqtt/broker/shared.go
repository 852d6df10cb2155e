package broker

import (
	"slices"
	"strings"

	"peregrine/account"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/sublist"
)

// A shared subscription is a queue group, so the messaging core chooses a member. If it chose one on another server, the
// publisher's PUBACK would not cover the entry. So each subscription that stands for stored sessions has a marker: a
// subscription with a prefix, in a group of its own. The publisher's server keeps as many members from the core as it
// counts markers, and its broker chooses among their sessions (I1).

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// AppendMarker appends the subject of the markers for subject. mark is the result of Broker.KeptMark.
func AppendMarker(dst []byte, mark string, subject []byte) []byte {
	return append(append(append(append(dst, "$MQTT."...), mark...), ".kept."...), subject...)
}

// MarkerSuffix follows the name of a group in the name of its markers' group. No shared subscription has such a name.
const MarkerSuffix = "/kept"

func (fs *filterIndex) addMarker(p Pick) (stop func()) {
	return fs.host.Mark(string(AppendMarker(nil, fs.streams.messages.id, []byte(p.Subject))), p.Group+MarkerSuffix)
}

// watch gives the broker the messages for a target.
func (fs *filterIndex) watch(t *target) (stop func()) {
	if t.Group == "" || !fs.settings.Linked {
		return fs.host.Watch(t.Subject, t.Group)
	}
	unmark := fs.addMarker(t.Pick)
	unwatch := fs.host.Watch(t.Subject, t.Group)
	return func() {
		unwatch()
		unmark()
	}
}

// mark adds or removes the markers for the subscriptions that the connection has for f.
func (fs *filterIndex) mark(f *filter) {
	s := f.session
	t := f.memberships[0].target
	stops, marked := fs.markers[f]
	switch wanted := t != nil && t.Group != "" && fs.settings.Linked && s.online() && s.kept(); {
	case wanted && !marked:
		for _, p := range f.memberships {
			if p.target != nil {
				fs.markers[f] = append(fs.markers[f], fs.addMarker(p.target.Pick))
			}
		}
	case marked && !wanted:
		delete(fs.markers, f)
		for _, stop := range stops {
			stop()
		}
	}
}

// markAll follows the start or the end of a connection.
func (fs *filterIndex) markAll(s *session) {
	if fs.settings.Linked || len(fs.markers) > 0 {
		for _, f := range s.filters {
			fs.mark(f)
		}
	}
}

// addUnrouted chooses a member of each matching group that the messaging core has not served.
func (fan *fanOut) addUnrouted(j *Job) {
	for i := range fan.matched.Groups {
		if g := &fan.matched.Groups[i]; !slices.Contains(j.Routed, g.Name) {
			fan.addOneMember(g.Members, j)
		}
	}
	for _, group := range j.Reserved {
		if membersOf(&fan.matched, group) == nil { // the last one has left since
			fan.transfers.passJob(j, group, j.QoS)
		}
	}
}

// membersOf returns the matching targets of a group.
func membersOf(matched *sublist.Result[target], group string) []*target {
	for i := range matched.Groups {
		if g := &matched.Groups[i]; g.Name == group {
			return g.Members
		}
	}
	return nil
}

// How much a member of a group is preferred.
const (
	preferenceNone = iota
	preferenceAbsent
	preferenceServed // connected, but the publisher's server gives it its turns
	preferenceBusy
	preferenceReady
)

func (fan *fanOut) addOneMember(targets []*target, j *Job) {
	hadTurns := !fan.broker.Restricted() && fan.keptElsewhere(j)
	if f, _ := fan.choose(targets, j, hadTurns, nil); f != nil {
		fan.chosen = append(fan.chosen, f)
	}
}

// choose chooses among the sessions of a group in turn, and leaves out except. It prefers a session that can take the message now, and
// then one with a connection. The targets have the same group. With hadTurns, the publisher's server has served the kept sessions.
func (fan *fanOut) choose(targets []*target, j *Job, hadTurns bool, except *session) (f *filter, preference int) {
	var chosen *target
	best := 0
	bestPreference := preferenceNone
	first := 0
	if len(targets) > 1 {
		first = int(fan.host.Random() % uint64(len(targets)))
	}
	for k := range targets {
		t := targets[(first+k)%len(targets)]
		if topic.Hides(t.Subject, j.Message.Subject) {
			continue
		}
		for n := 0; n < len(t.members) && bestPreference < preferenceReady; n++ {
			i := (t.turn + n) % len(t.members)
			preference := fan.preference(t.members[i].session, t.Group, j)
			if hadTurns && t.members[i].session.kept() && preference > preferenceAbsent {
				preference = preferenceServed
			}
			if preference > bestPreference && t.members[i].session != except {
				chosen = t
				best = i
				bestPreference = preference
			}
		}
	}
	if chosen == nil {
		return nil, preferenceNone
	}
	chosen.turn = best + 1
	return chosen.members[best], bestPreference
}

func (fan *fanOut) preference(s *session, group string, j *Job) int {
	rules := s.denied
	if s.conn != nil {
		rules = s.conn.Rules
	}
	switch {
	case s.foreign && s.clean, rules != nil && !rules.MayReceive(j.Message.Subject, group):
		return preferenceNone
	case s.foreign && s.left == 0, s.online() && s.inflight.open+len(s.inflight.memory) < fan.sender.windowOf(s.conn):
		return preferenceReady
	case s.online():
		return preferenceBusy
	}
	return preferenceAbsent
}

// deniedMax bounds the denied subjects in a record, in bytes. With more, a session takes no part in its groups while it is absent.
const deniedMax = 4 << 10

// deniedFor returns the entries of a deny list that overlap one of the shared filters.
func deniedFor(rules *account.Rules, filters map[string]*filter) (denied []string) {
	if rules == nil || rules.Permissions().Subscribe == nil {
		return nil
	}
	size := 0
	for _, entry := range rules.Permissions().Subscribe.Deny {
		subject, _, _ := strings.Cut(strings.Join(strings.Fields(entry), " "), " ")
		if sublist.IsValidSubject(subject) && overlapsGroup(subject, filters) {
			denied = append(denied, entry)
			size = size + len(entry) + len(`"",`)
		}
	}
	if size > deniedMax {
		return []string{">"}
	}
	return denied
}

func overlapsGroup(subject string, filters map[string]*filter) bool {
	for _, f := range filters {
		for _, p := range f.memberships {
			if p.target != nil && p.target.Group != "" && sublist.SubjectsCollide(subject, p.target.Subject) {
				return true
			}
		}
	}
	return false
}

// noteDenied remembers what the user of a connected session may not get, for the time of its absence and for other servers.
func (b *Broker) noteDenied(s *session) {
	if b.setDenied(s, deniedFor(s.conn.Rules, s.filters)) && s.stored {
		s.saving.dirty = true
	}
}

// setDenied sets the subjects that a session must not get from its groups. It reports whether they have changed.
func (b *Broker) setDenied(s *session, denied []string) bool {
	if slices.Equal(denied, s.deniedSubjects()) {
		return false
	}
	if s.denied != nil {
		b.restricted--
	}
	s.denied = nil
	if len(denied) > 0 {
		b.restricted++
		s.denied = (*account.Permissions)(nil).Deny(nil, denied).Rules()
	}
	return true
}

// Restricted reports whether a session may get only a part of the messages of its shared subscriptions.
func (b *Broker) Restricted() bool { return b.restricted > 0 }

func (s *session) deniedSubjects() []string {
	if s.denied == nil {
		return nil
	}
	return s.denied.Permissions().Subscribe.Deny
}
