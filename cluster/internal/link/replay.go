package link

import (
	"maps"
	"slices"

	"peregrine/internal/delivery"
)

// ReplayInterest calls each for the remote interest of the link, and then done. Much interest takes many turns, and
// interest that ends meanwhile is left out. If the link ends first, done is not called. It runs on the link's loop.
func (l *Link) ReplayInterest(each func(acc *delivery.Account, i Interest, cluster string), done func()) {
	p := &replay{l: l, each: each, done: done, forwarders: slices.Collect(maps.Values(l.forwarders))}
	p.resume()
}

// replay is the remote interest that ReplayInterest still has to report.
type replay struct {
	l          *Link
	each       func(acc *delivery.Account, i Interest, cluster string)
	done       func()
	forwarders []*Forwarder // forwarders that have not begun
	fw         *Forwarder   // of the present account
	subjects   []uint64     // keys of fw.interest.subjects that come next
	subs       []string     // keys of fw.interest.subs that come next
}

// resume reports further interest for one turn. It leaves out interest that has ended.
func (p *replay) resume() {
	l := p.l
	for !l.closing {
		switch {
		case len(p.subjects) > 0:
			for subject := range p.fw.acc.Interest.WithKey(p.subjects[0], p.fw.interest.plain) {
				p.each(p.fw.acc, Interest{Subject: subject}, "")
			}
			p.subjects = p.subjects[1:]
		case len(p.subs) > 0:
			if key := p.subs[0]; p.fw.interest.subs[key] != nil {
				i, cluster := cutInterestKey(key)
				p.each(p.fw.acc, i, cluster)
			}
			p.subs = p.subs[1:]
		case len(p.forwarders) > 0:
			p.fw = p.forwarders[0]
			p.forwarders = p.forwarders[1:]
			p.subjects = slices.Collect(maps.Keys(p.fw.interest.subjects))
			p.subs = slices.Collect(maps.Keys(p.fw.interest.subs))
		default:
			p.done()
			return
		}
		if l.Dispatcher.Loop.Overdue() {
			l.Dispatcher.Loop.Later(p.resume)
			return
		}
	}
}
