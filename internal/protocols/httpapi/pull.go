package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"peregrine/codec"
)

// A pull is a request for the next message of a consumer. That message comes with its own subject instead of the reply subject, so
// only a subscription for the one request can tell whose answer it is.

// These headers of a response tell the subject of a pulled message, and the subject for its acknowledgement.
const subjectHeader, replyHeader = "X-Nats-Subject", "X-Nats-Reply"

func isPull(subject string) bool { return strings.Contains(subject, ".CONSUMER.MSG.NEXT.") }

// pullKey differs from all subjects.
func pullKey(sid []byte) string { return " " + string(sid) }

// checkPull refuses a request for several messages, because all but the first would reach nobody.
func checkPull(body []byte) error {
	var request struct{ Batch int }
	if body = bytes.TrimSpace(body); json.Unmarshal(body, &request) != nil && request.Batch == 0 {
		request.Batch, _ = strconv.Atoi(string(body)) // the consumer judges other bodies
	}
	if request.Batch > 1 {
		return failf(http.StatusBadRequest, "a response has room for one message, so batch must be 1")
	}
	return nil
}

// halfClosedPull is the time from its start for which a pull waits even if the input of its connection has ended.
const halfClosedPull = 500 * time.Millisecond

// endWithInput ends a pull when the input of its connection ends. A client that has left looks like one that has closed only its
// sending side, and must not use up a message. The exchange has to call the result at its end.
func (x *exchange) endWithInput() (stop func()) {
	ctx, cancel := context.WithCancel(x.ctx)
	outer := x.ctx
	x.ctx = ctx
	input := x.r.Context()
	timer := time.AfterFunc(halfClosedPull, func() {
		context.AfterFunc(input, cancel)
	})
	return func() {
		timer.Stop()
		if ctx.Err() == nil { // the exchange is not abandoned
			x.ctx = outer
		}
		cancel()
	}
}

// pull is request for a pull. The subscription ends with it, so the consumer gives no message to a request that has timed out.
func (c *caller) pull(ctx context.Context, m message, prefix string) (*message, error) {
	sid := codec.AppendUint(nil, c.nextID())
	m.reply = newInbox(prefix) + "0"
	unsubscribe := sync.OnceFunc(func() { // after an error, the session has ended
		_ = c.send(context.WithoutCancel(ctx), func(b []byte) []byte { return codec.AppendUnsub(b, sid, 0) })
	})
	defer unsubscribe()
	if err := c.send(ctx, func(b []byte) []byte { return codec.AppendSub(b, []byte(m.reply), nil, sid) }); err != nil {
		if failureOf(err) == errSessionEnded {
			err = errNotSent // the request itself
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return c.awaitAnswer(ctx, &m, pullKey(sid), unsubscribe)
}
