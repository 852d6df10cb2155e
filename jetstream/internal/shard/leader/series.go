package leader

import (
	"slices"

	"peregrine/internal/base/backpressure"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/store"
)

var _ consumer.SeriesPort = (*Consumer)(nil)

const (
	// sparseFrom is the ratio of sequences to messages at which the shard formats a series itself. Such a sparse series
	// would pin much more store memory than it counts as output.
	sparseFrom = 4
	ackBytes   = 128 // room for most reply subjects
)

// Window implements consumer.SeriesPort.
func (c *Consumer) Window() *consumer.Window { return &c.set.window }

// DeliverSeries implements consumer.SeriesPort. On a server with many loops, the client's loop formats the messages.
func (c *Consumer) DeliverSeries(series *consumer.Series) {
	c.markDirty()
	s, mark, n := c.stream, c.deliveryMark(), len(series.Messages)
	namespace := s.handle.Account.Namespace
	sender := senderOf(c)
	if c.set.output.Spreads() && series.Messages[n-1].Seq-series.Messages[0].Seq < store.Seq(n*sparseFrom) {
		c.set.window.Keep()
		kept := *series
		s.out.AddLater(mark, series.Tag, n, series.Bytes, func(add func(*port.Outgoing)) {
			formatSeries(&kept, namespace, sender, make([]byte, 0, len(kept.To)+ackBytes), add)
		})
	} else {
		room := slices.Grow(c.set.scratch.Take(), len(series.To)+ackBytes)
		formatSeries(series, namespace, sender, room, func(m *port.Outgoing) { s.out.AddAfter(mark, series.Tag, m) })
		c.set.scratch.Return(room)
	}
	c.owe(series.To, series.Tag)
}

// formatSeries passes the messages of a series to add. room is empty memory for their subjects.
func formatSeries(series *consumer.Series, namespace port.Namespace, sender *backpressure.Sender, room []byte, add func(*port.Outgoing)) {
	room = append(room, series.To...)
	out := port.Outgoing{Namespace: namespace, To: room, Sender: sender, Tracker: series.Tracker}
	series.Each(room[len(room):], func(m *store.Message, ack []byte) {
		out.Subject = m.Subject
		out.Reply = ack
		out.Header = m.Header
		out.Payload = m.Payload
		add(&out)
	})
}
