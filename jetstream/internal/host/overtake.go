package host

import "bytes"

// A consumer makes one round trip for each batch of messages. If its pull requests and acknowledgements waited behind a flood
// of publishes, it would get one batch while the publishers store all that they have under way. So in a replicated stream with
// a long queue, the work of consumers overtakes publishes. It overtakes nothing else, and keeps its own order.

// A queue is long from this number of items or bytes.
const overtakeItems, overtakeBytes = 2 * TurnItems, TurnBytes

func (i *Item) forConsumer() bool {
	return i.Kind == ItemAck || i.Kind == ItemPull || i.Kind == ItemFlow
}

// yields reports whether the work of consumers may overtake the item.
func (i *Item) yields() bool {
	return i.Kind == ItemPublish || i.Kind == ItemSource || i.Kind == itemMoved
}

// keepsPlace reports whether an item must not overtake. In a hand-over, two servers have to agree on the items that each has taken.
func (i *Item) keepsPlace() bool {
	return !i.forConsumer() || i.stream.grouped && i.stream.overlap.Shares(i)
}

// overtake serves the items for consumers that wait in a long inbox, as many as one turn takes.
func (s *Shard) overtake() {
	if !s.hasReplicas || s.inbox.msgs.Load() < overtakeItems && s.inbox.bytes.Load() < overtakeBytes {
		return
	}
	for items := s.takeOvertakers(); len(items) > 0; {
		n := 1
		for n < len(items) && items[n].stream == items[0].stream {
			n++
		}
		items[0].stream.submit(task{items: items[:n]})
		items = items[n:]
	}
}

// takeOvertakers moves items out of the batches.
func (s *Shard) takeOvertakers() (items []Item) {
	from := s.next
	for _, b := range s.work {
		for k := from; k < len(b.items) && b.others > 0; k++ {
			switch i := &b.items[k]; {
			case i.yields():
			case i.keepsPlace() || len(items) == TurnItems:
				return items
			case i.stream.grouped:
				items = append(items, *i)
				items[len(items)-1].Data = bytes.Clone(i.Data) // the task may outlive the batch
				*i = Item{Kind: itemMoved, stream: i.stream}
				b.others--
			}
		}
		from = 0
	}
	return items
}

// placeInBacklog returns the index for a new task in the stream's backlog.
func (st *Stream) placeInBacklog(t *task) int {
	backlog := st.pause.backlog
	n := len(backlog)
	if !st.grouped || st.Backlog() < overtakeBytes || len(t.items) == 0 && !t.work.Delivers() {
		return n
	}
	for k := range t.items {
		if t.items[k].keepsPlace() {
			return n
		}
	}
	for n > 0 && backlog[n-1].yields {
		n--
	}
	return n
}
