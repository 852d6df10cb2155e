package system

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
)

// Envelope surrounds the data of an answer.
type Envelope struct {
	Server *ServerInfo `json:"server"`
	Data   any         `json:"data,omitempty"`
	Error  any         `json:"error,omitempty"`
}

// Problem is the usual content of Envelope.Error.
type Problem struct {
	Code        int    `json:"code"`
	Description string `json:"description,omitempty"`
}

// Answer sends an envelope to the sender of m, through the outbox. Without a reply
// subject it does nothing. It must not be called on a loop.
func (a *Account) Answer(m *delivery.OwnedMessage, data, problem any) {
	if m.Reply == "" {
		return
	}
	a.TellAsker(m.Account, m.Reply, func(i *ServerInfo) any { return &Envelope{Server: i, Data: data, Error: problem} })
}

// Respond answers m with the result of work, unless m is for other servers.
func (a *Account) Respond(m *delivery.OwnedMessage, work func() (any, error)) {
	if m.Reply == "" {
		return
	}
	concerned, err := a.Concerns(m.Payload)
	code := http.StatusBadRequest
	var data any
	if err == nil {
		if !concerned {
			return
		}
		if data, err = a.unlessQuit(work); errors.Is(err, monitor.ErrSilent) {
			return
		}
		if err != nil && !errors.Is(err, monitor.ErrOptions) {
			code = http.StatusInternalServerError
		}
	}
	if err != nil {
		a.Reply(m, &Envelope{Server: a.Info(), Data: data, Error: &Problem{code, err.Error()}}, delivery.CodingNone)
		return
	}
	a.Reply(m, &Envelope{Server: a.Info(), Data: data}, delivery.CodingOf(string(codec.HeaderGet(m.Header, delivery.AcceptEncoding))))
}

// unlessQuit returns the result of work, which may take long, or monitor.ErrSilent if the
// server quits before.
func (a *Account) unlessQuit(work func() (any, error)) (any, error) {
	type result struct {
		data any
		err  error
	}
	done := make(chan result, 1)
	go func() {
		data, err := work()
		done <- result{data, err}
	}()
	select {
	case r := <-done:
		return r.data, r.err
	case <-a.c.Quit:
		return nil, monitor.ErrSilent
	}
}

// smallAnswer is the size in bytes up to which answers ignore MaxPending.
const smallAnswer = 64 << 10

// Reply sends body as JSON, compressed with c, to the sender of m. It returns when the
// answer was delivered. If the answer is longer than half of MaxPending, Reply sends an
// error instead, because such an answer could close the client as a slow consumer.
func (a *Account) Reply(m *delivery.OwnedMessage, body any, c delivery.Coding) {
	if m.Reply == "" {
		return
	}
	text, err := json.Marshal(body)
	if err != nil {
		a.c.Log.Errorf("Error answering a request on %q: %v", m.Subject, err)
		return
	}
	out := &delivery.OwnedMessage{Subject: m.Reply}
	out.Header, out.Payload = c.Pack(text)
	if most := a.c.MaxPending(); int64(len(out.Payload)) > most/2 && len(out.Payload) > smallAnswer {
		text := fmt.Sprintf("the answer has %d bytes, too many for max_pending; ask for less with limit", len(out.Payload))
		out.Header = nil
		if out.Payload, err = json.Marshal(&Envelope{Server: a.Info(), Error: &Problem{http.StatusInternalServerError, text}}); err != nil {
			return
		}
	}
	if err := a.c.Hub.PublishAndWait(m.Account, out); err != nil {
		a.c.Log.Debugf("Answer to a request on %q not published: %v", m.Subject, err)
	}
}
