package delivery

import "hash/maphash"

// Ledger tracks the subscriptions of an account that belong to this server, so that links can tell other servers about
// them. Imports of services are left out, because a server applies its imports before it sends a message on. Calls come
// from any goroutine, after the change; d is the dispatcher of the caller's loop, or nil if the caller is on no loop.
type Ledger interface {
	Joined(d *Dispatcher, subject, queue string)
	Left(d *Dispatcher, subject, queue string, count int32)
	// Drain keeps the messages that the loop of d has sent to other servers ahead of later ones of other loops. It runs on that loop.
	Drain(d *Dispatcher)
}

// States of a subscription in the ledger of its account. The owner of the subscription and CountSubscriptions may change
// it at the same time:
//
//	0 ─▶ ledgerDue ─▶ ledgerBusy ─▶ ledgerDone ─▶ 0
const (
	ledgerDue  = 1 + iota // the ledger has yet to be notified
	ledgerBusy            // a caller is notifying the ledger, and also reports the end of the subscription if it ends meanwhile
	ledgerDone
)

// Dormant reports whether the hub is in the state of HubConfig.Dormant.
func (h *Hub) Dormant() bool { return h.dormant.Load() }

// counts reports whether the ledger tracks the subscriptions.
func (x *Exchange) counts() bool { return x.ledger != nil && !x.hub.dormant.Load() }

// joined tells the ledger of the account that a subscription has begun. It is in the account's interest already.
func (x *Exchange) joined(d *Dispatcher, sub *Subscription) {
	sub.inLedger.Store(ledgerDue)
	if x.counts() {
		x.count(d, sub)
	}
}

// count tells the ledger of a subscription, unless somebody else does or it has ended.
func (x *Exchange) count(d *Dispatcher, sub *Subscription) {
	if !sub.inLedger.CompareAndSwap(ledgerDue, ledgerBusy) {
		return
	}
	x.ledger.Joined(d, sub.Subject, sub.ledgerQueue())
	if !sub.inLedger.CompareAndSwap(ledgerBusy, ledgerDone) {
		x.ledger.Left(d, sub.Subject, sub.ledgerQueue(), 1)
	}
}

// uncount reports whether the caller has to tell the ledger that a subscription has ended. It has left the account's interest already.
func (x *Exchange) uncount(sub *Subscription) bool {
	return x.counts() && sub.inLedger.Swap(0) == ledgerDone
}

// left tells the ledger of the account that a subscription has ended.
func (x *Exchange) left(d *Dispatcher, sub *Subscription) {
	if x.uncount(sub) {
		x.ledger.Left(d, sub.Subject, sub.ledgerQueue(), 1)
	}
}

// CountSubscriptions ends the state of HubConfig.Dormant: the ledgers are notified of all subscriptions that exist, and of
// all further changes. accounts returns every account that may have subscriptions. It must not be called on a loop.
func (h *Hub) CountSubscriptions(accounts func() []*Account) {
	if !h.dormant.Swap(false) {
		return
	}
	for _, acc := range accounts() {
		x := ExchangeOf(acc)
		acc.Interest.Range(func(_, _ string, sub *Subscription) bool {
			x.count(nil, sub)
			return true
		})
	}
}

// Ledger returns what HubConfig.NewLedger has made for the account.
func (x *Exchange) Ledger() Ledger { return x.ledger }

// Home returns the dispatcher on whose loop Publish delivers messages in acc. Work that is posted
// to that loop before a call of Publish comes before the message. It must not be called before
// the loops run. It is never a loop for links, which has to stay free for heartbeats.
func (h *Hub) Home(acc *Account) *Dispatcher {
	return h.dispatchers[maphash.String(internalSeed, acc.Name)%uint64(h.homes)]
}
