package leader

import "peregrine/jetstream/internal/base/directory"

// interestCache caches the results of Namespace.Listening in the current turn. The messages of a consumer go to its pull
// requests in rotation, so a turn asks for the same subjects again and again.
type interestCache [256]struct {
	turn      uint64
	account   *directory.Account
	subject   string
	listening bool
}

func (c *interestCache) listening(turn uint64, account *directory.Account, subject string) bool {
	var hash uint32
	for _, b := range []byte(subject[max(len(subject)-12, 0):]) { // inboxes differ at their ends
		hash = hash*31 + uint32(b)
	}
	e := &c[hash%uint32(len(c))]
	if e.turn != turn || e.account != account || e.subject != subject {
		e.turn = turn
		e.account = account
		e.subject = subject
		e.listening = account.Namespace.Listening(subject)
	}
	return e.listening
}
