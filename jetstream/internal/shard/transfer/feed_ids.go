package transfer

import (
	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// recentIDs collects the message ids of a feed that are in the duplicate window, because the feed may remove their messages later.
type recentIDs struct {
	lists  [][]byte // of idlist.Append, the oldest first
	newest []int64  // the time of the last id of each list
	last   store.Seq
}

// idListsMax bounds the lists. The oldest one gives way.
const idListsMax = 192

func (r *recentIDs) add(m *store.Message, window int64) {
	if len(m.Header) == 0 || window <= 0 {
		return
	}
	var h api.Headers
	h.Parse(m.Header)
	id := h.Value(m.Header, api.HeaderMsgID)
	r.append(idlist.ID{Seq: m.Seq, Time: m.Time, ID: id}, window)
}

// merge inserts the ids of a feed's end. They count from the stream's last message.
func (r *recentIDs) merge(end *feed.End, window int64) {
	more := end.IDs
	if len(more) == 0 || window <= 0 {
		return
	}
	var merged recentIDs
	insertBelow := func(seq uint64) {
		for ; len(more) > 0 && more[0].Seq < seq; more = more[1:] {
			merged.append(idlist.ID{Seq: store.Seq(more[0].Seq), Time: nanos.Of(end.State.LastTime), ID: more[0].ID}, window)
		}
	}
	for _, list := range r.lists {
		for id := range idlist.All(list) {
			insertBelow(uint64(id.Seq))
			merged.append(id, window)
		}
	}
	insertBelow(end.State.LastSeq + 1)
	*r = merged
}

// append ignores an id that is out of order, or that no header can have.
func (r *recentIDs) append(id idlist.ID, window int64) {
	if len(id.ID) == 0 || len(id.ID) > store.HeaderBytesMax || id.Seq <= r.last {
		return
	}
	r.last = id.Seq
	for len(r.lists) > idListsMax || (len(r.lists) > 0 && id.Time-r.newest[0] >= window) {
		r.lists[0] = nil
		r.lists = r.lists[1:]
		r.newest = r.newest[1:]
	}
	if n := len(r.lists); n == 0 || len(r.lists[n-1]) >= idlist.ListBytes {
		r.lists = append(r.lists, nil)
		r.newest = append(r.newest, 0)
	}
	last := len(r.lists) - 1
	r.lists[last] = idlist.Append(r.lists[last], id)
	r.newest[last] = id.Time
}
