package delivery

// Receiver takes messages for a subscription that does not belong to a client.
// Receivers are imports of other accounts, the server's own handlers, streams, and
// links to other servers.
type Receiver interface {
	// Receive takes m, which is borrowed. It runs on the publisher's loop, whose
	// dispatcher is d, and reports whether it took the message. It must not wait. It
	// must not publish either, because the caller is still using the state of d.
	Receive(d *Dispatcher, m *Message, sub *Subscription) bool
}

// RunReceiver is a Receiver that can take several messages at once. Other
// receivers get the messages of a run one by one.
type RunReceiver interface {
	Receiver
	// Repeats reports whether Receive would treat all messages with m's control line
	// alike.
	Repeats(d *Dispatcher, m *Message) bool
	// ReceiveRun takes a run. The message before it, for which Repeats was true, has
	// been delivered.
	ReceiveRun(d *Dispatcher, r *Run)
}

// Listener is a subscription of a Receiver in an account.
type Listener struct {
	acc *Account
	sub Subscription
}

// Listen subscribes r to subject in acc, in a queue group unless group is empty. Any
// goroutine.
//
// Errors: a subject that cannot be subscribed to.
func Listen(acc *Account, subject, group string, r Receiver) (*Listener, error) {
	l := &Listener{acc: acc}
	if err := l.open(subject, group, r); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *Listener) open(subject, group string, r Receiver) error {
	l.sub.Via = r
	l.sub.Subject = subject
	l.sub.Queue = group
	if h := ExchangeOf(l.acc).hub; h.Running() {
		l.sub.Created = CoarseTime(h.dispatchers[0].Loop.Clock())
	}
	if err := l.acc.Interest.Insert(subject, group, 0, 1, &l.sub); err != nil {
		return err
	}
	x := ExchangeOf(l.acc)
	x.hub.traceOwn("SUB %s %s", subject, group)
	x.ownSubs.Add(1)
	x.joined(nil, &l.sub)
	return nil
}

// Close ends the subscription. A message that was matched before may still reach the
// receiver. Any goroutine; repeated calls do nothing.
func (l *Listener) Close() {
	if !l.sub.closed.Swap(true) {
		ExchangeOf(l.acc).followers.drop(l)
		l.acc.Interest.Remove(l.sub.Subject, l.sub.Queue, &l.sub)
		ExchangeOf(l.acc).ownUnsubs.Add(1)
		ExchangeOf(l.acc).left(nil, &l.sub)
	}
}
