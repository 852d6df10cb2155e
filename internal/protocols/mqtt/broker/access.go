package broker

import (
	"slices"

	"peregrine/account"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/topic"
)

// A CONNECT can end or empty the session of its client id. So its user must be allowed to read all filters of the session, or must
// have had the session since its last new filter. The second rule admits a device whose permissions have been narrowed.
//
// Releases up to 0.4.0 store no users. Nobody can tell the device of such a session from a stranger, so only the worst case is
// refused: a CONNECT that would delete the session, from a user who may read none of its filters.

// access decides who may have a client id (I15).
type access struct {
	*env
	broker *Broker
	calls  *calls
	leases *leases
}

// userKeys stands for a user of a session. It is part of the stored records. Both fields are results of keyOf.
type userKeys struct {
	User        string `json:"user"`
	Permissions string `json:"permissions,omitempty"` // to subscribe; empty: they close no subject
}

// usersMax bounds the users of a session. The first one, and the latest ones, are kept.
const usersMax = 4

// accessQuery asks another broker whether a user may have the client id of its connection.
type accessQuery struct {
	ID        string                     `json:"id"`
	User      string                     `json:"user"`
	Subscribe *account.SubjectPermission `json:"subscribe"`
}

const foreignSession = "the client id belongs to a session whose topics the user may not read"

// qosPermission is a subject that nats-server needs for subscriptions of QoS 1 and 2. Operators deny it to allow only QoS 0.
var qosPermission = []byte("$MQTT.sub.x")

// DeniesQoS reports whether rules allow only subscriptions of QoS 0.
func DeniesQoS(rules *account.Rules) bool { return rules.DeniesSubscribe(qosPermission, "") }

func restricts(rules *account.Rules) bool { return rules != nil && rules.RestrictsSubscribe() }

func permissionsKey(rules *account.Rules) string {
	if !restricts(rules) {
		return ""
	}
	return keyOf(string(encoded(rules.Permissions().Subscribe)))
}

// keys returns the user of c. A connection may subscribe to thousands of filters, so the result is kept until Review.
func (c *Conn) keys() userKeys {
	if c.user.User == "" {
		c.user = userKeys{keyOf(c.Identity), permissionsKey(c.Rules)}
	}
	return c.user
}

// addUser notes that the user of c has the session.
func (s *session) addUser(c *Conn) {
	if s.users == nil && restricts(c.Rules) { // the session of an earlier release may belong to somebody else
		for _, f := range s.filters {
			if _, part := reads(c.Rules, &f.Subscription); !part {
				return
			}
		}
	}
	keys := c.keys()
	if i := slices.IndexFunc(s.users, func(u userKeys) bool { return u.User == keys.User }); i >= 0 {
		s.users[i] = keys
		return
	}
	if len(s.users) >= usersMax {
		s.users = slices.Delete(s.users, 1, 2)
	}
	s.users = append(s.users, keys)
}

// allows reports whether c may have s.
func (a *access) allows(s *session, c *Conn) bool {
	return !restricts(c.Rules) || a.admits(s, c.keys(), c.Rules, c.CleanStart || c.Expiry == 0)
}

// admits is allows for a user with restricting rules. deletes says whether the connection ends the session, now or with itself.
func (a *access) admits(s *session, keys userKeys, rules *account.Rules, deletes bool) bool {
	ending := s.expiry == 0 && s.conn != nil && s.conn.closed && (s.next == nil || s.next.keys().User == keys.User)
	if !s.exists || ending || a.broker.expired(s, 0) || slices.ContainsFunc(s.users, func(u userKeys) bool { return u.User == keys.User }) {
		return true
	}
	// A user with the same permissions as an earlier one misses no message that the earlier one would get.
	alike := slices.ContainsFunc(s.users, func(u userKeys) bool { return u.Permissions == keys.Permissions })
	readable, closed := 0, 0
	for _, f := range s.filters {
		whole, part := reads(rules, &f.Subscription)
		switch {
		case whole, part && (alike || s.users == nil):
			readable++
		case s.users != nil || f.State != suspended:
			closed++
		}
	}
	return closed == 0 || (s.users == nil && (!deletes || readable > 0))
}

// reads reports whether rules allow all messages of a subscription, and whether they allow the subscription at all. The topic a of the
// filter a/# does not count, because the usual permission for that filter lacks it.
func reads(rules *account.Rules, sub *Subscription) (whole, part bool) {
	f, _ := topic.ParseFilter(sub.Filter)
	if !rules.MaySubscribe(f.Subject, f.Group) || (sub.QoS > 0 && DeniesQoS(rules)) {
		return false, false
	}
	return !rules.Filters(f.Subject, f.Group), true
}

// asks reports whether c has to wait for another broker, which has a connection of another user with the same client id. Only that
// broker knows the filters of a clean session. c is admitted again after the answer.
func (a *access) asks(c *Conn) bool {
	if !restricts(c.Rules) {
		return false
	}
	keys := c.keys()
	for _, l := range a.leases.byKey[keyOf(c.ClientID)] {
		if l.writer == "" || l.user == "" || l.user == keys.User || slices.Contains(c.cleared, l.writer) {
			continue
		}
		query := &accessQuery{ID: c.ClientID, User: keys.User, Subscribe: c.Rules.Permissions().Subscribe}
		a.calls.send(l.writer, &call{Access: query}, nil, func(ok bool, err error) {
			switch {
			case ok, err != nil && !a.calls.alive(l.writer): // a clean session ends with its server
				c.cleared = append(c.cleared, l.writer)
				a.broker.enter(c)
			case err != nil:
				c.close(mqtt.ServerUnavailable, "the server that has the client id does not answer")
			default:
				c.close(mqtt.NotAuthorized, foreignSession)
			}
		})
		return true
	}
	return false
}

// answer decides for another broker.
func (a *access) answer(q *accessQuery) bool {
	s := a.broker.sessions[keyOf(q.ID)]
	rules := (&account.Permissions{Subscribe: q.Subscribe}).Rules()
	return s == nil || s.stored || a.admits(s, userKeys{q.User, permissionsKey(rules)}, rules, true)
}
