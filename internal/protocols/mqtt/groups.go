package mqtt

import (
	"slices"
	"strings"

	"peregrine/delivery"
	"peregrine/internal/base/share"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/sublist"
)

// groups decides who chooses the member of a queue group for a message of QoS 1 or 2, on a server with links. The
// broker chooses if all members are stored sessions; see broker/shared.go. A loop owns it.
type groups struct {
	conn         *Conn // is publishing
	mark, prefix string
	subject      []byte
	markers      delivery.Receivers
	serves       func(*delivery.Message, *queueGroup, deliverer) bool // serve as a value, made once
}

type (
	queueGroup = sublist.Group[delivery.Subscription]
	deliverer  = func(*delivery.Dispatcher, *delivery.Message, *queueGroup) bool
)

// begin prepares the next message of c. The caller resets Dispatcher.Groups afterwards.
func (g *groups) begin(c *Conn, mark string) {
	if g.conn = c; g.mark != mark {
		g.mark, g.prefix, g.serves = mark, broker.MarkerPrefix(mark), g.serve
	}
	c.client.Dispatcher.Groups = g.serves
}

// serve leaves a group of stored sessions to the broker. It tells the broker about any other group that takes the message.
func (g *groups) serve(m *delivery.Message, group *queueGroup, deliver deliverer) bool {
	c := g.conn
	own := m.From == &c.client.Origin && !m.Imported()
	if deliver == nil { // the NATS group with its share name has had the turn
		if j := c.scratch().job; own && slices.Contains(j.Routed, share.Name(group.Name)) {
			j.Routed = append(j.Routed, group.Name)
		}
		return true
	}
	if own && g.marked(m.Subject, group.Name) >= weight(group) {
		return true
	}
	taken := deliver(c.client.Dispatcher, m, group)
	if j := c.scratch().job; own && taken {
		j.Routed = append(j.Routed, group.Name)
	}
	return taken
}

// marked returns the number of markers for a message to a group.
func (g *groups) marked(subject []byte, group string) int {
	g.subject = append(append(g.subject[:0], g.prefix...), subject...)
	g.conn.client.Account.Interest.Match(g.subject, &g.markers)
	for i := range g.markers.Groups {
		if name, ok := strings.CutSuffix(g.markers.Groups[i].Name, broker.MarkerSuffix); ok && name == group {
			return weight(&g.markers.Groups[i])
		}
	}
	return 0
}

// weight returns the number of subscribers of a group, on all servers.
func weight(group *queueGroup) (n int) {
	if len(group.Weights) == 0 {
		return len(group.Members)
	}
	for _, w := range group.Weights {
		n += int(w)
	}
	return n
}

// marker is the receiver of a subscription that is only counted.
type marker struct{}

// Receive implements delivery.Receiver.
func (marker) Receive(*delivery.Dispatcher, *delivery.Message, *delivery.Subscription) bool {
	return false
}
