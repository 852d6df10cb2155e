package jetstream

import (
	"encoding/json"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

var _ = serves(endpoint{
	name: "STREAM.INFO", answer: "stream_info_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamInfoResponse{Response: r} },
	read:  optional[api.StreamInfoRequest],
	stream: func(c *call, a *streamAsset) {
		r := c.request.(*api.StreamInfoRequest)
		info, err := a.info(asked)
		if err != nil {
			c.fail(err)
			return
		}
		// A sequence takes at least two bytes, and no client is sent more than MaxPending at once.
		if most := a.shard.js.options.MaxPending; r.DeletedDetails && most > 0 && info.State.NumDeleted > most/2 {
			c.fail(api.ErrStreamGeneral.With("too many deleted messages for one response"))
			return
		}
		paged := a.core.AddDetails(&info.State, r)
		answer := &api.StreamInfoResponse{Response: c.response(), Paged: paged, StreamInfo: info}
		if len(info.State.Subjects)+len(info.State.Deleted)/8 > detailsInTurn {
			c.answerLarge(a, answer)
			return
		}
		c.answer(answer)
	},
})

// detailsInTurn is the number of subjects whose JSON takes about a millisecond.
const detailsInTurn = 1000

// answerLarge is answer for a response whose encoding would take too long for the shard. v must
// not refer to anything that changes.
func (c *call) answerLarge(a *streamAsset, v any) {
	var body []byte
	var err error
	a.aside(func() {
		body, err = json.Marshal(v)
		c.audit(json.RawMessage(body))
	})
	c.count()
	if err != nil {
		c.js.log.Errorf("JetStream response on %q: %v", c.subject, err)
	} else if len(c.reply) > 0 {
		c.sendBytes(body)
	}
}

var _ = serves(endpoint{
	name: "STREAM.PURGE", answer: "stream_purge_response", args: 1,
	empty: func(r api.Response) any { return &api.StreamPurgeResponse{Response: r} },
	read: func(c *call) (any, *api.Error) {
		r, err := optional[api.StreamPurgeRequest](c)
		if err == nil && !r.(*api.StreamPurgeRequest).Valid() {
			err = api.ErrBadRequest.Err()
		}
		return r, err
	},
	stream: func(c *call, a *streamAsset) {
		n, err := a.core.Purge(c.request.(*api.StreamPurgeRequest), a.shard.now, &a.shard.effects)
		if err != nil {
			c.fail(err)
			return
		}
		c.answer(&api.StreamPurgeResponse{Response: c.response(), Success: true, Purged: n})
	},
})

var _ = serves(endpoint{
	name: "STREAM.MSG.DELETE", answer: "stream_msg_delete_response", args: 1,
	empty: func(r api.Response) any { return &api.SuccessResponse{Response: r} },
	read:  required[api.MsgDeleteRequest],
	stream: func(c *call, a *streamAsset) {
		if err := a.core.Delete(c.request.(*api.MsgDeleteRequest), a.shard.now, &a.shard.effects); err != nil {
			c.fail(err)
			return
		}
		c.answer(&api.SuccessResponse{Response: c.response(), Success: true})
	},
})

var _ = serves(endpoint{
	name: "STREAM.MSG.GET", answer: "stream_msg_get_response", args: 1, quiet: true, get: true,
	empty: func(r api.Response) any { return &api.MsgGetResponse{Response: r} },
	read: func(c *call) (any, *api.Error) {
		r, err := required[api.MsgGetRequest](c)
		if err == nil && !r.(*api.MsgGetRequest).Valid() {
			err = api.ErrBadRequest.Err()
		}
		return r, err
	},
	stream: func(c *call, a *streamAsset) {
		r := c.request.(*api.MsgGetRequest)
		v, err := a.core.Find(r)
		if err != nil {
			c.fail(err)
			return
		}
		var m store.Message
		if v.Hot() && v.Load(&m) == nil {
			c.message(&m, r.NoHeaders)
			return
		}
		a.readForGet([]store.View{v}, func(msgs []store.Message) {
			if msgs[0].Seq == 0 {
				c.fail(api.ErrNoMessageFound.Err())
				return
			}
			c.message(&msgs[0], r.NoHeaders)
		})
	},
})

// message answers with a stored message.
func (c *call) message(m *store.Message, noHeaders bool) {
	stored := &api.StoredMsg{
		Subject: string(m.Subject), Sequence: uint64(m.Seq), Header: m.Header, Data: m.Payload, Time: time.Unix(0, m.Time).UTC(),
	}
	if noHeaders {
		stored.Header = nil
	}
	c.answer(&api.MsgGetResponse{Response: c.response(), Message: stored})
}
