package raft

import (
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/fields"
)

// keptLog keeps the records of one replica.
type keptLog struct {
	*member
	records [][]byte
}

func (l *keptLog) Append(head, body []byte) Mark {
	l.records = append(l.records, slices.Concat(head, body))
	return l.member.Append(head, body)
}

// Many groups get one large entry each, one after the other. A recovery holds no more than a few of these.
func TestRecoveryHoldsLittleOfManyGroups(t *testing.T) {
	t.Run("no checkpoints", func(t *testing.T) { recoverManyGroups(t, false) })
	t.Run("checkpoints that are not stored yet", func(t *testing.T) { recoverManyGroups(t, true) })
}

func recoverManyGroups(t *testing.T, checkpoints bool) {
	const groups, size, budget = 60, 100_000, 250_000
	c := newTrio(t, 0)
	logs := map[*member][]*keptLog{}
	for g := range GroupID(groups) {
		voters := []ReplicaID{NewReplicaID(1, 0), NewReplicaID(2, 0), NewReplicaID(3, 0)}
		for _, m := range c.members {
			m.shard.options.ShardBytes, m.shard.options.WindowBytes = budget, budget
			log := &keptLog{member: m}
			if _, err := m.shard.Found(Spec{Group: g + 1, Replica: NewReplicaID(m.id, 0), Machine: m, Log: log}, voters); err != nil {
				t.Fatal(err)
			}
			logs[m] = append(logs[m], log)
		}
		c.run(50 * ms)
		if _, err := c.members[0].shard.Replica(g + 1).Propose(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		c.run(time.Second / 4)
		for i := 0; checkpoints && i < len(c.members); i++ {
			if _, err := c.members[i].shard.Replica(g + 1).BeginCheckpoint(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for m, list := range logs {
		held, applied := 0, 0
		for _, log := range list {
			rec := NewRecovery(nil, func(e Entry) { applied += len(e.Data) })
			for _, record := range log.records {
				rec.Record(record)
			}
			if err := rec.Finish(); err != nil {
				t.Fatal(err)
			}
			held += rec.usage.bytes()
		}
		if held > 3*budget || applied+held < groups*size {
			t.Errorf("server %d: the recoveries hold %d bytes, and have applied %d", m.id, held, applied)
		}
	}
}

func TestRecordOfProgress(t *testing.T) {
	f := func(serial, applied, base uint64, wantApplied Index, fails bool) {
		t.Helper()
		rec := NewRecovery(nil, func(Entry) {})
		for _, record := range logOf("e2/1 u3/1") { // the serial numbers 1 to 3
			rec.Record(record)
		}
		rec.Record(fields.Append(nil, recordLost, serial, lostNothing, applied, base))
		if got, _ := rec.Applied(); got != wantApplied || (rec.Finish() != nil) != fails {
			t.Errorf("serial %d, applied %d, base %d: applied %d, error %v", serial, applied, base, got, rec.Finish())
		}
	}
	f(3, 3, 2, 3, false)
	f(2, 2, 2, 1, false) // a checkpoint replaces it
	f(4, 3, 2, 1, true)  // a record is missing
	f(3, 4, 2, 1, true)
	f(3, 2, 3, 1, true)
}
