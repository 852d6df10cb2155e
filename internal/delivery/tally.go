package delivery

import (
	"peregrine/account"
	"peregrine/codec"
)

// tally counts the messages of one read, so that the shared counters are updated once
// for the whole read.
type tally struct {
	inMsgs, inBytes, outMsgs, outBytes int64
	exported                           counted // messages delivered in other accounts, which have counted them already
}

// counted is a number of messages and a number of bytes.
type counted struct{ msgs, bytes int64 }

// own returns the delivered messages that no other account has counted.
func (t *tally) own() counted {
	return counted{t.outMsgs - t.exported.msgs, t.outBytes - t.exported.bytes}
}

// attribute counts, for acc, the messages delivered since before was read.
func (d *Dispatcher) attribute(acc *Account, before counted) {
	t := &d.tally
	now := t.own()
	k, more := acc.Loop(d.Index), counted{now.msgs - before.msgs, now.bytes - before.bytes}
	account.Bump(&k.OutMsgs, more.msgs)
	account.Bump(&k.OutBytes, more.bytes)
	t.exported.msgs += more.msgs
	t.exported.bytes += more.bytes
}

// PublishTally adds the tally to the counters of the loop, of the origin's account and
// of the origin, and clears it. On the loop.
func (d *Dispatcher) PublishTally(c *Origin) {
	t := &d.tally
	if t.inMsgs == 0 && t.outMsgs == 0 {
		return
	}
	account.Bump(&c.InMsgs, t.inMsgs)
	account.Bump(&c.InBytes, t.inBytes)
	if c.Owner != nil {
		k := &c.Account.Loop(d.Index).Links[c.Kind]
		account.Bump(&k.InMsgs, t.inMsgs)
		account.Bump(&k.InBytes, t.inBytes)
	}
	d.flushTally(c.Account)
}

// flushTally adds the tally to the counters of the loop and of acc, and clears it.
func (d *Dispatcher) flushTally(acc *Account) {
	t := &d.tally
	own := t.own()
	account.Bump(&d.counters.OutMsgs, t.exported.msgs)
	account.Bump(&d.counters.OutBytes, t.exported.bytes)
	for _, k := range [...]*account.Counters{d.counters, acc.Loop(d.Index)} {
		account.Bump(&k.InMsgs, t.inMsgs)
		account.Bump(&k.InBytes, t.inBytes)
		account.Bump(&k.OutMsgs, own.msgs)
		account.Bump(&k.OutBytes, own.bytes)
	}
	*t = tally{}
	for kind := range d.linkTallies {
		d.flushAcross(account.LinkKind(kind))
	}
}

// linkTally counts messages of one account that went to other servers. The tally has them, too.
type linkTally struct {
	acc *Account
	counted
}

// crossed counts messages that go to another server.
func (d *Dispatcher) crossed(e *Envelope, msgs, bytes int64) {
	a := &d.linkTallies[e.Kind]
	if a.acc != e.Account {
		d.flushAcross(e.Kind)
		a.acc = e.Account
	}
	a.msgs += msgs
	a.bytes += bytes
}

func (d *Dispatcher) flushAcross(kind account.LinkKind) {
	if a := &d.linkTallies[kind]; a.msgs > 0 {
		k := &a.acc.Loop(d.Index).Links[kind]
		account.Bump(&k.OutMsgs, a.msgs)
		account.Bump(&k.OutBytes, a.bytes)
		a.counted = counted{}
	}
}

// Count counts a received message.
func (d *Dispatcher) Count(f *codec.Frame) {
	d.tally.inMsgs++
	d.tally.inBytes += int64(f.Size)
}
