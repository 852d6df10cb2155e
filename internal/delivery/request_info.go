package delivery

import (
	"encoding/json"
	"strconv"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/delivery/internal/tracing"
	"peregrine/loop"
)

// RequestInfoHeader is the header that tells a service which client asks. A line with
// this key that a client sends itself does not pass the account boundary.
const RequestInfoHeader = "Nats-Request-Info"

// requestInfo says how much a service learns about the client. The zero value belongs
// to messages that are no requests.
type requestInfo struct {
	asked    bool
	detailed bool   // the first import shares the client's details
	server   bool   // the server's name is included
	shares   bool   // the last import shares the client's details
	service  string // the account of the last import in a chain; "" for the first
}

// nextInfo returns what the account behind t learns about the sender of m.
func nextInfo(m *Message, from *Exchange, t *serviceTarget) requestInfo {
	if m.From == nil {
		return requestInfo{} // the server itself asks
	}
	named := t.im.Share || from.hub.isSystem(t.to.Account)
	if m.hop == nil || !m.hop.info.asked {
		return requestInfo{asked: true, detailed: t.im.Share, server: named, shares: t.im.Share}
	}
	info := m.hop.info
	info.server = info.server || !info.shares && named
	info.service, info.shares = from.Account.Name, t.im.Share
	return info
}

// infoCache holds the header blocks of an origin's last requests. The next requests
// mostly need the same ones. Blocks are immutable.
type infoCache struct {
	entries [infoEntries]infoEntry
	next    int // the entry to replace next
}

// infoEntries covers requests that pass up to four accounts with subscribers in each.
const infoEntries = 4

type infoEntry struct {
	info  requestInfo
	rtt   int64
	ident *Ident
	block []byte // a whole header block
	value []byte // the header's value within block
}

// infoBlock returns a header block that describes the origin as info allows, and the
// value within it. On the origin's loop.
func (c *Origin) infoBlock(info requestInfo) (block, value []byte) {
	if c.asked == nil {
		c.asked = new(infoCache)
	}
	rtt, ident := c.RTT.Load(), c.Ident.Load()
	for i := range c.asked.entries {
		if e := &c.asked.entries[i]; e.info == info && e.rtt == rtt && e.ident == ident && e.block != nil {
			return e.block, e.value
		}
	}
	e := &c.asked.entries[c.asked.next]
	c.asked.next = (c.asked.next + 1) % infoEntries
	*e = infoEntry{info: info, rtt: rtt, ident: ident}
	e.block, e.value = c.newInfoBlock(info)
	return e.block, e.value
}

func (c *Origin) newInfoBlock(info requestInfo) (block, value []byte) {
	v := c.Info(info.detailed)
	v.Service = info.service
	if info.detailed && c.Owner != nil && c.Kind == account.LeafNodes {
		v.Kind, v.ClientType = "Leafnode", ""
		if c.Who != nil {
			v.User = c.Who.User
		}
	}
	if info.server {
		v.Server = c.Dispatcher.hub.options().ServerName
		v.Cluster = c.Dispatcher.hub.options().ClusterName
	}
	text, err := json.Marshal(v)
	if err != nil {
		c.Errorf("describing the client of a request: %v", err)
	}
	block = codec.AppendHeaderLine(codec.AppendHeaderStart(nil), RequestInfoHeader, text)
	end := len(block) - len(crlf)
	return codec.AppendHeaderEnd(block), block[end-len(text) : end]
}

// asks reports whether m is a request from another account.
func (m *Message) asks() bool { return m.hop != nil && m.hop.info.asked }

// Content returns the header block, nil if there is none, and the payload, as receivers
// see them. In a request from another account the block has a line RequestInfoHeader.
// Both are borrowed.
func (m *Message) Content() (head, body []byte) {
	body = m.Payload
	if m.HeaderLen > 0 {
		head, body = body[:m.HeaderLen], body[m.HeaderLen:]
	}
	if !m.asks() {
		return head, body
	}
	h := m.hop
	if h.head == nil {
		block, value := m.From.infoBlock(h.info)
		if h.head = block; head != nil {
			h.headers = codec.AppendHeaderAlone(h.headers[:0], head, RequestInfoHeader, value)
			h.head = h.headers
		}
		if h.traceDest != "" {
			h.head = codec.AppendHeaderLast(nil, h.head, tracing.DestHeader, h.traceDest)
		}
	}
	return h.head, body
}

// AskedBy returns a request that another server has sent, as if a client of the account with this name asked. Accounts have other
// names there. The result is nil if the request says nothing about the client.
func AskedBy(f *codec.Frame, account string) *codec.Frame {
	if len(f.Reply) == 0 || f.HeaderLen <= 0 {
		return nil
	}
	value := codec.HeaderGet(f.Header(), RequestInfoHeader)
	if value == nil {
		return nil
	}
	var info ClientInfo // on the heap, so other messages return before it
	if json.Unmarshal(value, &info) != nil {
		return nil
	}
	info.Account = account
	text, err := json.Marshal(&info)
	if err != nil {
		return nil
	}
	return withHead(f, codec.AppendHeaderSet(nil, f.Header(), RequestInfoHeader, string(text)), f.Body())
}

// queueAsked sends a request from another account, with RequestInfoHeader. It returns
// the number of payload bytes sent.
func (d *Dispatcher) queueAsked(q *loop.Queue, m *Message, sub *Subscription) int {
	head, body := m.Content()
	if !sub.Client.Headers.Load() {
		head = nil
	}
	refer := d.refers(q, m, body)
	room := len(m.Subject) + len(sub.SID) + len(m.Reply) + len(head) + headExtra
	if !refer {
		room += len(body) + len(crlf)
	}
	b := d.Loop.Reserve(q, room)
	if head != nil {
		b = append(b, 'H')
	}
	b = appendSizes(sub.appendHead(b, m), m.Reply, len(head), len(head)+len(body))
	b = append(b, head...)
	if refer {
		d.refer(q, m, b, body)
		d.Loop.Append(q, crlf)
	} else {
		b = append(b, body...)
		d.Loop.Commit(q, append(b, crlf...))
	}
	return len(head) + len(body)
}

// askedHead writes the bytes that precede the body of a request for sub to d.head. It
// returns the size of header and body.
func (d *Dispatcher) askedHead(m *Message, sub *Subscription) (size int) {
	head, body := m.Content()
	if !sub.Client.Headers.Load() {
		head = nil
	}
	b := d.head[:0]
	if head != nil {
		b = append(b, 'H')
	}
	b = appendSizes(sub.appendHead(b, m), m.Reply, len(head), len(head)+len(body))
	d.head = append(b, head...)
	return len(head) + len(body)
}

// appendSizes appends the end of a MSG or HMSG line: "[reply ][header ]total\r\n".
func appendSizes(b, reply []byte, header, total int) []byte {
	if len(reply) > 0 {
		b = append(append(b, reply...), ' ')
	}
	if header > 0 {
		b = append(strconv.AppendInt(b, int64(header), 10), ' ')
	}
	return append(strconv.AppendInt(b, int64(total), 10), crlf...)
}
