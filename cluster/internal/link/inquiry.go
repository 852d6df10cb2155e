package link

import (
	"crypto/rand"
	"encoding/json"
	"strings"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/codec"
)

// An Inquiry has the detector watch a gateway or leaf link for a while, on a second connection with the same transport. Its login is a
// key that only the two ends of the link know. The key gives access to nothing but the byte counts and the end of that link.
//
//	dialler                        gateway or leaf port
//	                          ◀──  INFO {…}
//	CONNECT {lang, "key": …}  ──▶
//	reports                   ◀─▶  the same, or linkUnknown
//
// The loop of the link owns an Inquiry.
type Inquiry struct {
	link      *Link
	key       string
	process   string   // for the detector
	channel   *Channel // nil until the second connection is open
	elsewhere bool
}

// InquiryTimeout bounds the wait for the INFO of the second connection.
const InquiryTimeout = 2 * time.Second

const linkUnknown = "-ERR 'Unknown Link'\r\n"

type inquiryConnect struct {
	Lang string `json:"lang"`
	Key  string `json:"key"`
}

func newInquiry(l *Link, key string) *Inquiry {
	return &Inquiry{link: l, key: key, process: rand.Text()}
}

// OfferInquiries returns the key of an accepted link. It runs on the link's loop, at most once.
func (l *Link) OfferInquiries() string {
	l.inquiryKey = rand.Text()
	l.Registry.byInquiryKey.Store(l.inquiryKey, l)
	return l.inquiryKey
}

// Address returns the other end of the link.
func (q *Inquiry) Address() string { return q.link.Peer.String() }

// Elsewhere reports whether the second connection must go to another address of the same hub or cluster. The inquiry then only finds
// out whether the link could move.
func (q *Inquiry) Elsewhere() bool { return q.elsewhere }

// End reports that the second connection has failed or ended. Any goroutine may call it.
func (q *Inquiry) End() { q.link.Dispatcher.Loop.Post(q.end) }

// Begin takes over the second connection, on its loop, when the server with that id has sent its INFO. The dialect gets no further call.
// usable says that this server could have its link to that one.
func (q *Inquiry) Begin(second *Link, server string, usable bool) {
	l := q.link
	connect, _ := json.Marshal(inquiryConnect{ReportsLang, q.key}) // texts can always be encoded
	c := q.adopt(second, codec.AppendConnect(nil, connect))
	if other := server != l.checks.server; other || q.elsewhere { // behind a load balancer, the next attempt may reach it
		if other && usable {
			l.Dispatcher.Loop.Post(q.otherAnswers)
		}
		c.Close()
		return
	}
	c.OnLine = func(line []byte) {
		if string(line) == linkUnknown {
			l.Dispatcher.Loop.Post(q.closedByPeer)
		}
	}
	l.Dispatcher.Loop.Post(func() {
		l.checks.noteLife()
		now := l.checks.now()
		q.track(c, detector.Spec{Unanswered: now - l.checks.sentAt, Unheard: now - time.Duration(l.lastSeen.Load())})
		c.conn.Loop().Post(func() { c.Secured(c.conn, nil) })
	})
}

// AcceptInquiry takes over a connection whose CONNECT has ReportsLang, on its loop. The dialect gets no further call.
func (l *Link) AcceptInquiry(connect []byte) {
	var request inquiryConnect
	_ = json.Unmarshal(connect, &request) // no link has the empty key
	found, ok := l.Registry.byInquiryKey.Load(request.Key)
	if !ok {
		l.Send([]byte(linkUnknown))
		l.Detach()
		l.Conn.SetHandler(l.Registry.NewChannel(l.Conn, "", nil))
		l.Conn.Close(AuthenticationFailure)
		return
	}
	q := newInquiry(found.(*Link), request.Key)
	c := q.adopt(l, nil)
	q.link.Dispatcher.Loop.Post(func() {
		q.link.inquiry.end()
		q.link.inquiry = q
		q.track(c, detector.Spec{})
	})
}

func (q *Inquiry) adopt(second *Link, connect []byte) *Channel {
	second.Detach()
	c := second.Registry.NewChannel(second.Conn, q.process, connect)
	c.OnClosed = q.End
	second.Conn.SetHandler(c)
	return c
}

func (q *Inquiry) track(c *Channel, spec detector.Spec) {
	l := q.link
	if l.inquiry != q || !l.ready || l.closing {
		c.Close()
		return
	}
	q.channel = c
	spec.Process = q.process
	spec.Name = l.Neighbour.Name
	spec.Key = q.key
	spec.Role = strings.ToLower(l.Traits.Name)
	spec.External = true
	spec.ToHub = l.checks.isRemote()
	spec.Gateway = l.Traits.Type == TypeGateway
	l.track(l, spec)
	if !c.Attach(false) {
		c.Close()
	}
}

func (q *Inquiry) closedByPeer() { q.link.abandon("has closed its end") }

func (q *Inquiry) otherAnswers() {
	l := q.link
	if l.inquiry == q && l.checks.failover.OtherAnswers(l.checks.silence(), !q.elsewhere) {
		l.Registry.Dialer.Failed(q.Address())
		l.abandon("does not answer, and another server does")
	}
}

// abandon ends a link whose other end is gone, unless its last bytes are still arriving. It returns whether the link has ended.
func (l *Link) abandon(evidence string) bool {
	if l.closing || l.Conn.Heard(answerTimeMin) || !l.Conn.Starved() {
		return l.closing
	}
	l.Warnf("Replacing a dead connection (%s): server %q %s", strings.ToLower(l.Traits.Name), l.Neighbour.Name, evidence)
	l.condemn()
	l.Conn.Abort(StaleConnection)
	return true
}

// end stops the tracking. q may be nil.
func (q *Inquiry) end() {
	if q == nil || q.link.inquiry != q {
		return
	}
	l := q.link
	l.inquiry = nil
	l.tracked.End()
	l.tracked = nil
	if c := q.channel; c != nil {
		c.conn.Loop().Post(func() { c.conn.Close(ClientClosed) }) // a verdict may still be queued
	}
}

// untrack runs at the end of each link.
func (l *Link) untrack() {
	l.inquiry.end()
	l.tracked.End()
	l.Registry.unanswered.Delete(l)
	if l.Source != "" {
		l.Registry.bySource.CompareAndDelete(l.sourceID(), l)
	}
	if l.inquiryKey != "" {
		l.Registry.byInquiryKey.Delete(l.inquiryKey)
	}
}
