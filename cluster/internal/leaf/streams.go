package leaf

import (
	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
)

// A leaf link belongs to one account. The remote interest in that account can also match stream imports of the
// account. The publishers are in other accounts, perhaps on other servers, so the interest tables of these accounts have the
// subscribers, too.

// importStreams connects the link with the stream imports of its account.
func (t *dialect) importStreams(l *link.Link) {
	j := t.joined.Load()
	// The cluster of the subscribers gets this interest, too: it may have publishers in the exporting account, and lack the import.
	origin := ""
	if !j.hub || j.isolated {
		origin = l.LeafOrigin()
	}
	t.bridge = delivery.NewBridge(l.Dispatcher, j.acc, l.Forwarder(j.acc), func(acc *delivery.Account, subject, queue string, weight int32) {
		b := link.Behind{Link: l, Cluster: origin, Weight: weight}
		link.TableOf(acc).SetBehind(l.Dispatcher, link.Interest{Subject: subject, Queue: queue}, b)
	})
	t.renewStreams(l)
}

// renewStreams follows a change of the account's stream imports.
func (t *dialect) renewStreams(l *link.Link) {
	acc := t.joined.Load().acc
	t.bridge.Renew(l.Dispatcher, func(set func(subject, queue string, weight int32)) {
		l.Forwarder(acc).Each(func(i link.Interest) {
			if !isServerSubject(i.Subject) {
				set(i.Subject, i.Queue, link.TableOf(acc).WeightBehind(l, i))
			}
		})
	})
}

// StreamsChanged implements link.Dialect.
func (t *dialect) StreamsChanged(l *link.Link, acc *delivery.Account) {
	if t.joined.Load().acc != acc {
		return
	}
	l.Dispatcher.Loop.Post(func() {
		if !l.IsClosing() {
			t.renewStreams(l)
			t.sendExtras(l)
		}
	})
}

// ImportsItself implements link.Dialect. If the other server has a second link, in the account that the message comes from, it
// probably has the same import and gets the message there.
func (*dialect) ImportsItself(l *link.Link, from *delivery.Account, sub *delivery.Subscription) bool {
	if sub.Queue != "" {
		return false
	}
	table := link.TableOf(from)
	for _, other := range table.Audience() {
		if other == l || other.Traits.Type != link.TypeLeafNode {
			continue
		}
		if other.Neighbour.Name == l.Neighbour.Name && other.Cluster == l.Cluster &&
			table.WeightBehind(other, link.Interest{Subject: sub.Subject}) > 0 {
			return true
		}
	}
	return false
}
