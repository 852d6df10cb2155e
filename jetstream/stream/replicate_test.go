package stream

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/jetstream/store"
)

// listKeeper keeps ids, as a stream does that has got replicas at a sequence.
type listKeeper struct {
	from store.Seq
	ids  []keptID
}

type keptID struct {
	id  string
	seq store.Seq
	at  int64
}

func (k *listKeeper) KeptFrom() store.Seq { return k.from }

func (k *listKeeper) KeepID(id []byte, seq store.Seq, at, _ int64) {
	k.ids = append(k.ids, keptID{string(id), seq, at})
}

func (k *listKeeper) KeptIDs(visit func([]byte, store.Seq, int64)) {
	for _, x := range k.ids {
		visit([]byte(x.id), x.seq, x.at)
	}
}

// The next leader knows the ids from the time without replicas, whenever their messages were removed.
func TestReplicateKeepsIDs(t *testing.T) {
	h, ids := begin(t, nil), []string{"before", "after", "never"}
	for i, id := range ids {
		h.pub(fmt.Sprintf(`{"seq":%d}`, i+1), "a", "", "Nats-Msg-Id: "+id)
	}
	remove := func(seq store.Seq) {
		if err := h.s.messages.Remove(seq); err != nil {
			t.Fatal(err)
		}
	}
	k := &listKeeper{from: 4}
	remove(1)
	h.s.Replicate(k)
	remove(2)
	h.s.Close()
	var err error
	if h.s, err = New(Options{Config: h.s.config, Messages: h.s.messages, IDs: k}, h.now); err != nil {
		t.Fatal(err)
	}
	learn(t, h.s)
	for i, id := range ids {
		h.pub(fmt.Sprintf(`{"seq":%d,"duplicate": true}`, i+1), "a", "", "Nats-Msg-Id: "+id)
	}
	if n := strings.Count(string(h.s.ids.chunks[0].list), "never"); n != 1 {
		t.Errorf("an id is %d times in memory", n)
	}
}

func TestReplicateKeepsOnlyTheNewestIDs(t *testing.T) {
	h, k, id := begin(t, nil), &listKeeper{}, make([]byte, idChunkMost)
	const n = idsHandedOver/idChunkMost + 100
	for seq := range store.Seq(n) {
		h.s.ids.add(fmt.Append(id, seq), seq+1, h.now)
	}
	h.s.Replicate(k)
	if len(k.ids) > n-100 || len(k.ids) < n-102 || k.ids[len(k.ids)-1].seq != n {
		t.Errorf("%d of %d ids are kept", len(k.ids), n)
	}
}

func TestAtomicBatchesOfAReplicatedStreamAreBounded(t *testing.T) {
	h, large := begin(t, atomicStream), strings.Repeat("x", 3000)
	part := func(want, id string, seq int, payload string, more ...string) {
		t.Helper()
		h.pub(want, "a", payload, append(more, "Nats-Batch-Id: "+id, fmt.Sprint("Nats-Batch-Sequence: ", seq))...)
	}
	const others = replicatedBatchBytes - 4000
	h.s.batches.bytes = others
	part("empty", "alone", 1, large)
	part("empty", "alone", 2, large)
	h.s.Replicate(testKeeper{})
	part("10210", "alone", 3, "", eob)
	part("empty", "first", 1, large)
	part("10210", "second", 1, large)
	part(`"count":2`, "first", 2, "", commit)
	if h.s.batches.bytes != others {
		t.Errorf("%d bytes stay", h.s.batches.bytes-others)
	}
}
