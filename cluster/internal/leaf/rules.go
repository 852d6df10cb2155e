package leaf

import (
	"slices"
	"strings"
	"sync"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// leafRules decide which subjects cross a leaf link. They are immutable.
type leafRules struct {
	send   *account.Rules             // messages for the other server, without JetStream's own subjects
	groups *account.Rules             // the queue groups there that get no messages on some subjects; nil: none
	own    *account.Rules             // the user's and the remote's part of send, as lists for both publishing and subscribing
	admit  *account.Rules             // messages of the other server
	ask    *account.SubjectPermission // interest that the other server gets
	api    *account.SubjectPermission // as ask, for the API of JetStream
	strict bool                       // this server is the hub: a message or an interest that is not allowed ends the link

	withoutSessions bool // the other server is restricted, and has no use for the traffic of MQTT sessions; see sessions.go
}

// streamAPI is the interest in requests to the JetStream of an account. A hub sends it, and the leaf node decides whether requests
// cross: they do if its default_js_domain has an empty domain for the account.
const streamAPI = "$JS.API.>"

// streamSubjects never cross a leaf link: each side reaches the other's JetStream by its domain.
var streamSubjects = []string{streamAPI, "$KV.>", "$OBJ.>"}

// streamSystemSubjects never cross a leaf link of the system account.
var streamSystemSubjects = append([]string{"$JSC.>", "$NRG.>"}, streamSubjects...)

// newLeafRules returns rules for a link. send and receive are the permissions of this side; deny are
// subjects that cross in neither direction, and keep those that do not leave this server.
func newLeafRules(send, receive *account.SubjectPermission, deny, keep []string, strict bool) *leafRules {
	if strict && send == nil && receive == nil && len(keep) == 0 && slices.Equal(deny, streamSubjects) {
		return usualHubRules()
	}
	return buildLeafRules(send, receive, deny, keep, strict)
}

// usualHubRules are shared by a hub's links without permissions, of which there may be thousands.
var usualHubRules = sync.OnceValue(func() *leafRules { return buildLeafRules(nil, nil, streamSubjects, nil, true) })

func buildLeafRules(send, receive *account.SubjectPermission, deny, keep []string, strict bool) *leafRules {
	admit := publishing(receive)
	if receive != nil {
		receive = &account.SubjectPermission{Allow: account.WithLongAcks(receive.Allow), Deny: receive.Deny}
	}
	api := receive
	if slices.Equal(deny, streamSystemSubjects) { // a nats-server with this domain would send the requests of all its accounts
		api = denying(receive, deny)
	}
	return &leafRules{
		send: publishing(denying(denying(send, deny), keep)), groups: deniedGroups(send), own: restrictions(send),
		admit: admit, ask: denying(receive, deny), api: api, strict: strict,
	}
}

// publishing returns rules for messages. An entry for one queue group does not concern them.
func publishing(p *account.SubjectPermission) *account.Rules {
	if p == nil {
		return nil
	}
	whole := &account.SubjectPermission{Allow: p.Allow}
	for _, s := range p.Deny {
		if !strings.Contains(s, " ") {
			whole.Deny = append(whole.Deny, s)
		}
	}
	return (&account.Permissions{Publish: whole}).Rules()
}

// restrictions returns the rules for copies that leave this server, or nil if p closes no subject.
func restrictions(p *account.SubjectPermission) *account.Rules {
	if p == nil {
		return nil
	}
	whole := publishing(p).Permissions().Publish
	if r := (&account.Permissions{Publish: whole, Subscribe: whole}).Rules(); r.RestrictsSubscribe() {
		return r
	}
	return nil
}

// deniedGroups returns rules with the entries of p that deny a subject to one queue group, or nil.
func deniedGroups(p *account.SubjectPermission) *account.Rules {
	if p == nil {
		return nil
	}
	groups := new(account.SubjectPermission)
	for _, s := range p.Deny {
		if strings.Contains(s, " ") {
			groups.Deny = append(groups.Deny, s)
		}
	}
	if groups.Deny == nil {
		return nil
	}
	return (&account.Permissions{Subscribe: groups}).Rules()
}

// denying returns p with further denied subjects.
func denying(p *account.SubjectPermission, subjects []string) *account.SubjectPermission {
	if len(subjects) == 0 {
		return p
	}
	out := new(account.SubjectPermission)
	if p != nil {
		*out = *p
	}
	out.Deny = slices.Concat(out.Deny, subjects)
	return out
}

// sends reports whether a message may leave on a subject.
func (r *leafRules) sends(subject []byte) bool {
	if r.withoutSessions && account.IsSessionTraffic(subject) {
		return false
	}
	return r.send == nil || (r.send.ListsAllowPublish(subject) && (r.own == nil || !r.own.DeniesOriginal(subject)))
}

// admits reports whether the other server may publish to a subject. Answers between accounts are always allowed, and acknowledgements
// for this server if it is the leaf node.
func (r *leafRules) admits(subject []byte) bool {
	return r.admit == nil || link.HasPrefix(subject, "_R_.") || (!r.strict && link.HasPrefix(subject, "$JS.ACK.")) ||
		r.admit.ListsAllowPublish(subject)
}

// asks reports whether the other server gets an interest. A wildcard passes if a part of it is allowed.
func (r *leafRules) asks(subject string) bool {
	ask := r.ask
	if subject == streamAPI && r.strict {
		ask = r.api
	}
	if ask == nil || isServerSubject(subject) {
		return true
	}
	if ask.Allow != nil && !slices.ContainsFunc(ask.Allow, func(s string) bool { return sublist.SubjectsCollide(subject, s) }) {
		return false
	}
	return !slices.ContainsFunc(ask.Deny, func(s string) bool { return sublist.SubsetMatch(subject, s) })
}

// grants reports whether the other server may ask for a subject. Wildcards are granted; the messages are
// checked one by one.
func (r *leafRules) grants(subject string) bool {
	return r.send == nil || isServerSubject(subject) || strings.ContainsAny(subject, "*>") || r.send.ListsAllowPublish([]byte(subject))
}

// isServerSubject reports whether a subject belongs to the servers themselves. No permission concerns it.
func isServerSubject(subject string) bool {
	return strings.HasPrefix(subject, loopPrefix) || strings.HasPrefix(subject, "$GR.") || strings.HasPrefix(subject, "_GR_.")
}

// loopPrefix begins the subjects by which servers find out that leaf links form a loop.
const loopPrefix = "$LDS."

// permissionOf converts the rule in an INFO line.
func permissionOf(r *wire.SubjectRule) *account.SubjectPermission {
	if r == nil {
		return nil
	}
	return &account.SubjectPermission{Allow: r.Allow, Deny: r.Deny}
}

// ruleOf converts a permission for an INFO line. nats-server enforces the lists as they are, so they include the long forms.
func ruleOf(p *account.SubjectPermission) *wire.SubjectRule {
	if p == nil {
		return nil
	}
	return &wire.SubjectRule{Allow: account.WithLongAcks(p.Allow), Deny: account.WithLongAcks(p.Deny)}
}

// withAccountNames replaces the functions in the deny lists of a remote, which stand for the names of accounts. own is the
// account of the leaf node, and remote is the account of its hub. Subjects with other functions stay as they are.
func withAccountNames(subjects []string, own, remote string) []string {
	names := transform.Accounts{Own: own, LeafRemote: remote}
	out := make([]string, len(subjects))
	for i, s := range subjects {
		if f, err := names.Fill(s); err == nil {
			s = f
		}
		out[i] = s
	}
	return out
}
