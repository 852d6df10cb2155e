package host

import (
	"peregrine/internal/base/receipt"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/stream"
)

// settleWhenSafe settles a stored message's share when its PubAck would be sent. Any other share is settled immediately.
func settleWhenSafe(st *Stream, share receipt.Share, m *stream.Message, ack *api.PubAck) {
	switch {
	case ack.Error == nil:
		st.out.Then(func() { share.Settle(receipt.Stored, "") })
	case ack.Seq != 0 || st.shard.engine.Err() != nil: // the store or the log has failed
		share.Settle(receipt.Failed, ack.Error.Description)
	default:
		share.Settle(receipt.Refused, leader.RefusalReason(st.leader, m, ack.Error))
	}
}

// settleUnserved settles the share of an item that its stream drops.
func settleUnserved(i *Item, reason string) {
	switch st := i.stream; {
	case i.share == nil:
	case st.deleted || st.shard.engine.DiskFull():
		i.share.Settle(receipt.Refused, reason)
	default:
		i.share.Settle(receipt.Failed, reason)
	}
}
