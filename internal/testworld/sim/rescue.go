package sim

import (
	"bytes"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// rescueOffline acts as the operator of streams whose replicas have all given up their repair, or are all wiped. The checks excuse no
// loss for the former, because each message is still intact on some replica.
func (w *world) rescueOffline() {
	for _, stream := range w.network.TakeOffline() {
		w.s.Count("rescue of a stream")
		w.s.Spawn("rescue", func() {
			for !w.tryRescue(stream) {
				w.s.Sleep(200 * time.Millisecond)
			}
		})
	}
}

// tryRescue sends one request, and reports whether the stream needs no further one.
func (w *world) tryRescue(stream string) bool {
	w.order()
	for _, n := range w.nodes {
		n.ExpectRemoval()
	}
	operator := w.Dial(-1, false)
	if operator == nil {
		return false
	}
	defer operator.Close()
	inbox := "_INBOX.rescue." + stream
	operator.Subscribe(inbox)
	operator.Publish(node.Message{To: "$JS.API.STREAM.RESCUE." + stream, Reply: inbox, Payload: []byte(`{"force":true}`)})
	answer, err := operator.Next(2 * time.Second)
	return w.network.Whole() || (err == nil && bytes.Contains(answer.Payload, []byte("fill its gaps")))
}
