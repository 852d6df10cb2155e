package delivery

import (
	"bytes"
	"encoding/json"
	"slices"

	"peregrine/codec"
	"peregrine/sublist"
)

// On the subjects of the option sender_info, only the server writes RequestInfoHeader. The header is set where a message enters
// the account:
//
//	from a client or a leaf node                 all details of that connection, see WithSender
//	as a request to an exported service          as the import allows, see request_info.go
//	by a stream import, or as an answer          only the name of the other account, see nameAccount
//
// The details of a sender never leave its account, whatever entries the other account has.
//
// Routes and gateways pass the header on, so all servers of a cluster need the option.

// senderSubjects are the subjects of sender_info, by account. They are immutable.
type senderSubjects map[string][]string

// SetSenderInfo names the subjects, by account, on which messages identify their sender. Dispatcher.Reload applies them on each loop.
func (h *Hub) SetSenderInfo(subjects map[string][]string) {
	if len(subjects) == 0 {
		subjects = nil
	}
	h.senders.Store((*senderSubjects)(&subjects))
}

// has also matches a published subject that contains wildcards, because subscribers receive it like any other.
func (s senderSubjects) has(acc *Account, subject []byte) bool {
	return slices.ContainsFunc(s[acc.Name], func(pattern string) bool { return sublist.SubjectsCollide(subject, pattern) })
}

// TellsSender reports whether the messages on a subject identify their sender. Any goroutine may call it.
func (h *Hub) TellsSender(acc *Account, subject []byte) bool {
	return h.senders.Load().has(acc, subject)
}

// TellsSenders reports whether any account has subjects on which messages identify their sender.
func (d *Dispatcher) TellsSenders() bool { return d.senders != nil }

// WithSender returns a message of the origin in acc as its receivers get it: f itself, or a copy with RequestInfoHeader if its
// subject needs that. original is the subject before the account's mappings. concerned is false if no subject of acc needs the
// header. On the origin's loop.
func (o *Origin) WithSender(acc *Account, f *codec.Frame, original []byte) (_ *codec.Frame, concerned bool) {
	s := o.Dispatcher.senders
	if !s.has(acc, f.Subject) && !s.has(acc, original) {
		return f, s[acc.Name] != nil
	}
	_, value := o.infoBlock(requestInfo{asked: true, detailed: true, server: true, shares: true})
	return withSender(f, value), true
}

func withSender(f *codec.Frame, value []byte) *codec.Frame {
	head := make([]byte, 0, len(codec.HeaderEmpty)+len(RequestInfoHeader)+len(": \r\n")+len(value)+f.Size)
	header := f.Header()
	if header != nil && codec.HeaderCheck(header) != nil {
		header = wellFormed(header) // some readers would stop before the server's line
	}
	g := withHead(f, codec.AppendHeaderAlone(head, header, RequestInfoHeader, value), f.Body())
	if g.Op == codec.OpPub {
		g.Op = codec.OpHPub
	}
	return g
}

// wellFormed returns a block with the lines of a malformed one that have a key.
func wellFormed(header []byte) []byte {
	block := codec.AppendHeaderStart(nil)
	for lines := codec.Headers(header); ; {
		key, value, ok := lines.Next()
		if !ok {
			return codec.AppendHeaderEnd(block)
		}
		if len(key) > 0 && !slices.Contains(key, '\r') && !slices.Contains(key, '\n') {
			block = codec.AppendHeaderLine(block, key, value)
		}
	}
}

// nameAccount is for a message that comes into an account from another one, and is no request of a client. The other account has not
// agreed to share details of its clients. So RequestInfoHeader gets only its name, if the message has that header or its subject needs it.
func (h *hop) nameAccount(d *Dispatcher, from, into *Account) {
	if d.senders != nil || h.isStored() { // stored senders outlive the option
		h.replaceSender(d, from, into)
	}
}

// isStored reports whether the message is a consumer's delivery, the answer to a direct get, a dead letter or a republished copy.
func (h *hop) isStored() bool {
	return h.msg.as != nil || (h.frame.HeaderLen > 0 && codec.HeaderGet(h.frame.Header(), "Nats-Stream") != nil)
}

func (h *hop) replaceSender(d *Dispatcher, from, into *Account) {
	m := &h.msg
	if (d.senders[from.Name] != nil || h.isStored()) && bytes.Contains(h.frame.Header(), []byte(RequestInfoHeader)) {
		h.frame = *withHead(&h.frame, codec.AppendHeaderReplacing(nil, h.frame.Header(), RequestInfoHeader, accountInfo(from)), h.frame.Body())
		m.shared = nil
	}
	if m.From != nil && d.senders.has(into, h.frame.Subject) {
		h.frame = *withSender(&h.frame, accountInfo(from))
		m.shared = nil
	}
}

func accountInfo(acc *Account) []byte {
	value, err := json.Marshal(ClientInfo{Account: acc.Name})
	if err != nil {
		panic(err) // a string can always be encoded
	}
	return value
}
