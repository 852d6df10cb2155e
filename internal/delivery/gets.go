package delivery

import (
	"bytes"

	"peregrine/codec"
	"peregrine/internal/seams/peers"
	"peregrine/sublist"
)

// A client of a JetStream cluster reads its own writes. The acknowledgements of its writes and its direct gets both pass
// this package, which shows them to JetStream, see peers.Writes.

// WatchWrites shows acknowledgements and direct gets to w from now on. nil ends that. Any goroutine may call it.
func (h *Hub) WatchWrites(w peers.Writes) {
	if w == nil {
		h.writes.Store(nil)
		return
	}
	h.writes.Store(&w)
}

// noteAcknowledgement reports whether a message from another server acknowledges a publish.
func (d *Dispatcher) noteAcknowledgement(acc *Account, f *codec.Frame) bool {
	w := d.hub.writes.Load()
	return w != nil && (*w).Acknowledged(acc.Name, f.Payload)
}

// offerGet offers a direct get from a local client to the replica on this server, and reports whether the replica has taken
// it. Otherwise it prepares the header with which the get goes to another server.
func (d *Dispatcher) offerGet(m *Message, g *sublist.Group[Subscription]) bool {
	w := d.hub.writes.Load()
	if w == nil || m.From == nil || m.From.Owner != nil || !bytes.HasPrefix(m.Subject, []byte(peers.GetPrefix)) {
		return false
	}
	first := g.Pick(d.Random()) // this server may have a replica and a mirror
	for i := range g.Members {
		sub := g.Members[(first+i)%len(g.Members)]
		if sub.Client == nil && !sub.Remote && d.offer(m, sub) {
			return true
		}
	}
	acc := m.From.Account
	if m.hop != nil {
		acc = m.hop.into
	}
	if acc == nil {
		return false
	}
	for len(d.stamps) <= d.depth {
		d.stamps = append(d.stamps, nil)
	}
	if cap(d.stamps[d.depth]) > roomMax {
		d.stamps[d.depth] = nil
	}
	header, _ := m.Content()
	d.stamps[d.depth] = (*w).AppendHeader(d.stamps[d.depth][:0], acc.Name, m.Subject, header)
	m.stamped = len(d.stamps[d.depth]) > 0
	return false
}
