package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"
)

// exchange is one request with its response.
type exchange struct {
	api      *API
	w        http.ResponseWriter
	r        *http.Request
	ctx      context.Context // ends when nobody waits for the response; see outlastInput
	settings Settings
	query    url.Values

	caller       *caller // nil before the login of a short exchange
	reserved     reservation
	reservedKeys reservation // of a listing
	state        int64       // bytes that the budget counts until the exchange ends
	bodyRead     bool
}

const (
	typeJSON  = "application/json"
	typeBytes = "application/octet-stream"
)

// halfCloseGrace is the time for which an exchange goes on after the end of its connection's input.
const halfCloseGrace = 2 * answerTimeout

// outlastInput sets x.ctx. With HTTP/1, net/http cancels a request at the end of the input, but the client may have closed only its
// sending side, and wait for the response (RFC 9112 section 9.6). The exchange has to call the result at its end.
func (x *exchange) outlastInput() (stop func()) {
	x.ctx = x.r.Context()
	if x.r.ProtoMajor != 1 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	detach := context.AfterFunc(x.r.Context(), func() {
		select {
		case <-time.After(halfCloseGrace):
			cancel()
		case <-ctx.Done():
		}
	})
	x.ctx = ctx
	return func() {
		detach()
		cancel()
	}
}

// status begins the response.
func (x *exchange) status(code int) {
	exposeHeaders(x.w.Header())
	if x.ctx.Err() == nil { // a client that has left is no failure of the server
		x.api.responses[code].Add(1)
	}
	x.w.WriteHeader(code)
}

// setType describes a body that no browser may take for a page, and no cache may keep.
func (x *exchange) setType(contentType string) {
	h := x.w.Header()
	h.Set("Content-Type", contentType)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
}

// respond sends a whole response. An error means that the client has gone, and needs no handling.
func (x *exchange) respond(code int, contentType string, body []byte) {
	if !x.reserveResponse(int64(len(body))) {
		x.fail(errResponseMemory)
		return
	}
	x.setType(contentType)
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(max(x.settings.WriteDeadline, bodyTimeout)))
	x.status(code)
	_, _ = x.w.Write(body)
}

// fail sends the response for an error, also if the client seems to have gone (I6).
func (x *exchange) fail(err error) {
	if x.ctx.Err() != nil {
		err = errAbandoned
	}
	f := failureOf(err)
	h := x.w.Header()
	switch f.Code {
	case http.StatusUnauthorized:
		h.Add("WWW-Authenticate", "Bearer")
		if x.r.Header["Sec-Fetch-Mode"] == nil { // a browser would show a dialog instead of failing the page's request
			h.Add("WWW-Authenticate", `Basic realm="NATS", charset="UTF-8"`)
		}
		if x.r.TLS != nil && len(x.r.TLS.PeerCertificates) > 0 {
			h.Set("Connection", "close") // only a new handshake can bring a renewed certificate
		}
	case http.StatusTooManyRequests:
		h.Set("Retry-After", strconv.Itoa(max(1, int((f.retryAfter+time.Second-1)/time.Second))))
	}
	if x.r.ProtoMajor == 1 && x.r.ContentLength != 0 && !x.bodyRead {
		h.Set("Connection", "close") // otherwise net/http waits for the body before it answers
	}
	body := f.answer
	if body == nil {
		body = append(f.body(), '\n')
	}
	x.respond(f.Code, typeJSON, body)
}

// trust notes that the login has succeeded.
func (x *exchange) trust() {
	if c, ok := x.r.Context().Value(connectionKey{}).(*connection); ok {
		x.api.conns.trust(c)
	}
}

// hangUp breaks a connection of HTTP/1.
func (x *exchange) hangUp() {
	if c, ok := x.r.Context().Value(connectionKey{}).(*connection); ok && x.r.ProtoMajor == 1 {
		c.socket.Close()
	}
}

// logIn gets a caller for a short exchange. Cookies do not count, so a foreign page cannot publish with them.
func (x *exchange) logIn() error {
	l, err := x.login(Cookies{})
	if err != nil {
		return err
	}
	l.Shared = true
	if x.caller, err = x.api.callers.acquire(x.ctx, x.api, l); err == nil {
		x.trust()
	}
	return err
}

// call runs f with the caller. If that session has ended before f could send anything, the client logs in again (I4).
func (x *exchange) call(f func(*caller) error) error {
	if x.caller != nil {
		if err := f(x.caller); !errors.Is(err, errNotSent) {
			return err
		}
		x.api.callers.release(x.caller)
		x.caller = nil
	}
	if err := x.logIn(); err != nil {
		return err
	}
	return f(x.caller)
}

// openPipe gets a session of its own for an exchange that streams. The caller closes the pipe.
func (x *exchange) openPipe(cookies Cookies) (*pipe, error) {
	l, err := x.login(cookies)
	if err != nil {
		return nil, err
	}
	p, err := x.api.openPipe(x.ctx, &l)
	if err == nil {
		x.trust()
	}
	return p, err
}

func (x *exchange) release() {
	x.reserved.release()
	x.reservedKeys.release()
	x.returnState(x.state)
	if x.caller != nil {
		x.api.callers.release(x.caller)
	}
}

// inbox returns the beginning of the subjects for answers.
func (x *exchange) inbox() (string, error) {
	prefix := cmp.Or(x.query.Get(inboxPrefix), "_INBOX")
	if len(prefix) > nameMax {
		return "", failf(http.StatusBadRequest, "%s has more than %d bytes", inboxPrefix, nameMax)
	}
	return prefix, checkLiteral(inboxPrefix, prefix)
}

// lineRoom is the part of a protocol line that is not subjects of the request: sizes, and the unique end of an inbox.
const lineRoom = 80

// checkLength returns an error if the subjects of one protocol line are too long. Such a line would end a shared session.
func (x *exchange) checkLength(subjects ...string) error {
	n := lineRoom
	for _, s := range subjects {
		n += len(s)
	}
	if limit := x.settings.MaxControlLine; n > limit {
		return failf(http.StatusBadRequest, "the subjects are too long for max_control_line of %d bytes", limit)
	}
	return nil
}

var errSlowBody = failf(http.StatusRequestTimeout, "the body has not arrived within %v", bodyTimeout)

// readMessage logs in, and returns the message of the request without its subjects (I1).
func (x *exchange) readMessage() (m message, err error) {
	if x.r.Header["Content-Range"] != nil { // RFC 9110 section 14.5
		return m, failf(http.StatusBadRequest, "Content-Range is not supported: the body must be the whole message or value")
	}
	if m.header, err = messageHeader(x.r, x.settings.PassHeaders); err != nil {
		return m, err
	}
	if err := x.logIn(); err != nil {
		return m, err
	}
	limit := x.caller.MaxPayload()
	if limit < 0 {
		limit = payloadMax
	}
	room, size := int64(limit-len(m.header)), x.r.ContentLength
	if max(size, 0) > room {
		return m, tooLarge(limit)
	}
	m.data, err = x.readBody(size, room)
	switch {
	case errors.Is(err, errRequestMemory):
		return m, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return m, errSlowBody
	case err != nil:
		return m, failf(http.StatusBadRequest, "the body is incomplete")
	case int64(len(m.data)) > room:
		return m, tooLarge(limit)
	}
	x.bodyRead = true
	return m, nil
}

// readBody reads up to one byte more than room. A body of unknown size reserves all of room, but only while a large one arrives.
func (x *exchange) readBody(size, room int64) (data []byte, err error) {
	most := size
	if size < 0 {
		most = room
		data, err = io.ReadAll(io.LimitReader(x.r.Body, min(smallBody, room)+1))
		if err != nil || len(data) <= smallBody {
			return data, err
		}
	}
	if err := x.reserveBody(most); err != nil {
		return nil, err
	}
	if 0 <= size && size <= readMax {
		data = make([]byte, size)
		_, err = io.ReadFull(x.r.Body, data)
		return data, err
	}
	data, err = io.ReadAll(io.LimitReader(io.MultiReader(bytes.NewReader(data), x.r.Body), room+1)) // memory grows with the bytes that arrive
	x.reserved.shrink(requestCopies * int64(len(data)))
	return data, err
}

// payloadMax is the limit of the protocol, in bytes.
const payloadMax = 1<<31 - 1

func tooLarge(limit int) error {
	return failf(http.StatusRequestEntityTooLarge, "headers and body together exceed max_payload of %d bytes", limit)
}
