package leaf

import (
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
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

// EndLogins closes the links of leaf nodes that have logged in to an account and may not stay. judge runs on the loop
// of each link. It returns the reason for closing, or "" if the link stays, and the text of an -ERR line, or "".
func (n *Nodes) EndLogins(accountName string, judge func(*account.Identity) (why link.Reason, text string)) {
	for l, t := range n.conns.All() {
		if j := t.joined.Load(); t.dial != nil || j == nil || j.acc.Name != accountName {
			continue
		}
		l.Dispatcher.Loop.Post(func() {
			if why, text := judge(l.Who); why != "" && !l.IsClosing() {
				l.Refuse(why, text)
			}
		})
	}
}

// authenticationExpired ends the link of a leaf node whose user has expired.
const authenticationExpired link.Reason = "Authentication Expired"

// armExpiry ends a link that is ready when its login expires.
func (t *dialect) armExpiry(l *link.Link) {
	if l.Who != nil && !l.Who.Expires.IsZero() {
		t.expect(l, max(time.Until(l.Who.Expires), 0), authenticationExpired, "User Authentication Expired")
	}
}
