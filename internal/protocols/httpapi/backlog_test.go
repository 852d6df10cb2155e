package httpapi

import "testing"

func TestBacklogIsReadWhenNoMessageIsMissing(t *testing.T) {
	// The stream has the sequences 1 to 3. Its writer stays ahead, so each delivery has two messages pending.
	f := func(want uint64, sequences ...uint64) {
		t.Helper()
		b := backlog{last: 3, unread: 3}
		for _, sequence := range sequences {
			if b.count(delivery{sequence: sequence, pending: 2}) {
				if sequence != want {
					t.Errorf("%v is read at %d, want %d", sequences, sequence, want)
				}
				return
			}
		}
		t.Errorf("%v is never read", sequences)
	}
	f(3, 1, 2, 3, 4)
	f(5, 1, 3, 4, 5, 6)
	f(6, 1, 2, 4, 5, 6, 7)
	f(7, 1, 3, 5, 6, 7, 8)
}
