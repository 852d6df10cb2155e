package engine

import "peregrine/jetstream/store"

// Unpin releases a pin of the stream's messages, and frees the files that the pin has kept.
func (st *StreamAsset) Unpin(p *store.Pin) {
	held := p.Held() > 0
	p.Release()
	if !st.removed && (held || st.stale()) { // an erasure waits for pins too
		st.space.known, st.want = false, st.want || st.Messages.Garbage() > 0
		st.shard.enqueue(&st.asset)
		st.shard.bell.Ring()
	}
}

// Room returns the free space above the reserve, in bytes, as of the last measurement. Any goroutine may call it.
func (e *Engine) Room() int64 { return e.room.free.Load() - e.room.reserve.Load() }
