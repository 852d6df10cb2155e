package leaf

import (
	"peregrine/cluster/internal/link"
	"peregrine/delivery"
)

// CloseYoungest closes the youngest leaf nodes of an account, at most count of them, because the account has too many.
func (n *Nodes) CloseYoungest(acc *delivery.Account, count int64) {
	for l, t := range n.conns.NewestFirst() {
		if count <= 0 {
			return
		}
		if j := t.joined.Load(); t.dial != nil || j == nil || j.acc != acc {
			continue
		}
		count--
		l.Dispatcher.Loop.Post(func() { l.Refuse(link.TooManyConnections, tooManyText) })
	}
}

// tooManyText tells a leaf node that its account has no room for it.
const tooManyText = "maximum account active connections exceeded"
