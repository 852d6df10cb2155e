package forward

import (
	"bytes"
	"encoding/json"
	"slices"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/call"
)

// channel holds the messages on their way to and from one peer of the same cluster. It ends with the connection.
type channel struct {
	peer    peers.ServerID
	outbox  [][]byte       // encoded messages that the lane has not taken
	sent    int            // bytes of the first one that it has taken
	bytes   memory.Counter // of outbox
	partial []byte         // the first pieces of a message from the peer
}

// An answer up to this size is always sent, because its request may have had an effect. The requester bounds its requests itself.
const smallAnswerBytes = 16 << 10

// Connected implements peers.Handler.
func (r *Router) Connected(p peers.Peer) {
	r.post(func() {
		if p.Cluster != 0 && r.channels[p.Server] == nil {
			r.channels[p.Server] = &channel{peer: p.Server}
			r.channels[p.Server].bytes.Attach(r.config.Memory.Pool(memory.PeerMessages))
			r.changed = true
			r.linkedAt = r.now
		}
	})
}

// Closed implements peers.Handler.
func (r *Router) Closed(peer peers.ServerID) {
	r.post(func() {
		if l := r.channels[peer]; l != nil {
			l.bytes.Set(0)
		}
		delete(r.channels, peer)
		r.changed = true
		r.linkedAt = r.now
	})
}

// Room implements peers.Handler.
func (r *Router) Room(to peers.ServerID, lane peers.Lane) {
	if lane != peers.LaneRequests {
		return
	}
	r.post(func() {
		if l := r.channels[to]; l != nil {
			r.flush(l)
		}
	})
}

// Receive implements peers.Handler.
func (r *Router) Receive(from peers.ServerID, lane peers.Lane, frame []byte) error {
	p, err := parseFrame(frame)
	if err != nil {
		return err
	}
	if lane != peers.LaneControl && !r.inbox.HasRoom(1) {
		return peers.ErrFull
	}
	p.data = bytes.Clone(p.data)
	r.inbox.Add(int64(len(p.data)))
	r.post(func() {
		r.inbox.Add(-int64(len(p.data)))
		if l := r.channels[from]; l != nil {
			r.collect(l, p)
		}
	})
	return nil
}

// collect joins pieces, and handles each whole message. A sender may go on with a message of its previous connection, so
// pieces without a beginning are dropped.
func (r *Router) collect(l *channel, p piece) {
	switch p.offset {
	case 0:
		l.partial = p.data
	case len(l.partial):
		l.partial = append(l.partial, p.data...)
	default:
		l.partial = nil
	}
	if len(l.partial) < p.size {
		return
	}
	m, err := decode(l.partial)
	l.partial = nil
	if err != nil {
		r.config.Network.Disconnect(l.peer, err)
		return
	}
	r.handle(l, m)
}

// handle handles a message that has come over a link. A nil link stands for this server.
func (r *Router) handle(from *channel, m *message) {
	switch m.kind {
	case kindAnswer:
		r.hearAnswer(from, m)
	case kindRequest, kindSystemRequest:
		m.FromPeer = from != nil
		r.config.Local.Serve(m.account, m.kind == kindSystemRequest, m.Forwarded, func(result call.Result) {
			r.post(func() { r.answer(from, m.id, result) })
		})
	case kindCurrent:
		r.answerCurrent(from, m)
	case kindDescribe:
		var names []string
		if json.Unmarshal(m.Body, &names) != nil || len(names) > api.ListLimit {
			r.answer(from, m.id, call.Result{Outcome: call.Lost})
			return
		}
		r.config.Local.Describe(m.account, names, func(infos []*api.StreamInfo) {
			r.post(func() { r.answer(from, m.id, described(infos)) })
		})
	}
}

// described returns the answer to kindDescribe: a JSON object with the info of each stream under its name.
func described(infos []*api.StreamInfo) call.Result {
	call.ShareFor(len(infos))
	byName := make(map[string]*api.StreamInfo, len(infos))
	for _, info := range infos {
		if info != nil {
			byName[info.Config.Name] = info
		}
	}
	body, err := json.Marshal(byName)
	if err != nil {
		return call.Result{Outcome: call.Lost}
	}
	return call.Result{Outcome: call.Succeeded, Body: body}
}

// answer sends a result to the requester of its request.
func (r *Router) answer(to *channel, id uint64, result call.Result) {
	if result.Release != nil {
		defer r.post(result.Release) // after a requester on this server has got the answer
	}
	size := len(result.Body)
	if to != nil && ((size > smallAnswerBytes && !to.bytes.HasRoom(1+len(r.channels))) || size > messageBytesMax-1<<20) {
		result = call.Result{Outcome: call.Lost}
	}
	m := &message{kind: kindAnswer, outcome: result.Outcome, id: id, revision: r.view.Head().Revision}
	m.Header, m.Body = result.Header, result.Body
	r.send(to, m)
}

// send sends a message over a link, unless that has ended. A nil link stands for this server.
func (r *Router) send(to *channel, m *message) {
	if to == nil {
		r.post(func() { r.handle(nil, m) })
		return
	}
	if !r.open(to) {
		return
	}
	encoded := m.encode()
	to.outbox = append(to.outbox, encoded)
	to.bytes.Add(int64(len(encoded)))
	if len(to.outbox) == 1 { // otherwise the lane is full
		r.flush(to)
	}
}

func (r *Router) open(l *channel) bool { return l == nil || r.channels[l.peer] == l }

// flush sends frames until the lane is full.
func (r *Router) flush(l *channel) {
	n := 0
	for n < len(l.outbox) {
		r.frame = appendFrame(r.frame[:0], l.outbox[n], l.sent)
		if !r.config.Network.Send(l.peer, peers.LaneRequests, r.frame) {
			break
		}
		if l.sent += len(r.frame) - frameHead; l.sent == len(l.outbox[n]) {
			l.bytes.Add(-int64(l.sent))
			l.sent = 0
			n++
		}
	}
	l.outbox = slices.Delete(l.outbox, 0, n)
}
