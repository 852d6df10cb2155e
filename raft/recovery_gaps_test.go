package raft

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/base/fields"
)

// logOf turns words into the records of a replica: v3 is a vote in term 3, e5/3 the entry 5 of term 3, which commits the one
// before it, and u5/3 one that commits nothing. ! is the record of Vouch. A word after - is missing.
func logOf(words string) (records [][]byte) {
	first := appendMembers(fields.Append(nil, recordFirst, 1, stateVersion, 1, uint64(NewReplicaID(1, 0)), 1, 1, 0, 1, 1, 1),
		Members{Voters: []ReplicaID{NewReplicaID(1, 0)}})
	records, serial := append(records, appendEntries(first, nil)), uint64(1)
	for word := range strings.FieldsSeq(words) {
		word, missing := strings.CutPrefix(word, "-")
		var a, b uint64
		_, _ = fmt.Sscanf(word[1:], "%d/%d", &a, &b) // a vote has one number
		if word != "!" {
			serial++
		}
		record := map[byte][]byte{
			'!': fields.Append(nil, recordLost, serial),
			'v': fields.Append(nil, recordVote, serial, a, 0),
			'e': fields.Append(nil, recordEntry, serial, a, b, 0, 1, a, 7),
			'u': fields.Append(nil, recordEntry, serial, a, b, 0, a, a, 7),
		}[word[0]]
		if missing {
			record = nil
		}
		records = append(records, record)
	}
	return records
}

func TestRecoveryPassesGaps(t *testing.T) {
	f := func(words, want string, wantErr error) {
		t.Helper()
		var got []string
		rec := NewRecovery(nil, func(e Entry) { got = append(got, fmt.Sprintf("%d/%d", e.Index, e.Term)) })
		rec.PassGaps(func() { got = append(got, "gap") })
		for _, record := range logOf(words) {
			if record == nil {
				rec.Damage()
			} else {
				rec.Record(record)
			}
		}
		err := rec.Finish()
		rec.Salvage()
		if !errors.Is(err, wantErr) || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, %v; want %q, %v", words, got, err, want, wantErr)
		}
	}
	f("e2/1 e3/1 e4/1", "2/1 3/1 4/1", nil)
	f("e2/1 -e3/1 e4/1 -e5/1 -e6/1 e7/1", "2/1 gap 4/1 gap 7/1", ErrLostState)
	f("e2/1 -e3/1 u4/1 u5/1 v2 e5/2", "2/1 gap 4/1 5/2", ErrLostState)

	// The missing records may have replaced the entries before them.
	f("e2/1 u3/1 -v2 -e3/2 e4/2", "gap 4/2", ErrLostState)
	f("e2/1 e3/1 v2 -e3/2 -e4/2 e5/2", "2/1 gap 5/2", ErrLostState)
	// They are too few for that.
	f("e2/1 e3/1 -v2 e4/2", "2/1 3/1 4/2", ErrLostState)
	f("e2/1 e3/1 v2 -e4/2 e5/2", "2/1 3/1 gap 5/2", ErrLostState)

	// Vouching ends a doubt, hides no loss, and may be lost itself.
	f("e2/1 -!", "2/1", ErrLostState)
	f("e2/1 -! !", "2/1", nil)
	f("e2/1 -! e3/1", "2/1 3/1", nil)
	f("e2/1 -e3/1 !", "2/1", ErrLostState)
	f("e2/1 -v2 !", "2/1", ErrLostState)
}
