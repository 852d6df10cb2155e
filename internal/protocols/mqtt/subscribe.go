package mqtt

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/share"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/sublist"
)

// filter receives the messages of a topic filter. It sends those whose QoS ends up as 0; the broker sends the others.
// The filter's text is the sid of its subscription.
type filter struct {
	conn    *Conn
	options atomic.Pointer[broker.Subscription] // replaced by the connection's loop, or for it by the broker
}

// parentSuffix follows the text of "a/#" in the sid of its second subscription, the one to "a". No filter contains a tab.
const parentSuffix = "\tparent"

// OfClient reports whether a subscription belongs to an MQTT client.
func OfClient(sub *delivery.Subscription) bool {
	_, ok := sub.Via.(*filter)
	return ok
}

// Receive implements delivery.Receiver.
func (f *filter) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	c := f.conn
	o := f.options.Load()
	if o.QoS > 0 && c.brokerConn.Expiry > 0 && c.runner.defers(d, m, sub) {
		return false
	}
	if !wanted(m, sub) || (o.NoLocal && m.From == &c.client.Origin) || !c.client.Admits(d, m, sub) {
		return false
	}
	qos := uint8(0)
	detour := false
	if o.QoS > 0 {
		qos = message.QoS(m.Header())
	}
	if message.MayHaveFencingToken(m.HeaderLen) && c.runner.late(d, m) {
		return true // no other member of a group may get it instead
	}
	if c.recent.active.Load() {
		detour = c.recent.note(o.Filter, m, qos == 0)
	}
	if qos > 0 {
		return sub.Queue == "" || c.runner.pick(d, m, sub, qos)
	}
	header, payload := m.Content()
	head := c.service.scratch[d.Index].encoder.Head(
		&message.Message{Subject: m.Subject, Reply: m.Reply, Header: header, Payload: payload},
		&message.Delivery{
			Version: c.version, SubscriptionID: o.ID, PacketMax: c.packetMax,
			Retain: (o.RetainAsPublished || certificate(m.Subject)) && message.Retain(header),
		})
	if detour {
		return c.detour(d, m.From, head, payload)
	}
	return head != nil && d.QueueEncoded(c.client.Conn, head, payload, m.Buffer())
}

func (c *Conn) filterOf(text string) *filter {
	if sub := c.client.Subs[text]; sub != nil && !strings.HasSuffix(text, parentSuffix) {
		return sub.Via.(*filter)
	}
	return nil
}

func (c *Conn) onSubscribe(p *mqtt.Packet) {
	if c.deaf {
		return
	}
	id, _ := p.Properties.Get(mqtt.SubscriptionID)
	for all := p.Filters; ; {
		f, ok := all.Next()
		if !ok {
			break
		}
		if f.NoLocal && shared(string(f.Text)) {
			c.violation(mqtt.ProtocolError, "a shared subscription cannot have No Local")
			return
		}
	}
	j := &broker.Job{Conn: &c.brokerConn, Answer: mqtt.SubAck, ID: p.ID, Cost: jobCost}
	var changes []broker.Change
	c.complained = false
	c.recent.countSubscribe(1)
	for f, ok := p.Filters.Next(); ok; f, ok = p.Filters.Next() {
		sub := broker.Subscription{Filter: string(f.Text), ID: id.Number, QoS: f.QoS, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished}
		if c.bridge {
			sub.NoLocal, sub.RetainAsPublished = !shared(sub.Filter), true
		}
		if c.limits.DowngradeQoS2 {
			sub.QoS = min(sub.QoS, 1)
		}
		if c.limits.Streamless {
			sub.QoS = 0
		}
		existed := c.filterOf(sub.Filter) != nil
		retained := !shared(sub.Filter) && (f.RetainHandling == 0 || (f.RetainHandling == 1 && !existed))
		if retained { // before the first message can arrive
			c.recent.follow(sub.Filter)
		}
		old, was := c.dropSuspended(sub.Filter)
		code := mqtt.QuotaExceeded
		if existed || was || c.sessionExpiry() == 0 || !c.service.Full() {
			code = c.subscribe(sub)
		} else {
			c.complain(broker.NoMemory)
		}
		if was && code >= mqtt.UnspecifiedError {
			c.suspend(old)
		}
		j.Codes = append(j.Codes, code)
		j.Cost++
		if code < mqtt.UnspecifiedError {
			changes = append(changes, broker.Change{Subscription: sub, SendRetained: retained && !c.limits.Streamless})
			j.Cost += sub.Cost()
			c.watchStatus(sub.Filter, retained)
		} else if !existed {
			c.recent.forget(sub.Filter)
		}
	}
	// The broker has to know of a higher QoS first. Otherwise a message could be left to it before it wants the message.
	// The new options must also hold before the SUBACK leaves, and the broker may send that before this loop goes on.
	replace := c.replacements(changes)
	c.post(event{call: func(b *broker.Broker) { replace(); b.Subscribe(j, changes) }}, j.Cost)
	replace()
	c.greetStatus()
}

// replacements counts the new options of existing filters, and returns a function that sets them. Any goroutine may call
// that function. Only its first call has an effect, so it undoes no later SUBSCRIBE.
func (c *Conn) replacements(changes []broker.Change) func() {
	type replacement struct{ from, to *broker.Subscription }
	var all map[*filter]replacement
	for _, change := range changes {
		f := c.filterOf(change.Filter)
		sub := change.Subscription
		if f == nil {
			continue
		}
		r, again := all[f]
		if !again {
			if r.from = f.options.Load(); *r.from == sub {
				continue
			}
			r.to = r.from
		}
		if all == nil {
			all = map[*filter]replacement{}
		}
		c.filterBytes += sub.Cost() - r.to.Cost()
		all[f] = replacement{r.from, &sub}
	}
	return func() {
		for f, r := range all {
			f.options.CompareAndSwap(r.from, r.to)
		}
	}
}

func shared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// subscribe adds a filter, and returns its code for the SUBACK. Of a filter that exists, it only lowers the QoS to 0.
func (c *Conn) subscribe(sub broker.Subscription) mqtt.Code {
	parsed, ok := topic.ParseFilter(sub.Filter)
	if !ok {
		return mqtt.TopicFilterInvalid
	}
	subjects := c.allowed(parsed, sub.QoS)
	if subjects == nil {
		c.complain("Subscription Violation - Subject %q", parsed.Subject)
		return mqtt.NotAuthorized
	}
	if f := c.filterOf(sub.Filter); f != nil {
		more := sub.Cost() - f.options.Load().Cost()
		if c.filterBytes+more > broker.FilterBytesMax {
			return mqtt.QuotaExceeded
		}
		if sub.QoS == 0 {
			f.options.Store(&sub)
			c.filterBytes += more
		}
		return mqtt.Code(sub.QoS)
	}
	if !c.hasRoom(len(subjects)) || c.filters >= broker.FiltersMax || c.filterBytes+sub.Cost() > broker.FilterBytesMax {
		c.complain("maximum subscriptions exceeded")
		return mqtt.QuotaExceeded
	}
	f := &filter{conn: c}
	f.options.Store(&sub)
	if c.client.SubscribeVia(subjects[0], parsed.Group, sub.Filter, f) == nil {
		return mqtt.TopicFilterInvalid
	}
	if len(subjects) == 2 {
		c.client.SubscribeVia(subjects[1], parsed.Group, sub.Filter+parentSuffix, f)
	}
	c.filters, c.filterBytes = c.filters+1, c.filterBytes+sub.Cost()
	return mqtt.Code(sub.QoS)
}

// hasRoom reports whether the client may have n further subscriptions.
func (c *Conn) hasRoom(n int) bool {
	return (c.limits.Subscriptions < 0 || int64(len(c.client.Subs)+n) <= c.limits.Subscriptions) && (n <= 0 || c.client.HasMemoryFor(n))
}

// allowed returns the subjects of a filter that the client may have, or nil if it may not have the filter. "a/#" needs the
// permission for "a.>", and leaves out "a" without the permission for that. A member of a group needs both, because it would
// take messages from the others.
func (c *Conn) allowed(f topic.Filter, qos uint8) []string {
	subjects := f.Subjects()
	rules := c.client.Rules()
	switch {
	case share.Name(f.Group) == "_sys_", c.limits.Tokens > 0 && sublist.NumTokens(f.Subject) > c.limits.Tokens:
		return nil
	case rules == nil:
		return subjects
	case qos > 0 && broker.DeniesQoS(rules), !rules.MaySubscribe(f.Subject, f.Group):
		return nil
	case len(subjects) == 1 || rules.MaySubscribe(subjects[1], f.Group):
		return subjects
	case f.Group != "":
		return nil
	}
	return subjects[:1]
}

// complain logs the first refused filter of a packet. One packet may have a hundred thousand.
func (c *Conn) complain(format string, args ...any) {
	if !c.complained {
		c.complained = true
		c.client.Errorf(format, args...)
	}
}

// unsubscribe drops a filter, and reports whether it existed.
func (c *Conn) unsubscribe(text string) bool {
	f := c.filterOf(text)
	if f == nil {
		_, was := c.dropSuspended(text)
		return was
	}
	c.filters--
	c.filterBytes -= f.options.Load().Cost()
	c.client.DropSub(c.client.Subs[text])
	if c.status != nil {
		delete(c.status.filters, text)
	}
	if parent := c.client.Subs[text+parentSuffix]; parent != nil {
		c.client.DropSub(parent)
	}
	return true
}

func (c *Conn) onUnsubscribe(p *mqtt.Packet) {
	j := &broker.Job{Conn: &c.brokerConn, Answer: mqtt.UnsubAck, ID: p.ID, Cost: jobCost}
	var dropped []string
	for f, ok := p.Filters.Next(); ok; f, ok = p.Filters.Next() {
		code := mqtt.NoSubscriptionExisted
		if text := string(f.Text); c.unsubscribe(text) {
			c.recent.forget(text)
			code = mqtt.Success
			dropped = append(dropped, text)
			j.Cost += len(text)
		}
		j.Codes = append(j.Codes, code)
		j.Cost++
	}
	c.post(event{call: func(b *broker.Broker) { b.Unsubscribe(j, dropped) }}, j.Cost)
}

// subscribeOrSuspend adds a filter that the session has already.
func (c *Conn) subscribeOrSuspend(sub broker.Subscription) {
	if c.subscribe(sub) >= mqtt.UnspecifiedError {
		c.suspend(sub)
		return
	}
	c.watchStatus(sub.Filter, true)
}

// suspend notes a filter that stays in the session, but gets no messages.
func (c *Conn) suspend(sub broker.Subscription) {
	if c.suspended == nil {
		c.suspended = make(map[string]broker.Subscription)
	}
	c.suspended[sub.Filter] = sub
	c.filters++
	c.filterBytes += sub.Cost()
}

func (c *Conn) dropSuspended(text string) (sub broker.Subscription, ok bool) {
	if sub, ok = c.suspended[text]; ok {
		delete(c.suspended, text)
		c.filters, c.filterBytes = c.filters-1, c.filterBytes-sub.Cost()
	}
	return sub, ok
}

func (c *Conn) suspendedFilters() []string {
	if len(c.suspended) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(c.suspended))
}

// Review applies the client's new permissions. It returns the filters that it has suspended.
func (c *Conn) Review() (lost []string) {
	if c.stage < awaitingSession || c.deaf {
		return nil
	}
	c.client.ReviewSubs()
	c.limits = c.session.Limits()
	c.complained = true
	earlier := c.suspendedFilters()
	for _, text := range slices.Sorted(maps.Keys(c.client.Subs)) {
		f := c.filterOf(text)
		if f == nil {
			continue
		}
		parsed, _ := topic.ParseFilter(text)
		switch subjects, parent := c.allowed(parsed, f.options.Load().QoS), c.client.Subs[text+parentSuffix]; {
		case subjects == nil:
			c.unsubscribe(text)
			c.suspend(*f.options.Load())
			lost = append(lost, text)
		case len(subjects) == 1 && parent != nil:
			c.client.DropSub(parent)
		case len(subjects) == 2 && parent == nil && c.hasRoom(1):
			c.client.SubscribeVia(subjects[1], parsed.Group, text+parentSuffix, f)
		}
	}
	for _, text := range earlier {
		sub, _ := c.dropSuspended(text)
		c.subscribeOrSuspend(sub)
	}
	rules := c.client.Rules()
	denied := c.suspendedFilters()
	will := c.brokerConn.Will == nil || c.mayStoreWill()
	c.runner.run(func(b *broker.Broker) {
		b.Review(&c.brokerConn, rules, denied)
		b.AllowWill(&c.brokerConn, will)
	})
	c.greetStatus()
	return lost
}
