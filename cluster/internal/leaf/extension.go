package leaf

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/sublist"
)

// A leaf node extends the JetStream of its hub if the hub accepts its offer on the link of the system account. That link
// then carries the packets of the relay. The links of other accounts are shared if both servers are in one JetStream
// cluster: pull requests, gets and the subjects of buckets cross them.

// answer is the hub's answer to an offer, in the INFO that follows CONNECT.
type answer struct {
	Extends bool   `json:"extends,omitempty"`
	Refusal string `json:"refusal,omitempty"`
	Shared  bool   `json:"shared,omitempty"`
}

// raftSubjects stand for the relay in permissions, because nats-server extends a domain by messages on them.
const raftSubjects = "$NRG.>"

// mayExtend reports whether the link to the hub may extend its JetStream. system is the name of the system account.
func mayExtend(r *Remote, system string) bool {
	return r.account() == system && allowsRelay(&account.SubjectPermission{Deny: slices.Concat(r.DenyImports, r.DenyExports)})
}

func allowsRelay(p *account.SubjectPermission) bool {
	covers := func(subject string) bool { return sublist.SubsetMatch(raftSubjects, subject) }
	return p == nil || (!slices.ContainsFunc(p.Deny, covers) && (p.Allow == nil || slices.ContainsFunc(p.Allow, covers)))
}

func mayRelay(id *account.Identity) bool {
	p := id.Permissions
	return p == nil || (allowsRelay(p.Publish) && allowsRelay(p.Subscribe))
}

// Extensions returns the keys of the remotes that may extend the JetStream of their hubs, as in peers.Extender.Answered.
func Extensions(remotes []*Remote, system string) (keys []string) {
	for _, r := range remotes {
		if mayExtend(r, system) {
			keys = append(keys, r.key())
		}
	}
	return keys
}

// decide calls done on the link's loop with the answer to the offer in c, which is nil without an offer. The leaf node has logged in.
// If decide refuses the link, it does not call done.
func (t *dialect) decide(l *link.Link, c *Connect, id *account.Identity, acc *delivery.Account, done func(*answer)) {
	o := t.n.o()
	switch {
	case c.Offer == nil || o.Extender == nil || c.Domain != o.Self.Domain:
		done(nil)
	case !t.n.system(acc) || !c.Offer.System:
		done(&answer{Shared: t.n.shares(c.Offer)})
	case !mayRelay(id):
		done(answerOf(fmt.Errorf("the login of the leaf node lacks the permissions for %q", raftSubjects)))
	case !o.Self.JetStream && !t.n.routedStreams():
		if c.Offer.Cluster == 0 && t.n.expectsRoutes() { // after a refusal, the leaf node would found a JetStream of its own for good
			l.Refuse(notExtended, undecidedText)
			return
		}
		done(&answer{Refusal: noStreamsText})
	case !o.Self.JetStream:
		done(answerOf(nil))
	case o.Extender.Cluster() == 0 && t.refusesEarly(l, c, acc):
	default:
		l.Hold()
		go func() {
			err := o.Extender.Accept(*c.Offer)
			l.Dispatcher.Loop.Post(func() {
				l.Release()
				switch {
				case l.IsClosing():
				case errors.Is(err, peers.ErrLeaving):
					l.Refuse(notExtended, leavingText)
				case errors.Is(err, peers.ErrMemoryStreams):
					l.Refuse(notExtended, "The hub cannot extend JetStream yet: "+err.Error())
				default:
					done(answerOf(err))
				}
			})
		}()
	}
}

const (
	noStreamsText = "the hub runs no JetStream"
	leavingText   = "The hub is shutting down"
	undecidedText = "The hub cannot tell yet whether its cluster runs JetStream: start the other servers of the hub, " +
		"or set extension_hint: no_extend on the leaf node"
)

// expectsRoutes reports whether a server with JetStream may be among the configured routes that are not connected yet.
func (n *Nodes) expectsRoutes() bool {
	routes, ok := n.registry.Cluster().(link.LaneRoutes)
	if !ok {
		return false
	}
	c := routes.CountServers()
	return c.Routed == 0 || c.Routed < c.Configured
}

// renewRefused ends the links that a hub without JetStream has answered before it had a route to a server with JetStream.
// Their leaf nodes dial again, and repeat their offers.
func (n *Nodes) renewRefused() {
	if n.o().Self.JetStream || !n.routedStreams() {
		return
	}
	for l, t := range n.conns.All() {
		l.Dispatcher.Loop.Post(func() {
			j := t.joined.Load()
			if j == nil || j.offer == nil || t.dial != nil {
				return
			}
			if j.answer.Refusal == noStreamsText || (!n.system(j.acc) && !j.answer.Shared && n.shares(j.offer)) {
				l.Close(sharingChanged)
			}
		})
	}
}

// refusesEarly refuses a leaf node that the rest of the handshake would refuse, because Accept may change a single hub for
// good. The leaf node gets no answer to its offer, and so goes on waiting for its hub.
func (t *dialect) refusesEarly(l *link.Link, c *Connect, acc *delivery.Account) bool {
	if t.refusesVersion(l, c) {
		return true
	}
	if !acc.Join(true) {
		l.Refuse(link.TooManyConnections, tooManyText)
		return true
	}
	acc.Leave(true)
	return false
}

func answerOf(refusal error) *answer {
	if refusal != nil {
		return &answer{Refusal: refusal.Error()}
	}
	return &answer{Extends: true}
}

// routedStreams reports whether another server of this cluster runs replicated JetStream.
func (n *Nodes) routedStreams() bool {
	routes, ok := n.registry.Cluster().(link.LaneRoutes)
	return ok && len(routes.LaneTargets()) > 0
}

// shares reports whether this hub is in the cluster of an offer. A hub without JetStream believes the leaf node.
func (n *Nodes) shares(offer *peers.Offer) bool {
	o := n.o()
	return offer.Cluster != 0 && (offer.Cluster == o.Extender.Cluster() || (!o.Self.JetStream && n.routedStreams()))
}

// extend acts on the result of the handshake, when the link is ready. The other server has a JetStream domain, and runs JetStream if
// streams is set.
func (t *dialect) extend(l *link.Link, j *session, domain string, streams bool) {
	o := t.n.o()
	a := j.answer
	if !t.n.system(j.acc) {
		t.renewSharing(l)
		return
	}
	if t.dial != nil && o.Extender != nil && mayExtend(t.dial.remote, j.acc.Name) {
		o.Extender.Answered(t.dial.remote.key(), a.Extends)
	}
	switch {
	case a.Extends:
		l.Noticef("Extending JetStream domain %q as System Account connected %s server %s", domain,
			map[bool]string{true: "to", false: "from"}[t.dial != nil], j.name)
		l.StartRelay(link.CostLeafNode, true)
	case a.Refusal != "":
		l.Warnf("JetStream is not extended between this server and %q: %.400s", j.name, a.Refusal)
	case t.n.sharesDomain(domain, streams):
		l.Warnf("JetStream is not extended: this server and %q share the system account and the domain %q, but each keeps its own streams. "+
			"Give each server a domain of its own. Or, if both run Peregrine, set extension_hint: will_extend on both", j.name, domain)
	}
}

// RenewSharing is called when this server has joined a JetStream cluster, or has become a single server again. The links
// that could be shared now, or that ask for the interest of a member, are made again.
func (n *Nodes) RenewSharing() {
	for l, t := range n.conns.All() {
		l.Dispatcher.Loop.Post(func() { t.renewSharing(l) })
	}
}

func (t *dialect) renewSharing(l *link.Link) {
	j := t.joined.Load()
	o := t.n.o()
	if j == nil || t.n.system(j.acc) {
		return
	}
	if j.domainPrefix != "" && t.n.domainPrefix() == "" {
		t.pause = -o.Reconnect
		l.Close(notExtended)
		return
	}
	if j.offer == nil || j.answer.Shared {
		return
	}
	if own := o.Extender.Cluster(); own != 0 && ((t.dial != nil && j.offer.Cluster == 0) || (t.dial == nil && j.offer.Cluster == own)) {
		t.pause = -o.Reconnect
		l.Close(sharingChanged)
	}
}

const (
	sharingChanged link.Reason = "JetStream Domain Extended"
	notExtended    link.Reason = "JetStream Domain Not Extended"
)

// Each server of a cluster has its own link, and gets the messages for plain interest. A request to the API must reach
// only one of them, so replicated JetStream asks for the subjects of its domain as a queue group.

// directGets begins the subjects of direct gets.
const directGets = "$JS.API.DIRECT.GET."

// domainPrefix returns the beginning of the API subjects in the domain of this server. It is "" unless the server replicates.
func (n *Nodes) domainPrefix() string {
	if domain := n.o().Self.Domain; domain != "" && n.registry.Lanes() != nil {
		return "$JS." + domain + ".API."
	}
	return ""
}

// askOnce returns the interest for the source of a mapping, as "subject" or "subject queue". A message of a hub crosses no
// route. So a leaf node asks with plain interest for subjects on which only the leader of a stream listens, and AppendInterest
// asks for the direct gets that it can answer itself.
func (j *session) askOnce(subject string) []string {
	rest, ok := strings.CutPrefix(subject, j.domainPrefix)
	queued := subject + " " + peers.RequestQueue
	switch {
	case !ok || j.domainPrefix == "" || (!j.hub && (rest == "$KV.>" || rest == "$OBJ.>")):
		return []string{subject}
	case rest == ">" && !j.hub:
		return []string{queued, j.domainPrefix + "META.RESCUE"} // each server answers for itself
	case rest == "DIRECT.>" && !j.hub:
		return nil
	case rest == "CONSUMER.>" && !j.hub:
		return []string{queued, j.domainPrefix + "CONSUMER.MSG.NEXT.>"}
	}
	return []string{queued}
}

// inDomain returns the subject under which the hub gets an interest of this server.
func (j *session) inDomain(i link.Interest) string {
	if j.domainPrefix != "" && !j.hub && !j.answer.Shared && i.Queue != "" && strings.HasPrefix(i.Subject, directGets) {
		return j.domainPrefix + i.Subject[len("$JS.API."):]
	}
	return i.Subject
}
