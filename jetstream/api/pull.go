package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"time"
)

// PullRequest asks a pull consumer for messages. A zero member sets no limit. With Batch 0, the
// consumer delivers one message.
type PullRequest struct {
	Batch     int
	MaxBytes  int
	Expires   time.Duration
	Heartbeat time.Duration
	NoWait    bool

	// Options is set if the request was a JSON object. Only such a request takes part in
	// priority groups.
	Options       bool
	Group         []byte // borrowed from the body, as ID
	ID            []byte // of a pinned client
	MinPending    int64
	MinAckPending int64
	Priority      int
}

// nextRequest is a PullRequest for encoding/json.
type nextRequest struct {
	Expires   time.Duration `json:"expires,omitempty"`
	Batch     int           `json:"batch,omitempty"`
	MaxBytes  int           `json:"max_bytes,omitempty"`
	NoWait    bool          `json:"no_wait,omitempty"`
	Heartbeat time.Duration `json:"idle_heartbeat,omitempty"`
	nextGroup
}

type nextGroup struct {
	Group         string `json:"group,omitempty"`
	MinPending    int64  `json:"min_pending,omitempty"`
	MinAckPending int64  `json:"min_ack_pending,omitempty"`
	ID            string `json:"id,omitempty"`
	Priority      int    `json:"priority,omitempty"`
}

var errHeartbeat = errors.New("heartbeat value too large")

// ParsePull reads the body of CONSUMER.MSG.NEXT, which is borrowed: a number of messages or a
// JSON object. Any other body, and none, asks for one message. nats-server tells a push consumer
// before it reads the body, so callers test IsPush first.
//
// Errors: those of encoding/json, and a heartbeat of more than half the expiry. Their text
// follows "Bad Request - " in a status 400.
func ParsePull(body []byte) (PullRequest, error) {
	body = bytes.TrimSpace(body)
	if len(body) == 0 || body[0] != '{' {
		if n, ok := parseInt(body); ok {
			return PullRequest{Batch: n}, nil
		}
		return PullRequest{Batch: 1}, nil
	}
	r, ok := plainPull(body)
	if !ok {
		var err error
		if r, err = anyPull(body); err != nil {
			return PullRequest{}, err
		}
	}
	if r.Heartbeat > 0 && r.Heartbeat > r.Expires/2 {
		return PullRequest{}, errHeartbeat
	}
	return r, nil
}

// parseInt parses a decimal number with or without a sign.
func parseInt(b []byte) (int, bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	if n, ok := parseUint(b); ok && n <= math.MaxInt {
		return int(n), true
	}
	n, err := strconv.Atoi(string(b))
	return n, err == nil
}

// plainPull reads the usual bodies without allocating.
func plainPull(body []byte) (r PullRequest, ok bool) {
	r.Options = true
	c := object(body)
	for key, more := c.next(); more; key, more = c.next() {
		switch string(key) {
		case "expires":
			r.Expires = time.Duration(c.int())
		case "batch":
			r.Batch = c.smallInt()
		case "max_bytes":
			r.MaxBytes = c.smallInt()
		case "no_wait":
			r.NoWait = c.bool()
		case "idle_heartbeat":
			r.Heartbeat = time.Duration(c.int())
		case "group":
			r.Group = c.text()
		case "id":
			r.ID = c.text()
		case "min_pending":
			r.MinPending = c.int()
		case "min_ack_pending":
			r.MinAckPending = c.int()
		case "priority":
			r.Priority = c.smallInt()
		default:
			return r, false
		}
	}
	return r, !c.failed
}

func anyPull(body []byte) (PullRequest, error) {
	if len(body) > maxSmallRequest {
		return PullRequest{}, errors.New("request too large")
	}
	var r nextRequest
	// With a pointer to a pointer, the error omits the name of the struct, as in nats-server.
	if err := json.Unmarshal(body, new(&r)); err != nil {
		return PullRequest{}, errors.New(jsonText(err))
	}
	return PullRequest{
		Batch: r.Batch, MaxBytes: r.MaxBytes, Expires: r.Expires, Heartbeat: r.Heartbeat, NoWait: r.NoWait,
		Options: true, Group: []byte(r.Group), ID: []byte(r.ID),
		MinPending: r.MinPending, MinAckPending: r.MinAckPending, Priority: r.Priority,
	}, nil
}
