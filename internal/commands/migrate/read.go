package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"peregrine/jetstream/api"
)

// Messages are read with STREAM.MSG.GET. Every version answers it for every kind of stream, it has no effect on the stream,
// and it returns headers byte for byte. Many requests are under way at once.

const (
	windowMax   = 512     // requests
	windowBytes = 2 << 20 // of the answers, if they are as large as the earlier ones
	// windowPerHit is the number of requests that a message earns for the next window. It bounds the requests for deleted
	// messages.
	windowPerHit = 8
)

// read calls visit for the messages from first to last, in order.
func (s *side) read(stream string, first, last uint64, visit func(*api.StoredMsg) error) error {
	return s.readWindows(stream, first, last, 1, visit)
}

// readWindows is read with the size of the first window.
func (s *side) readWindows(stream string, first, last, size uint64, visit func(*api.StoredMsg) error) error {
	for first <= last {
		var msgs []*api.StoredMsg
		err := s.retry(func() (err error) {
			requests := make([]api.MsgGetRequest, min(size, last-first+1))
			for i := range requests {
				requests[i].Seq = first + uint64(i)
			}
			requests[len(requests)-1].NextFor = ">" // skips a gap
			if msgs, err = s.get(stream, requests); err != nil {
				size = 1 // the answers may have been too large for the connection
			}
			return err
		})
		if err != nil {
			return err
		}
		hits, largest := 0, 1
		for _, m := range msgs {
			if m == nil || m.Sequence > last {
				continue
			}
			hits, largest = hits+1, max(largest, len(m.Header)+len(m.Data))
			if err := visit(m); err != nil {
				return err
			}
		}
		next := msgs[len(msgs)-1]
		if next == nil {
			return nil
		}
		first = next.Sequence + 1
		size = uint64(max(min(hits*windowPerHit, windowMax, windowBytes/largest), 1))
	}
	return nil
}

// get sends all requests at once, and returns their messages in the same order. A message that does not exist is nil.
func (s *side) get(stream string, requests []api.MsgGetRequest) (msgs []*api.StoredMsg, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("the %s: reading message %d: %w", s.name, requests[0].Seq, cmp.Or(context.Cause(s.alive), err))
		}
	}()
	inbox := s.NewInbox() + "."
	answers, err := s.SubscribeSync(inbox + "*")
	if err != nil {
		return nil, err
	}
	defer answers.Unsubscribe()
	if err := answers.SetPendingLimits(-1, -1); err != nil { // the requests bound the answers
		return nil, err
	}
	for i := range requests {
		text, _ := json.Marshal(&requests[i]) // cannot fail
		if err := s.PublishRequest(apiPrefix+"STREAM.MSG.GET."+stream, inbox+strconv.Itoa(i), text); err != nil {
			return nil, err
		}
	}
	msgs = make([]*api.StoredMsg, len(requests))
	for answered := map[int]bool{}; len(answered) < len(requests); {
		answer, err := s.next(answers)
		if err != nil {
			return nil, err
		}
		i, err := strconv.Atoi(strings.TrimPrefix(answer.Subject, inbox))
		if err != nil || i < 0 || i >= len(requests) {
			continue
		}
		if msgs[i], err = decodeMessage(answer.Data, &requests[i]); err != nil {
			return nil, err
		}
		answered[i] = true
	}
	return msgs, nil
}

func (s *side) next(answers *nats.Subscription) (*nats.Msg, error) {
	ctx, stop := context.WithTimeout(s.alive, requestTime)
	defer stop()
	return answers.NextMsgWithContext(ctx)
}

func decodeMessage(text []byte, request *api.MsgGetRequest) (*api.StoredMsg, error) {
	var r api.MsgGetResponse
	switch err := json.Unmarshal(text, &r); {
	case err != nil:
		return nil, err
	case r.Error != nil && r.Error.Code == api.ErrNoMessageFound:
		return nil, nil
	case r.Error != nil:
		return nil, r.Error
	case r.Message == nil || r.Message.Sequence < request.Seq || (request.NextFor == "" && r.Message.Sequence != request.Seq):
		return nil, errors.New("the answer has another message")
	}
	return r.Message, nil
}

// message returns one message, or nil if it does not exist.
func (s *side) message(stream string, request api.MsgGetRequest) (m *api.StoredMsg, err error) {
	err = s.retry(func() error {
		msgs, err := s.get(stream, []api.MsgGetRequest{request})
		if err == nil {
			m = msgs[0]
		}
		return err
	})
	return m, err
}
