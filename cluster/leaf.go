package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// Links to leaf nodes, whose hub this server is, and links to hubs, whose leaf node it is. The servers of
// a cluster tell each other only the interest behind their leaf nodes.
var (
	leafKind = &Kind{Type: TypeLeafNode, Name: "Leafnode", Long: "Leafnode", Door: leafDoor, Near: true}
	hubKind  = &Kind{Type: TypeLeafNode, Name: "Leafnode", Long: "Leafnode", Door: leafDoor}
	leafDoor = delivery.Door{Type: "nats", Tag: "lid"}
)

// leafLink is the dialect of one link between a leaf node and its hub. leaf_shake.go has the handshake.
type leafLink struct {
	n      *LeafNodes
	dial   *leafDial     // nil: the other server has dialled
	shake  leafShake     // owned by the loop
	web    bool          // a leaf node has come over WebSocket
	frames *leafFrames   // nil without WebSocket; owned by the loop
	pause  time.Duration // before this server dials again, in addition to the usual pause
	joined atomic.Pointer[leafJoined]
	// answers is set if the other server passes answers on to other clusters.
	answers atomic.Bool

	// extras are subjects that this server serves without a subscription: those of mappings and
	// imported services, and one that reveals loops. Owned by the loop.
	extras []string
	bridge *delivery.Bridge // brings imported streams; nil until the link is ready. Owned by the loop
}

// leafJoined describes a link that is ready. It is immutable.
type leafJoined struct {
	leafPeer
	acc      *delivery.Account
	rules    *leafRules
	answers  *delivery.Answers // that the other server may send beyond the rules; nil: none
	hub      bool              // this server is the hub
	isolated bool              // the other server is not told the interest of other leaf nodes
	headers  bool              // the other server understands headers
	proto    int               // protocol level of the other server
	version  string
	user     string // that the other server has logged in as
	proxyKey string // of the trusted proxy that it came through
}

func (t *leafLink) id(l *Link) LinkID { return LinkID(l.Conn.ID()) }

// Accepts implements Dialect.
func (t *leafLink) Accepts(l *Link, acc *delivery.Account, f *codec.LinkFrame) bool {
	subject, j := string(f.Subject), t.joined.Load()
	switch {
	case subject == t.n.loopSubject(acc):
		t.refuse(l, ProtocolViolation, loopText(acc.Name))
	case j.rules.grants(subject):
		return true
	case j.rules.strict:
		t.violated(l, fmt.Sprintf("Permissions Violation for Subscription to %q", subject))
	default:
		return true // its messages are not sent
	}
	return false
}

// refuse ends the link. If this server has dialled, the text decides when it does so again.
func (t *leafLink) refuse(l *Link, why Reason, text string) {
	t.pause = pauseAfter(text)
	l.Refuse(why, text)
}

// violated ends the link because the other server has used a subject without permission. A hub that has
// dialled does not do so again soon.
func (t *leafLink) violated(l *Link, text string) {
	t.pause = leafPause
	l.Refuse(ProtocolViolation, text)
}

func loopText(account string) string {
	return fmt.Sprintf("Loop detected for leafnode account=%q. Delaying attempt to reconnect for %v", account, leafPause)
}

// failed handles an -ERR line of the other server, which closes the link itself if it wants to.
func (t *leafLink) failed(l *Link, text string) {
	l.Errorf("Leafnode Error %s", text)
	if t.pause = pauseAfter(text); t.pause == leafPause {
		l.Close(ProtocolViolation)
	}
}

// Heard implements Dialect.
func (t *leafLink) Heard(l *Link, acc *delivery.Account, i Interest, _ string, weight int32) {
	if i.Subject == answerSubjects {
		t.answers.Store(weight > 0)
	}
	ledgerOf(acc).SetBehind(l.Dispatcher, i, Behind{l, l.Cluster, weight})
	if !special(i.Subject) {
		t.bridge.Set(l.Dispatcher, i.Subject, i.Queue, weight)
	}
}

// Carries implements Dialect.
func (t *leafLink) Carries(_ *Link, account string) bool {
	j := t.joined.Load()
	return j != nil && j.acc.Name == account
}

// Weight implements Dialect.
func (t *leafLink) Weight(l *Link, _ string, e *Entry) int32 {
	n, j := e.Own, t.joined.Load()
	for _, b := range e.Behind {
		if n > 0 && e.Plain {
			break // each of a thousand leaf nodes may have the subject
		}
		if j.hears(l, &b) {
			n += b.Weight
		}
	}
	return n
}

// hears reports whether the link l is told the interest behind another one. A hub tells all of its
// cluster and of its other leaf nodes. A leaf node tells that of its own leaf nodes.
func (j *leafJoined) hears(l *Link, b *Behind) bool {
	from := b.Link
	if from == l || b.Cluster != "" && b.Cluster == l.Cluster {
		return false
	}
	other, leaf := from.dialect.(*leafLink)
	if !leaf {
		return j.hub
	}
	// The interest of a replaced link stays for some turns. Its leaf node would take it for a loop.
	far := other.joined.Load()
	return !j.isolated && (j.hub || far.hub) && !j.same(&far.leafPeer)
}

// sameCluster reports whether the present message of l comes from a leaf node of the cluster behind to.
func (l *Link) sameCluster(to string) bool {
	return to != "" && (l.Cluster == to || string(l.origin) == to)
}

// Apart implements Dialect.
func (t *leafLink) Apart(*Link, *Behind) bool { return false }

// AppendInterest implements Dialect.
func (t *leafLink) AppendInterest(dst []byte, _ *Link, _ string, i Interest, _ string, weight int32) []byte {
	switch {
	case !t.joined.Load().rules.asks(i.Subject):
		return dst
	case weight > 0:
		return codec.AppendLeafSub(dst, i.Subject, i.Queue, weight)
	case i.Queue == "" && slices.Contains(t.extras, i.Subject): // only the link's loop ends interest
		return dst
	}
	return codec.AppendLeafUnsub(dst, i.Subject, i.Queue)
}

// Passes implements Dialect. A message that came from the cluster of a leaf node does not return to it.
func (t *leafLink) Passes(l *Link, m *delivery.Message) bool {
	j := t.joined.Load()
	if !j.rules.sends(m.Subject) {
		return false
	}
	if m.From == nil || m.From == &l.Origin {
		return m.From == nil || m.Anew()
	}
	from, ok := m.From.Owner.(*Link)
	if !ok || m.Anew() {
		return true
	}
	if from.sameCluster(l.Cluster) {
		return false
	}
	if _, leaf := from.dialect.(*leafLink); leaf {
		return true
	}
	return j.hub || from.kind == gatewayKind || hasPrefix(m.Subject, "_R_.")
}

// Envelope implements Dialect.
func (t *leafLink) Envelope(*Link, string) delivery.Envelope {
	return delivery.Envelope{Msg: "LMSG ", HMsg: "HMSG ", Plain: !t.joined.Load().headers}
}

// take handles a message of the other server that Relay must not get. It is the link's taker.
func (t *leafLink) take(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool {
	j, subject := t.joined.Load(), f.Subject
	if _, _, reply, ok := delivery.CutReturn(subject); ok {
		subject = reply
	}
	r := j.rules
	for i, subject := range [][]byte{subject, []byte(delivery.TraceDest(&f.Frame))} {
		if len(subject) > 0 && !r.admits(subject) && (i > 0 || !j.answers.Take(subject, l.Dispatcher.Loop.Now())) {
			if r.strict {
				l.Errorf("Publish Violation on %q", subject)
				t.violated(l, fmt.Sprintf("Permissions Violation for Publish to %q", subject))
			}
			return true
		}
	}
	own := delivery.AskedBy(&f.Frame, acc.Name)
	if own != nil {
		asked := *f
		asked.Frame = *own
		f, sh = &asked, nil
	}
	if l.links.takeAnswer(l, acc, f, sh) || l.Dispatcher.RelayMapped(&l.Origin, acc, &f.Frame, sh) {
		return true
	}
	if own != nil {
		l.Dispatcher.Relay(&l.Origin, acc, &f.Frame, f.Groups, nil, nil)
	}
	return own != nil
}

// tellExtras tells the other server the subjects that this one serves without a subscription.
func (t *leafLink) tellExtras(l *Link) {
	j := t.joined.Load()
	if j == nil || l.closing {
		return
	}
	subjects := []string{t.n.loopSubject(j.acc)}
	if l.links.gateways.Load() != nil {
		subjects = append(subjects, answerSubjects)
	}
	if links := delivery.ExchangeOf(j.acc).Links(); links != nil {
		for _, im := range links.Services {
			subjects = append(subjects, im.Local)
		}
		subjects = append(subjects, links.Mappings.Sources()...)
	}
	slices.Sort(subjects)
	subjects = slices.Compact(subjects)
	old := t.extras
	t.extras = subjects
	var out []byte
	for _, s := range subjects {
		if !slices.Contains(old, s) && j.rules.asks(s) {
			out = codec.AppendLeafSub(out, s, "", 1)
		}
	}
	for _, s := range old {
		if !slices.Contains(subjects, s) && !ledgerOf(j.acc).wants(l, Interest{Subject: s}) {
			out = codec.AppendLeafUnsub(out, s, "")
		}
	}
	l.Send(out)
}

// wants reports whether a link is told an interest now.
func (g *Ledger) wants(l *Link, i Interest) bool {
	s, hash := g.at(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.get(hash, i)
	return l.dialect.Weight(l, "", &e) > 0
}
