package intake

import (
	"bytes"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
)

// Pull requests and direct gets travel over the routes, behind the subscriptions for their answers. Each names the last
// batch of its entry server, so that it does not overtake its client's publishes and acknowledgements.

// waitingRequests are the requests that have arrived before their batch, oldest first.
type waitingRequests struct {
	stream *host.Stream
	items  []host.Item
	bytes  int64
	timer  timers.Timer
}

// Requests stop waiting after waitMax, or when their total size reaches waitingBytesMax. The producer may have refused their batch.
const (
	waitMax         = 2 * time.Second
	waitingBytesMax = 256 << 10
)

// Await implements host.Numbered.
func (in *Intake) Await(i *host.Item) bool {
	l := in.leadership()
	w := &l.waiting
	if reached(l.find(i.After.Server), *i.After) || w.bytes+i.Size() > waitingBytesMax {
		return false
	}
	kept := *i
	kept.Data = bytes.Clone(i.Data)
	w.items = append(w.items, kept)
	w.bytes += i.Size()
	in.stream.ArmIn(&w.timer, waitMax)
	return true
}

// ReleaseWaiting implements host.Numbered.
func (in *Intake) ReleaseWaiting() {
	if in.lead != nil {
		in.lead.waiting.releaseAll()
	}
}

// reached reports whether the batch at a position is served. r may be nil.
func reached(r *row, p peers.Position) bool {
	return r != nil && r.server == p.Server && r.start == p.Start && r.next > p.Number
}

// release serves the requests that have waited for the last batch of a producer.
func (w *waitingRequests) release(r *row) {
	if len(w.items) > 0 {
		w.releaseIf(func(p peers.Position) bool { return reached(r, p) })
	}
}

func (w *waitingRequests) releaseAll() { w.releaseIf(func(peers.Position) bool { return true }) }

func (w *waitingRequests) releaseIf(due func(peers.Position) bool) {
	var ready []host.Item
	w.items = slices.DeleteFunc(w.items, func(i host.Item) bool {
		if !due(*i.After) {
			return false
		}
		i.After = nil
		ready = append(ready, i)
		w.bytes -= i.Size()
		return true
	})
	if len(w.items) == 0 {
		w.items = nil
		w.stream.Disarm(&w.timer)
	}
	if len(ready) > 0 {
		w.stream.ServeFirst(ready)
	}
}

// Title implements timers.Owner.
func (w *waitingRequests) Title() string { return w.stream.Title() }

// Fire implements timers.Owner.
func (w *waitingRequests) Fire() (more bool) {
	w.releaseAll()
	return false
}
