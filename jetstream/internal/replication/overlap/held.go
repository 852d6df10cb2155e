package overlap

import (
	"bytes"
	"container/list"

	"peregrine/jetstream/internal/shard/host"
)

// takenSet counts the fingerprints from the leader whose messages have not arrived here.
type takenSet map[uint64]int

// remove reports whether the leader has taken a message. Each of its notes counts once.
func (t takenSet) remove(sum uint64) bool {
	n := t[sum]
	if n > 1 {
		t[sum]--
	} else {
		delete(t, sum)
	}
	return n > 0
}

// heldItems has the messages that the leader has not taken so far. The zero value is empty.
type heldItems struct {
	order list.List                  // of *host.Item, oldest first
	bySum map[uint64][]*list.Element // those that only one leader may take, oldest first

	bytes, publishBytes int64
}

// add copies an item. sum is its fingerprint, if it has one.
func (h *heldItems) add(i *host.Item, sum uint64) {
	own := *i
	own.Data = bytes.Clone(i.Data)
	e := h.order.PushBack(&own)
	h.count(i, 1)
	if !onlyOnce(i) {
		return
	}
	if h.bySum == nil {
		h.bySum = map[uint64][]*list.Element{}
	}
	h.bySum[sum] = append(h.bySum[sum], e)
}

// remove removes the oldest item with a fingerprint, and reports whether there was one.
func (h *heldItems) remove(sum uint64) bool {
	same := h.bySum[sum]
	if len(same) == 0 {
		return false
	}
	h.count(h.order.Remove(same[0]).(*host.Item), -1)
	if len(same) == 1 {
		delete(h.bySum, sum)
	} else {
		same[0] = nil
		h.bySum[sum] = same[1:]
	}
	return true
}

func (h *heldItems) count(i *host.Item, sign int64) {
	h.bytes += sign * i.Size()
	if i.Kind == host.ItemPublish {
		h.publishBytes += sign * i.Size()
	}
}

// takeAll removes all items, and returns them in their order.
func (h *heldItems) takeAll() []host.Item {
	items := make([]host.Item, 0, h.order.Len())
	for e := h.order.Front(); e != nil; e = e.Next() {
		items = append(items, *e.Value.(*host.Item))
	}
	*h = heldItems{}
	return items
}
