package leader

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// A Handler answers a call about a stream. Package endpoint says which handler serves which subject.
type Handler func(*Stream, *call.Call)

// Serve answers a prepared call.
func (s *Stream) Serve(c *call.Call, h Handler) {
	h(s, c)
	s.afterChange()
}

// StreamCreated answers STREAM.CREATE, after the controller has created or found the stream.
func StreamCreated(s *Stream, c *call.Call) {
	info, err := s.info(formChange)
	if err != nil {
		c.Fail(err)
		return
	}
	info.Domain = "" // nats-server has the domain only in other answers
	c.Answer(&api.StreamCreateResponse{Response: c.Response(), StreamInfo: info, DidCreate: true})
}

// StreamUpdated answers STREAM.UPDATE, after the controller has changed the stream.
func StreamUpdated(s *Stream, c *call.Call) {
	info, err := s.info(formChange)
	if err != nil {
		c.Fail(err)
		return
	}
	c.Answer(&api.StreamUpdateResponse{Response: c.Response(), StreamInfo: info})
}

// bytesInTurn is the size of the details whose JSON takes about 250 µs.
const bytesInTurn = 16 << 10

// deletedBytes counts towards a response for each deleted message.
const deletedBytes = 8

// StreamInfo answers STREAM.INFO. Subjects and deleted sequences go from the store directly into the JSON, so that a full page
// needs little more memory than its own size.
func StreamInfo(s *Stream, c *call.Call) {
	r := c.Request.(*api.StreamInfoRequest)
	info, err := s.info(formFull)
	if err != nil {
		c.Fail(err)
		return
	}
	// A sequence takes at least two bytes, and no client is sent more than MaxPending at once.
	tooMany := s.env.MaxPending > 0 && info.State.NumDeleted > s.env.MaxPending/2
	size := int64(0)
	if r.DeletedDetails {
		size = deletedBytes * int64(info.State.NumDeleted)
	}
	if r.DeletedDetails && (tooMany || size > c.PageBytes()) {
		c.Fail(api.ErrStreamGeneral.With("too many deleted messages for one response"))
		return
	}
	size *= 2 // a sequence may have more digits
	page := stream.NewSubjectPage(&s.rules.Messages().Queries, r, c.EncodedPageBytes()-size)
	if size += page.Bytes; !c.ReserveEncoded(size) {
		c.FailForMemory()
		return
	}
	if r.DeletedDetails {
		stream.ReserveDeleted(&info.State)
	}
	answer := &api.StreamInfoResponse{Response: c.Response(), Paged: page.Paged, StreamInfo: info}
	if size == 0 {
		c.Answer(answer)
		return
	}
	offload := s.host.Offload
	if size <= bytesInTurn {
		offload = func(work func()) { work() }
	}
	page.Reserve(&info.State)
	body, failed := c.Encode(answer) // it has only placeholders for the details
	if failed != nil {
		c.Fail(api.ErrStreamGeneral.WithError(failed))
		return
	}
	c.AnswerPage(page.Fill(stream.FillDeleted(&s.rules.Messages().Queries, body, &info.State)), offload)
}

// PurgeStream answers STREAM.PURGE.
func PurgeStream(s *Stream, c *call.Call) {
	deadLetters := s.removedDeadLetters.held()
	n, err := s.rules.Purge(c.Request.(*api.StreamPurgeRequest), s.set.now, &s.set.effects)
	s.removedDeadLetters.purged(deadLetters)
	if err != nil {
		c.Fail(err)
		return
	}
	c.Answer(&api.StreamPurgeResponse{Response: c.Response(), Success: true, Purged: n})
}

// DeleteMessage answers STREAM.MSG.DELETE.
func DeleteMessage(s *Stream, c *call.Call) {
	if r, ok := c.Request.(*queues.RemoveRequest); ok {
		s.removeDeadLetters(c, r)
		return
	}
	r := c.Request.(*api.MsgDeleteRequest)
	if err := s.rules.Delete(r, s.set.now, &s.set.effects); err != nil {
		c.Fail(err)
		return
	}
	if !r.NoErase {
		s.trail.Erased++
	}
	c.Succeed()
}

// GetMessage answers STREAM.MSG.GET.
func GetMessage(s *Stream, c *call.Call) {
	if r, ok := c.Request.(*queues.ListRequest); ok {
		s.listDeadLetters(c, r)
		return
	}
	s.getMessage(c, 0)
}

// getMessage answers with a message above the sequence removed. If the message is removed while it is read, its subject may have
// a newer one.
func (s *Stream) getMessage(c *call.Call, removed store.Seq) {
	r := c.Request.(*api.MsgGetRequest)
	v, err := stream.Find(&s.rules.Messages().Queries, r)
	if err != nil {
		c.Fail(err)
		return
	}
	if v.Seq() <= removed {
		c.Fail(api.ErrNoMessageFound.Err())
		return
	}
	var m store.Message
	if v.Hot() && v.Load(&m) == nil {
		answerMessage(c, &m, r.NoHeaders)
		return
	}
	s.host.ReadForGet([]store.View{v}, func(msgs []store.Message, err error) {
		switch {
		case err != nil:
			c.Fail(stream.ReadError(err))
		case msgs[0].Seq == 0 && s.gone:
			c.Fail(api.ErrNoMessageFound.Err())
		case msgs[0].Seq == 0:
			s.getMessage(c, v.Seq())
		default:
			answerMessage(c, &msgs[0], r.NoHeaders)
		}
	})
}

func answerMessage(c *call.Call, m *store.Message, noHeaders bool) {
	stored := &api.StoredMsg{
		Subject: string(m.Subject), Sequence: uint64(m.Seq), Header: c.ShownHeader(m.Header), Data: m.Payload,
		Time: time.Unix(0, m.Time).UTC(),
	}
	if noHeaders {
		stored.Header = nil
	}
	c.Answer(&api.MsgGetResponse{Response: c.Response(), Message: stored})
}
