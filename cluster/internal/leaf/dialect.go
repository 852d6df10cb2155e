package leaf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// A link of leafKind leads to a leaf node of this server, and a link of hubKind leads to a hub. The servers of
// a cluster send each other the interest of their leaf nodes, but not the interest of their hubs.
var (
	leafKind = &link.Kind{Type: link.TypeLeafNode, Name: "Leafnode", Long: "Leafnode",
		Transport: leafTransport, Distance: delivery.ViaLeaf, Near: true}
	hubKind = &link.Kind{Type: link.TypeLeafNode, Name: "Leafnode", Long: "Leafnode",
		Transport: leafTransport, Distance: delivery.ViaLeaf, ToHub: true}
	leafTransport = delivery.Transport{Type: "nats", Tag: "lid"}
)

// dialect is the dialect of one link between a leaf node and its hub. handshake.go has the handshake.
type dialect struct {
	link.Defaults
	n         *Nodes
	dial      *dialAttempt  // nil: the other server has dialled
	handshake handshake     // owned by the loop
	web       bool          // a leaf node has come over WebSocket
	frames    *webFrames    // nil without WebSocket; owned by the loop
	pause     time.Duration // before this server dials again, in addition to the usual pause
	joined    atomic.Pointer[session]
	sizes     sizeLimits
	// answers is set if the other server passes answers on to other clusters.
	answers atomic.Bool

	// extras are subjects that this server serves without a subscription: those of mappings and
	// imported services, and one that reveals loops. A space and a queue group may follow. Owned by the loop.
	extras []string
	// siblings is the list that the hub has got last. Owned by the loop.
	siblings []string
	bridge   *delivery.Bridge // brings imported streams; nil until the link is ready. Owned by the loop
}

// session describes a link that is ready. It is immutable.
type session struct {
	leafPeer
	acc      *delivery.Account
	rules    *leafRules
	answers  *delivery.Answers // replies that the other server may send beyond the rules; nil: none
	hub      bool              // this server is the hub
	isolated bool              // the other server gets neither the interest nor the messages of other leaf nodes
	headers  bool              // the other server understands headers
	proto    int               // protocol level of the other server
	version  string
	user     string // the other server has logged in as this user
	proxyKey string // of the trusted proxy that it came through

	groupsOnly bool // the other server knows delivery.GroupsOnlyMark
	chooses    bool // the hub can choose which server of this cluster serves a queue group

	offer        *peers.Offer // nil unless the hub has answered one
	answer       answer
	domainPrefix string // of the API subjects in this domain; "" unless the server replicates
}

// Accepts implements link.Dialect.
func (t *dialect) Accepts(l *link.Link, acc *delivery.Account, f *codec.LinkFrame) bool {
	subject := string(f.Subject)
	j := t.joined.Load()
	switch {
	case subject == t.n.loopSubject(acc):
		t.refuse(l, link.ProtocolViolation, loopText(acc.Name))
	case j.rules.grants(subject):
		return true
	case j.rules.strict:
		t.violated(l, "Subscription", subject)
	default:
		return true // its messages are not sent
	}
	return false
}

// refuse ends the link. If this server has dialled, the text decides when it does so again.
func (t *dialect) refuse(l *link.Link, why link.Reason, text string) {
	t.pause = pauseAfter(text)
	l.Refuse(why, text)
}

// violated ends the link because the other server has used a subject without permission. A hub that has
// dialled does not do so again soon.
func (t *dialect) violated(l *link.Link, action, subject string) {
	t.pause = leafPause
	l.Send(codec.AppendErr(nil, fmt.Sprintf("Permissions Violation for %s to %q", action, subject)))
	l.Errorf("%s Violation on %q - Check other side configuration", action, subject)
	l.Close(link.ProtocolViolation)
}

func loopText(account string) string {
	return fmt.Sprintf("Loop detected for leafnode account=%q. Delaying attempt to reconnect for %v", account, leafPause)
}

// PeerError implements link.Dialect. The other server closes the link itself if it wants to.
func (t *dialect) PeerError(l *link.Link, text string) {
	l.Errorf("Leafnode Error %s", text)
	t.noteRefusal(text)
	if t.pause = pauseAfter(text); t.pause == leafPause {
		l.Close(link.ProtocolViolation)
	}
}

// InterestChanged implements link.Dialect.
func (t *dialect) InterestChanged(l *link.Link, acc *delivery.Account, i link.Interest, _ string, weight int32) {
	if i.Subject == link.ReplySubjects {
		t.answers.Store(weight > 0)
	}
	link.TableOf(acc).SetBehind(l.Dispatcher, i, link.Behind{Link: l, Cluster: l.LeafOrigin(), Weight: weight})
	if !isServerSubject(i.Subject) {
		t.bridge.Set(l.Dispatcher, i.Subject, i.Queue, weight)
	}
}

// Carries implements link.Dialect.
func (t *dialect) Carries(_ *link.Link, account string) bool {
	j := t.joined.Load()
	return j != nil && j.acc.Name == account
}

// Weight implements link.Dialect.
func (t *dialect) Weight(l *link.Link, _ string, e *link.Entry) int32 {
	n := e.Own
	j := t.joined.Load()
	for _, b := range e.Behind {
		if n > 0 && e.Plain {
			break // each of a thousand leaf nodes may have the subject
		}
		if j.receivesInterest(l, &b) {
			n += b.Weight
		}
	}
	return n
}

// receivesInterest reports whether the link l gets the interest behind another link. A hub sends the interest of its
// cluster and of its other leaf nodes. A leaf node sends the interest of its own leaf nodes.
func (j *session) receivesInterest(l *link.Link, b *link.Behind) bool {
	from := b.Link
	if from == l || (b.Cluster != "" && b.Cluster == l.Cluster) {
		return false
	}
	if from.Traits.Type != link.TypeLeafNode {
		return j.hub && (!j.isolated || b.Cluster == "" || peers.IsTag(b.Cluster))
	}
	// The interest of a replaced link stays for some turns. Its leaf node would take it for a loop.
	return !j.isolated && (j.hub || !from.Traits.ToHub) && (l.Source == "" || l.Source != from.Source)
}

// AppendInterest implements link.Dialect.
func (t *dialect) AppendInterest(dst []byte, _ *link.Link, _ string, i link.Interest, _ string, weight int32) []byte {
	j := t.joined.Load()
	switch i.Subject = j.inDomain(i); {
	case !j.rules.asks(i.Subject):
		return dst
	case weight > 0:
		return codec.AppendLeafSub(dst, i.Subject, i.Queue, weight)
	case i.Queue == "" && slices.Contains(t.extras, i.Subject),
		i.Queue != "" && slices.Contains(t.extras, i.Subject+" "+i.Queue): // only the link's loop ends interest
		return dst
	}
	return codec.AppendLeafUnsub(dst, i.Subject, i.Queue)
}

// Passes implements link.Dialect.
func (t *dialect) Passes(l *link.Link, m *delivery.Message) bool {
	return t.leadsOn(l, m) && t.sizes.fits(l, m)
}

// leadsOn reports whether the link is a way for m. A message that came from the cluster of a leaf node does not return to it,
// except in another account.
func (t *dialect) leadsOn(l *link.Link, m *delivery.Message) bool {
	j := t.joined.Load()
	if !j.rules.sends(m.Subject) || (j.isolated && link.WithholdFromIsolated(m)) {
		return false
	}
	if !j.hub && circles(l, m) {
		return false
	}
	if m.From == nil || m.From == &l.Origin {
		return m.From == nil || m.StartsNewPath()
	}
	from := link.Of(m.From)
	if from == nil || m.StartsNewPath() {
		return true
	}
	if from.FromCluster(l.Cluster) && !(j.hub && m.Imported()) {
		return false
	}
	if from.Traits.Type == link.TypeLeafNode {
		return true
	}
	return j.hub || from.Traits.Type == link.TypeGateway || link.HasPrefix(m.Subject, "_R_.")
}

// circles reports whether m would return over l to the hub that has sent it, after an import here. If the hub has the same import, it has
// delivered m already. If it has the opposite one, the two pass m to each other for ever. A hub without a cluster name may be any hub.
func circles(l *link.Link, m *delivery.Message) bool {
	if !m.Imported() || (m.StartsNewPath() && !m.IsRequest()) { // an answer is passed on once
		return false
	}
	from := link.Of(m.From)
	return from != nil && from.Traits.ToHub && (from.Cluster == l.Cluster || from.Cluster == "" || l.Cluster == "")
}

// CarriesReplies implements link.Dialect.
func (t *dialect) CarriesReplies(*link.Link) bool { return t.answers.Load() }

// Forwarding implements link.Dialect.
func (t *dialect) Forwarding(*link.Link, string) link.Forwarding {
	j := t.joined.Load()
	return link.Forwarding{Answers: j.answers, DeniedGroups: j.rules.groups, Restricted: j.rules.own}
}

// Envelope implements link.Dialect.
func (t *dialect) Envelope(*link.Link, string) delivery.Envelope {
	return delivery.Envelope{Msg: "LMSG ", HMsg: "HMSG ", Plain: !t.joined.Load().headers}
}

// handleMessage handles a message of the other server that Relay must not get. It is the link's OnMessage.
func (t *dialect) handleMessage(l *link.Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool {
	j := t.joined.Load()
	subject := f.Subject
	if at := max(f.HeaderLen, 0); !withinMargin(f.Payload[:at], f.Payload[at:], t.sizes.own.Load()) {
		l.LogOversized(subject, f.Size)
		return true
	}
	_, _, reply, returns := delivery.CutReturn(subject)
	if returns {
		subject = reply
	}
	r := j.rules
	if len(subject) > 0 && !r.admits(subject) && !j.answers.Take(subject, l.Dispatcher.Loop.Now()) {
		if r.strict && returns { // a leaf node passes on its clients' replies to other clusters unchecked, so the link stays
			l.Errorf("Publish Violation on %q", subject)
		} else if r.strict {
			t.violated(l, "Publish", string(subject))
		}
		return true
	}
	if r.admit != nil && r.admit.DeniesOriginal(subject) { // other servers do not check this, so the link stays
		return true
	}
	// A client chooses the destination of a trace, and its server does not check it against the link's permissions. So the link stays.
	if dest := delivery.TraceDest(&f.Frame); dest != "" && !r.admits([]byte(dest)) {
		if r.strict {
			l.Send(codec.AppendErr(nil, fmt.Sprintf("Permissions Violation for Publish to %q", dest)))
			l.Errorf("Publish Violation - Subject %q", dest)
		}
		return true
	}
	own := delivery.AskedBy(&f.Frame, acc.Name)
	if l.Dispatcher.TellsSenders() {
		if told, _ := l.WithSender(acc, &f.Frame, subject); told != &f.Frame {
			if limit := t.n.o().MaxPayload(acc); limit >= 0 && told.Size > int(limit) {
				l.Errorf("Message on %q dropped: with the header of sender_info it exceeds max_payload", subject)
				return true
			}
			own = told
		}
	}
	request := cmp.Or(own, &f.Frame)
	if narrowed := l.WithAsker(acc, request); narrowed != request {
		own = narrowed
	}
	if own != nil {
		asked := *f
		asked.Frame = *own
		f = &asked
		sh = nil
	}
	if l.Registry.TakeReply(l, acc, f, sh) || l.Dispatcher.RelayMapped(&l.Origin, acc, &f.Frame, f.Groups, sh) {
		return true
	}
	if own != nil {
		l.Dispatcher.Relay(&l.Origin, acc, &f.Frame, f.Groups, nil, nil)
	}
	return own != nil
}

// sendExtras sends interest in the subjects that this server serves without a subscription.
func (t *dialect) sendExtras(l *link.Link) {
	j := t.joined.Load()
	if j == nil || l.IsClosing() {
		return
	}
	group := j.choiceGroup(l)
	l.Neighbour.ChoiceGroup = group
	subjects := []string{t.n.loopSubject(j.acc)}
	if l.Registry.Supercluster() != nil {
		subjects = append(subjects, link.ReplySubjects)
	}
	if links := delivery.ExchangeOf(j.acc).Links(); links != nil {
		for _, im := range links.Services {
			subjects = appendChoice(append(subjects, im.Local), im.Local, group)
		}
		for _, source := range links.Mappings.Sources() {
			subjects = appendChoice(append(subjects, j.askOnce(source)...), source, group)
		}
	}
	slices.Sort(subjects)
	subjects = slices.Compact(subjects)
	old := t.extras
	t.extras = subjects
	var out []byte
	for _, s := range subjects {
		if subject, queue, _ := strings.Cut(s, " "); !slices.Contains(old, s) && j.rules.asks(subject) {
			out = codec.AppendLeafSub(out, subject, queue, 1)
		}
	}
	for _, s := range old {
		subject, queue, _ := strings.Cut(s, " ")
		if !slices.Contains(subjects, s) && !link.TableOf(j.acc).Wants(l, link.Interest{Subject: subject, Queue: queue}) {
			out = codec.AppendLeafUnsub(out, subject, queue)
		}
	}
	l.Send(out)
}

// Simulated returns the kind and the dialect of a link whose handshake is over, for a simulation without
// connections. The dialect only decides about interest and messages. hub selects the hub's end of the link.
func Simulated(hub bool) (*link.Kind, link.Dialect) {
	t := new(dialect)
	t.joined.Store(&session{acc: &delivery.Account{Name: account.Global}, rules: new(leafRules), hub: hub})
	if hub {
		return leafKind, t
	}
	return hubKind, t
}
