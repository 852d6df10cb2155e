package leader

import (
	"cmp"
	"errors"
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
)

// This file implements the target stream's side of a redrive.

// OrDeadLetters returns a function for call.Kind.Parse that reads a request about dead letters into a *T, and other requests with parse.
func OrDeadLetters[T any, P call.Validator[T]](parse func(*call.Call) (any, *api.Error)) func(*call.Call) (any, *api.Error) {
	return func(c *call.Call) (any, *api.Error) {
		if codec.HeaderGet(c.Header, queues.Header) != nil {
			return call.RequiredValid[T, P](c)
		}
		return parse(c)
	}
}

func (s *Stream) listDeadLetters(c *call.Call, r *queues.ListRequest) {
	messages := s.rules.Messages()
	filter := store.NewFilter(r.Filter)
	_, end := messages.Bounds()
	first, last := store.Seq(r.First), cmp.Or(store.Seq(r.Last), end)
	answer := &queues.ListResponse{Response: c.Response(), Identity: api.StreamIdentity(s.created), Last: uint64(end)}
	var seqs []store.Seq
	var err error
	if r.Limit == 0 && r.Last == 0 {
		answer.Count, err = messages.NumPending(filter, first, false)
	} else {
		err = messages.Walk(filter, first, last, func(seq store.Seq, _ string) bool {
			answer.Count++
			if answer.More = len(seqs) == min(r.Limit, queues.ListMax); !answer.More {
				seqs = append(seqs, seq)
			}
			return !answer.More || r.Limit == 0
		})
	}
	var views []store.View
	cold := false
	for size := 0; err == nil && len(views) < len(seqs); {
		var v store.View
		if v, err = messages.View(seqs[len(views)]); err != nil {
			break
		}
		if size += v.Size(); size > min(r.MaxBytes, queues.ListBytesMax) && len(views) > 0 {
			answer.More = true
			break
		}
		views = append(views, v)
		cold = cold || !v.Hot()
	}
	s.answerDeadLetters(c, answer, views, cold, err)
}

func (s *Stream) answerDeadLetters(c *call.Call, answer *queues.ListResponse, views []store.View, cold bool, err error) {
	finish := func(msgs []store.Message, err error) {
		if err != nil && !store.IsLost(err) {
			c.Fail(api.ErrStreamGeneral.With("a letter cannot be read from disk"))
			return
		}
		c.AnswerEncoded(queues.EncodeList(answer, msgs))
	}
	if cold && err == nil {
		s.host.ReadForGet(views, finish)
		return
	}
	msgs := make([]store.Message, len(views))
	for i := 0; i < len(views) && err == nil; i++ {
		err = views[i].Load(&msgs[i])
	}
	finish(msgs, err)
}

func (s *Stream) removeDeadLetters(c *call.Call, r *queues.RemoveRequest) {
	messages := s.rules.Messages()
	newer, err := messages.SequenceFromTime(nanos.Add(r.Newest, int64(1))) // an in-memory stream may have used the sequences again
	if err != nil {
		c.Fail(api.ErrStreamMsgDeleteFailed.WithError(err))
		return
	}
	replaced := r.Identity != api.StreamIdentity(s.created)
	for _, seq := range r.Seqs {
		if replaced || store.Seq(seq) >= newer || !messages.Has(store.Seq(seq)) {
			continue
		}
		if subject, err := messages.Subject(store.Seq(seq)); errors.Is(err, store.ErrUnavailable) {
			c.Fail(api.ErrStreamMsgDeleteFailed.WithError(err))
			return
		} else if err == nil && !strings.HasPrefix(subject, queues.Space) {
			continue
		} else if err == nil {
			s.trail.noteReturn(subject, Return{Leadership: r.Leadership, Time: r.Taken})
		}
		if err := s.rules.Delete(&api.MsgDeleteRequest{Seq: seq, NoErase: true}, s.set.now, &s.set.effects); err != nil {
			c.Fail(err)
			return
		}
	}
	c.Succeed()
}
