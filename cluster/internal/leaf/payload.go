package leaf

import (
	"bytes"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
)

// max_payload limits what clients publish. Servers add headers to such a message, and the answer to a get has it in base64. So
// Peregrine allows a margin for both, and drops a message that is still too large. nats-server and earlier releases allow no margin
// and close the link, so they get no message above their limit.

const (
	// headerMargin bounds the headers of servers in a message, in bytes.
	headerMargin = 64 << 10
	// traceMargin is more than the bytes that a link adds to a traced message.
	traceMargin = 256

	// A server that has closed a link because of a message's size gets no such message for refusalTime. At most refusalsMax
	// servers are remembered.
	refusalTime = time.Hour
	refusalsMax = 1 << 14
)

// withMargin returns the size that no message within a limit exceeds. A limit of 0 or less is none.
func withMargin(limit int32) int32 {
	if limit <= 0 {
		return 0
	}
	return int32(min(int64(limit)*3/2+headerMargin, math.MaxInt32))
}

// withinMargin reports whether a message is within a limit, apart from what servers have added to it.
func withinMargin(header, body []byte, limit int32) bool {
	size := len(header) + len(body)
	switch {
	case limit <= 0 || size <= int(limit):
		return true
	case size > int(withMargin(limit)):
		return false
	case bytes.HasPrefix(body, []byte(`{"type":"io.nats.jetstream.`)):
		return true
	}
	added := 0
	for line := range bytes.Lines(header) {
		if len(line) <= len("\r\n") || link.HasPrefix(line, "NATS/1.0") || link.HasPrefix(line, "Nats-") || link.HasPrefix(line, "Nmqtt-") {
			added += len(line)
		}
	}
	return size-min(added, headerMargin) <= int(limit)
}

// sizeLimits are the limits of a link for the size of messages, in bytes; 0 is none. Any loop reads them.
type sizeLimits struct {
	own     atomic.Int32 // max_payload of the account on this server
	far     atomic.Int32 // that of the other server, or a guess
	largest atomic.Int64 // size of the largest message that a server without a margin has got

	// Fixed before the link is ready.
	margin  bool   // the other server allows the margin, and announces each change of its limit
	guessed bool   // the other server has not announced a limit, so far follows own
	server  string // id of the other server
}

// refusal is the size of a message for which a server has closed its link.
type refusal struct {
	size int32
	at   time.Time
}

type refusalKey struct{ server, account string }

// learnLimit notes the limit of the other server during the handshake. plain is its max_payload in an INFO line, and withRoom is
// Peregrine's own field. Either is 0 if it is missing.
func (t *dialect) learnLimit(server string, plain, withRoom int32) {
	z := &t.sizes
	z.server = server
	z.margin = withRoom != 0
	z.guessed = withRoom == 0 && plain <= 0
	if z.margin {
		plain = withRoom
	}
	z.far.Store(max(plain, 0))
}

// announced returns the max_payload of an account for Peregrine's own field, in which -1 stands for no limit.
func (n *Nodes) announced(acc *delivery.Account) int32 {
	if acc == nil {
		return 0
	}
	if limit := n.o().MaxPayload(acc); limit > 0 {
		return limit
	}
	return -1
}

// applyLimit puts the present max_payload of an account into effect, and returns true if that is a change.
func (t *dialect) applyLimit(l *link.Link, acc *delivery.Account) (changed bool) {
	z := &t.sizes
	limit := max(t.n.announced(acc), 0)
	changed = z.own.Swap(limit) != limit
	l.SetMaxPayload(withMargin(limit))
	if z.guessed {
		z.far.Store(limit)
	}
	t.n.conns.Mu.Lock()
	r, refused := t.n.refusals[refusalKey{z.server, acc.Name}]
	t.n.conns.Mu.Unlock()
	if far := z.far.Load(); refused && time.Since(r.at) < refusalTime && (far == 0 || r.size <= far) {
		z.far.Store(r.size - 1)
	}
	return changed
}

// renewLimit follows a change of max_payload, and tells the other server if that understands the line.
func (t *dialect) renewLimit(l *link.Link) {
	if j := t.joined.Load(); j != nil && t.applyLimit(l, j.acc) && t.sizes.margin {
		l.Send((&Info{Limit: t.n.announced(j.acc)}).line())
	}
}

// fits reports whether the other server takes a message of this size.
func (z *sizeLimits) fits(l *link.Link, m *delivery.Message) bool {
	far := z.far.Load()
	header, body := m.Content()
	size := len(header) + len(body)
	if m.Trace != nil && !z.margin {
		size += traceMargin
	}
	if far > 0 && size > int(far) && !(z.margin && withinMargin(header, body, far)) {
		l.Errorf("Message on %q dropped: it exceeds the max_payload of the remote, %d", m.Subject, far)
		m.NoteTooLarge()
		return false
	}
	if !z.margin {
		for old := z.largest.Load(); int64(size) > old && !z.largest.CompareAndSwap(old, int64(size)); {
			old = z.largest.Load()
		}
	}
	return true
}

// noteRefusal remembers that the other server has closed the link because of a message's size, if text says so. Its limit is lower
// than it has announced. A source would ask for the same message again, and end each new link.
func (t *dialect) noteRefusal(text string) {
	j := t.joined.Load()
	size := t.sizes.largest.Load()
	if j == nil || size < 2 || !strings.Contains(text, "Maximum Payload Violation") {
		return
	}
	n := t.n
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	if n.refusals == nil || len(n.refusals) >= refusalsMax {
		n.refusals = map[refusalKey]refusal{}
	}
	n.refusals[refusalKey{t.sizes.server, j.acc.Name}] = refusal{int32(min(size, math.MaxInt32)), time.Now()}
}
