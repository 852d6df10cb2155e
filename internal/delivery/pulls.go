package delivery

import (
	"bytes"
	"sync"

	"peregrine/internal/base/base62"
)

// A consumer drops a pull request when its reply subject has lost its subscribers. The wildcard of a reply table never ends, so a
// consumer on another server would deliver to an asker that has gone. A pull request therefore gets its reply subject below a
// subscription of its own, which ends with the last request of that asker:
//
//	_R_.-<asker>.<request>
//
// The end of that subscription is an ordinary interest update. It crosses all links, and other releases and nats-server understand it.

// pullMark begins these subjects. They are as long as the other reply subjects of a table.
const (
	pullMark   = "_R_.-"
	pullDigits = 5
	pullPrefix = len(pullMark) + pullDigits + 1
)

// pullBodyMax is more than the bytes of any client's pull request.
const pullBodyMax = 512

// isPull reports whether m is a pull request if it continues under the subject next. An import on a further server may
// still rename a request, so the body counts, too. A false positive costs only a subscription.
func isPull(m *Message, next []byte) bool {
	const api = "CONSUMER.MSG.NEXT."
	if bytes.Contains(next, []byte(api)) || bytes.Contains(m.Subject, []byte(api)) || bytes.HasPrefix(m.Reply, []byte(pullMark)) {
		return true
	}
	body := m.Payload[max(m.HeaderLen, 0):]
	return len(body) <= pullBodyMax && bytes.Contains(body, []byte(`"batch"`)) && !bytes.Contains(next, []byte("DIRECT.GET."))
}

// pullInboxes has the subscriptions of a reply table for pull requests. There are at most as many as requests.
type pullInboxes struct {
	mu       sync.Mutex // guards the maps, and the field requests of their values
	byAsker  map[pullAsker]*pullInbox
	byPrefix map[string]*pullInbox
}

// pullAsker identifies requests that lose their asker at the same moment.
type pullAsker struct {
	account *Exchange
	inbox   uint64 // hash of the subject, see inboxOf
	loop    int    // only the requests of one loop are sure to follow the line that begins the interest
}

type pullInbox struct {
	asker    pullAsker
	prefix   string
	sub      Subscription
	requests int
}

// inboxOf returns the part of a reply subject that the requests of one subscription share. Clients that subscribe to a wildcard
// change the last token with each request.
func inboxOf(asker *Exchange, reply []byte) []byte {
	alone := bytes.HasPrefix(reply, serviceReply) && !bytes.HasPrefix(reply, []byte(pullMark)) // such requests end one by one
	if at := bytes.LastIndexByte(reply, '.'); at > 0 && !alone && !asker.Account.Interest.HasSubject(string(reply)) {
		return reply[:at+1]
	}
	return reply
}

// acquire returns the subscription for one more request of an asker.
func (all *pullInboxes) acquire(d *Dispatcher, t *replyTable, asker *Exchange, reply []byte) *pullInbox {
	key := pullAsker{asker, hashOfReply(inboxOf(asker, reply)), d.Index}
	all.mu.Lock()
	in := all.byAsker[key]
	if in != nil {
		in.requests++
		all.mu.Unlock()
		return in
	}
	if all.byAsker == nil {
		all.byAsker = map[pullAsker]*pullInbox{}
		all.byPrefix = map[string]*pullInbox{}
	}
	in = &pullInbox{asker: key, requests: 1}
	for in.prefix == "" || all.byPrefix[in.prefix] != nil {
		in.prefix = string(base62.Append([]byte(pullMark), pullDigits, d.Random())) + "."
	}
	all.byAsker[key], all.byPrefix[in.prefix] = in, in
	all.mu.Unlock()

	in.sub.Via = t
	in.sub.Subject = in.prefix + ">"
	in.sub.Created = CoarseTime(d.Loop.Now())
	if err := t.x.Account.Interest.Insert(in.sub.Subject, "", 0, 1, &in.sub); err != nil {
		panic("delivery: " + err.Error()) // the prefix makes a valid subject
	}
	t.x.ownSubs.Add(1)
	sender := d.Sender
	d.Sender = nil // the request follows in this turn, so no link may get the interest in a later one
	t.x.joined(d, &in.sub)
	d.Sender = sender
	return in
}

// release reverses acquire. Any goroutine may call it.
func (all *pullInboxes) release(x *Exchange, in *pullInbox) {
	all.mu.Lock()
	in.requests--
	last := in.requests == 0
	if last {
		delete(all.byAsker, in.asker)
		delete(all.byPrefix, in.prefix)
	}
	all.mu.Unlock()
	if last {
		x.Account.Interest.Remove(in.sub.Subject, "", &in.sub)
		x.ownUnsubs.Add(1)
		x.left(nil, &in.sub)
	}
}

// has reports whether subject lies below one of the subscriptions.
func (all *pullInboxes) has(subject []byte) bool {
	if len(subject) < pullPrefix || !bytes.HasPrefix(subject, []byte(pullMark)) {
		return false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byPrefix[string(subject[:pullPrefix])] != nil
}
