package feed

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

const (
	// Hello is the first chunk of a feed.
	Hello = "peregrine feed 1\n"
	// Accepted is the answer to each chunk.
	Accepted = "fed"
	// Patience is the time without a chunk after which a server gives a feed up.
	Patience = 30 * time.Second

	recordMax = 128 << 20 // bytes
)

// ErrInvalid means that the bytes are not a feed, or that the feed is incomplete.
var ErrInvalid = errors.New("invalid feed")

// Kind is the kind of a record.
type Kind byte

// These are the kinds of records.
const (
	KindMessage  Kind = 'M'
	KindRemoval  Kind = 'R'
	KindIdle     Kind = 'I'
	KindConsumer Kind = 'C'
	KindEnd      Kind = 'E'
)

// Consumer is a consumer with its position.
type Consumer struct {
	backup.Consumer
	Created time.Time `json:"created"`
}

// End completes a stream.
type End struct {
	Created time.Time       `json:"created"`
	State   api.StreamState `json:"state"`
	// Sources has the last copied sequence of each source whose position is known, by origin.IndexName.
	Sources map[string]uint64 `json:"sources,omitempty"`
	// Origins has what a stream of Peregrine has stored beside these positions. Earlier releases ignore it.
	Origins map[string]Origin `json:"origins,omitempty"`
	// IDs are those of the latest messages, in their order, also if the feed lacks these messages. Earlier releases ignore them.
	IDs []ID `json:"ids,omitempty"`
	// RemovedIDs has the lists of a restore point, see package idlist. Earlier releases ignore them.
	RemovedIDs [][]byte `json:"removed_ids,omitempty"`
}

// ID is the Nats-Msg-Id of a message that the source has stored.
type ID struct {
	Seq uint64 `json:"seq"`
	ID  []byte `json:"id"`
}

// Origin is the entry of a source's position.
type Origin struct {
	Identity string            `json:"identity,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// Unstarted means that the source is known to have copied nothing.
	Unstarted bool `json:"unstarted,omitempty"`
}

// AppendMessage appends the record of a message.
func AppendMessage(dst []byte, m *api.StoredMsg) []byte {
	var room [4 * binary.MaxVarintLen64]byte
	head := binary.AppendVarint(binary.AppendUvarint(room[:0], m.Sequence), m.Time.UnixNano())
	head = binary.AppendUvarint(binary.AppendUvarint(head, uint64(len(m.Subject))), uint64(len(m.Header)))
	dst = appendHead(dst, KindMessage, len(head)+len(m.Subject)+len(m.Header)+len(m.Data))
	return append(append(append(append(dst, head...), m.Subject...), m.Header...), m.Data...)
}

// AppendRemoval appends a record that removes earlier messages.
func AppendRemoval(dst []byte, set *seqset.Set) []byte {
	body := set.Append(nil)
	return append(appendHead(dst, KindRemoval, len(body)), body...)
}

// AppendIdle appends a record without content.
func AppendIdle(dst []byte) []byte { return appendHead(dst, KindIdle, 0) }

// AppendJSON appends a record of KindConsumer or KindEnd.
func AppendJSON(dst []byte, kind Kind, value any) ([]byte, error) {
	body, err := json.Marshal(value)
	return append(appendHead(dst, kind, len(body)), body...), err
}

func appendHead(dst []byte, kind Kind, size int) []byte {
	return binary.AppendUvarint(append(dst, byte(kind)), uint64(size))
}

// A Reader reads a feed. Next sets the field that belongs to the kind of the record.
type Reader struct {
	Message  store.Message // its bytes are borrowed until the next record
	Removal  seqset.Set
	Check    Check // borrowed too
	Consumer *Consumer
	End      End

	in   *bufio.Reader
	body bytes.Buffer
}

// NewReader reads Hello. Errors: ErrInvalid.
func NewReader(in io.Reader) (*Reader, error) {
	var hello [len(Hello)]byte
	if _, err := io.ReadFull(in, hello[:]); err != nil || string(hello[:]) != Hello {
		return nil, invalid("it has another beginning")
	}
	return &Reader{in: bufio.NewReader(in)}, nil
}

func invalid(why string) error { return fmt.Errorf("%w: %s", ErrInvalid, why) }

// Next reads one record. Errors: ErrInvalid, and those of the input.
func (r *Reader) Next() (Kind, error) {
	kind, err := r.read()
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, invalid("the client has given it up")
	}
	if err == nil && !r.parse(kind, r.body.Bytes()) {
		err = invalid(fmt.Sprintf("record %q after message %d", kind, r.Message.Seq))
	}
	return kind, err
}

func (r *Reader) read() (Kind, error) {
	r.body.Reset()
	if r.body.Cap() > 64<<10 { // a feed may rest for a long time
		r.body = bytes.Buffer{}
	}
	kind, err := r.in.ReadByte()
	if err != nil {
		return 0, err
	}
	size, err := binary.ReadUvarint(r.in)
	if err != nil {
		return 0, err
	}
	if size > recordMax {
		return 0, invalid("a record is too large")
	}
	_, err = io.CopyN(&r.body, r.in, int64(size))
	return Kind(kind), err
}

func (r *Reader) parse(kind Kind, body []byte) bool {
	switch kind {
	case KindMessage:
		return r.parseMessage(body)
	case KindCheck:
		r.Check = body
		return len(body)%checkEntryBytes == 0 && r.Check.Len() <= CheckMax
	case KindRemoval:
		var err error
		r.Removal, body, err = seqset.Decode(body)
		return err == nil && len(body) == 0
	case KindConsumer:
		r.Consumer = new(Consumer)
		return json.Unmarshal(body, r.Consumer) == nil && r.Consumer.Config != nil && r.Consumer.State != nil
	case KindEnd:
		state := &r.End.State
		return json.Unmarshal(body, &r.End) == nil && !r.End.Created.IsZero() && state.LastSeq >= uint64(r.Message.Seq) &&
			state.LastSeq <= math.MaxInt64
	}
	return kind == KindIdle && len(body) == 0
}

func (r *Reader) parseMessage(body []byte) bool {
	f := fields.Reader{Rest: body}
	seq := f.UpTo(math.MaxInt64)
	at := f.Signed()
	subject := f.UpTo(store.SubjectBytesMax)
	header := f.UpTo(store.HeaderBytesMax)
	m := store.Message{Seq: store.Seq(seq), Time: at, Subject: f.Take(subject), Header: f.Take(header)}
	if f.Failed() || m.Seq <= r.Message.Seq || subject == 0 {
		return false
	}
	m.Payload = f.Rest
	r.Message = m
	return true
}
