package backup

import (
	"archive/tar"
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// ErrArchive means that the bytes are not an archive, or that the archive is
// incomplete.
var ErrArchive = errors.New("backup: invalid archive")

const (
	magic          = "NATSARC1"
	stateName      = "state.json"
	consumerPrefix = "consumers/"
	textMost       = 64 << 20 // size limit of a header or payload
)

// A Consumer is a consumer in an archive.
type Consumer struct {
	Config *api.ConsumerConfig `json:"config"`
	State  *ConsumerState      `json:"state"`
}

// ConsumerState is the position of a consumer. The keys of its maps are stream
// sequences.
type ConsumerState struct {
	Delivered   Position           `json:"delivered"`
	AckFloor    Position           `json:"ack_floor"`
	Pending     map[uint64]Pending `json:"pending,omitempty"`
	Redelivered map[uint64]uint64  `json:"redelivered,omitempty"` // number of deliveries after the first
	// Whole is the state of a consumer that the other fields cannot describe. They then lead to repeats, and to no loss of a stored message.
	Whole *store.ConsumerChange `json:"peregrine,omitempty"`
}

// Position is a delivery: its own sequence and that of the message.
type Position struct {
	Consumer uint64 `json:"consumer_seq"`
	Stream   uint64 `json:"stream_seq"`
}

// Pending is a delivery without an acknowledgement.
type Pending struct {
	Sequence  uint64 // of the delivery
	Timestamp int64  // Unix nanoseconds
}

// stateEntry is the content of state.json. nats-server and Peregrine 0.2 ignore Sources.
type stateEntry struct {
	*api.StreamState
	Sources json.RawMessage `json:"peregrine_sources,omitempty"`
}

// Extras are the parts of an archive that only Peregrine has.
type Extras struct {
	// Sources has the positions of the stream's sources in the server's own format, or is empty.
	Sources json.RawMessage
	// IDs has the ids of removed messages, see package idlist.
	IDs [][]byte
}

const (
	// idsChunk is the type of the skippable S2 chunks with Extras.IDs. Each has a list and its xxh64, little-endian.
	idsChunk    = 0xb7
	idsChunkMax = idlist.ListBytes + store.HeaderBytesMax + 64
)

// A Writer writes an archive.
type Writer struct {
	s2    *s2.Writer
	entry []byte
}

// NewWriter starts an archive with the stream's state and its consumers. Errors: those of
// out.
func NewWriter(out io.Writer, st api.StreamState, consumers []*Consumer, now int64) (*Writer, error) {
	return NewWriterWithExtras(out, st, consumers, Extras{}, now)
}

// NewWriterWithExtras is like NewWriter, and also writes extras.
func NewWriterWithExtras(out io.Writer, st api.StreamState, consumers []*Consumer, extras Extras, now int64) (*Writer, error) {
	w := &Writer{s2: s2.NewWriter(out, s2.WriterConcurrency(1), s2.WriterBlockSize(256<<10))}
	for _, list := range extras.IDs {
		w.entry = binary.LittleEndian.AppendUint64(append(w.entry[:0], list...), xxhash.Sum64(list))
		if err := w.s2.AddSkippableBlock(idsChunk, w.entry); err != nil {
			return nil, err
		}
	}
	if _, err := w.s2.Write([]byte(magic)); err != nil {
		return nil, err
	}
	st.Consumers = len(consumers)
	if err := w.addJSON(stateName, &stateEntry{&st, extras.Sources}, now); err != nil {
		return nil, err
	}
	for _, c := range consumers {
		if err := w.addJSON(consumerPrefix+c.Config.Name, c, now); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func (w *Writer) addJSON(name string, value any, now int64) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return w.add([]byte(name), now, 0, nil, text)
}

// Add writes the next message.
func (w *Writer) Add(m *store.Message) error {
	return w.add(m.Subject, m.Time, uint64(m.Seq), m.Header, m.Payload)
}

func (w *Writer) add(name []byte, at int64, seq uint64, header, payload []byte) error {
	e := binary.AppendUvarint(w.entry[:0], uint64(len(name)))
	e = binary.AppendVarint(e, at)
	for _, n := range [...]uint64{seq, uint64(len(header)), uint64(len(payload))} {
		e = binary.AppendUvarint(e, n)
	}
	w.entry = append(append(e, name...), header...)
	if _, err := w.s2.Write(w.entry); err != nil {
		return err
	}
	_, err := w.s2.Write(payload)
	return err
}

// Close writes the end of the archive.
func (w *Writer) Close() error {
	if err := w.add(nil, 0, 0, nil, nil); err != nil {
		return err
	}
	return w.s2.Close()
}

// A Reader reads an archive. State, Consumers and Gone are complete when Next has returned
// io.EOF. In version 2, State and Consumers are complete from the beginning.
type Reader struct {
	State     api.StreamState
	Consumers []*Consumer
	// Gone has the messages that must be removed at the end. Limits of the stream must
	// not be applied before that, because archives of old servers also contain deleted
	// messages.
	Gone seqset.Set
	Extras

	ids  idlist.Newest
	in   *bufio.Reader
	buf  []byte
	last uint64
	done bool
	old  *old // nil for version 2
}

// NewReader starts reading an archive of either version. Errors: ErrArchive, and those of
// in.
func NewReader(in io.Reader) (*Reader, error) {
	r := new(Reader)
	r.in = bufio.NewReaderSize(s2.NewReader(in, s2.ReaderMaxBlockSize(4<<20), s2.ReaderSkippableCB(idsChunk, r.readIDs)), 64<<10)
	begin, err := r.in.Peek(len(magic))
	if err != nil {
		return nil, broken("it ends early", err)
	}
	if string(begin) != magic {
		r.old = &old{tar: tar.NewReader(r.in)}
		r.in = bufio.NewReaderSize(nil, 64<<10)
		return r, nil
	}
	r.in.Discard(len(magic))
	e, err := r.entry()
	if err != nil {
		return nil, err
	}
	state := stateEntry{StreamState: &r.State}
	if string(e.Subject) != stateName || json.Unmarshal(e.Payload, &state) != nil {
		return nil, broken("it does not begin with the state of a stream", nil)
	}
	r.Sources = state.Sources
	if err := check(&r.State); err != nil {
		return nil, err
	}
	for range r.State.Consumers {
		if e, err = r.entry(); err != nil {
			return nil, err
		}
		c := &Consumer{}
		name, ok := strings.CutPrefix(string(e.Subject), consumerPrefix)
		if !ok || json.Unmarshal(e.Payload, c) != nil || c.Config == nil || c.State == nil {
			return nil, broken(fmt.Sprintf("consumer %q", e.Subject), nil)
		}
		c.Config.Name = name
		r.Consumers = append(r.Consumers, c)
	}
	return r, nil
}

// readIDs reads a chunk with a list of ids.
func (r *Reader) readIDs(chunk io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(chunk, idsChunkMax))
	if err != nil {
		return err
	}
	end := len(b) - 8
	if end < 0 || xxhash.Sum64(b[:end]) != binary.LittleEndian.Uint64(b[end:]) {
		return errors.New("the message IDs are damaged")
	}
	for id := range idlist.All(b[:end]) {
		r.ids.Add(id)
	}
	r.IDs = r.ids.Lists
	return nil
}

func broken(what string, cause error) error {
	if cause == nil || errors.Is(cause, io.EOF) || errors.Is(cause, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %s", ErrArchive, what)
	}
	return fmt.Errorf("%w: %s: %w", ErrArchive, what, cause)
}

// check returns an error if a stream cannot have this state.
func check(st *api.StreamState) error {
	span := uint64(0)
	if st.FirstSeq > 0 && st.LastSeq >= st.FirstSeq {
		span = st.LastSeq - st.FirstSeq + 1
	}
	switch {
	case st.Consumers < 0 || st.LastSeq == math.MaxUint64 || st.Msgs > span:
	case st.FirstSeq == 0 && st.LastSeq != 0:
	case st.FirstSeq > st.LastSeq+1:
	default:
		return nil
	}
	return broken("the state of the stream contradicts itself", nil)
}

// Next reads the next message into m. Its bytes are borrowed until the next call. Messages
// are ordered by sequence. Errors: io.EOF after the last message; ErrArchive, also if the
// archive ends early.
func (r *Reader) Next(m *store.Message) error {
	if r.done {
		return io.EOF
	}
	if r.old != nil {
		return r.nextOld(m)
	}
	e, err := r.entry()
	if err != nil {
		return err
	}
	if e.Seq == 0 {
		if len(e.Subject)+len(e.Header)+len(e.Payload) > 0 || e.Time != 0 {
			return broken(fmt.Sprintf("%q among the messages", e.Subject), nil)
		}
		r.done = true
		return io.EOF
	}
	if uint64(e.Seq) <= r.last || uint64(e.Seq) > r.State.LastSeq {
		return broken(fmt.Sprintf("message %d is behind %d", e.Seq, r.last), nil)
	}
	r.last = uint64(e.Seq)
	*m = e
	return nil
}

// entry reads an entry. The name of the entry is the message's subject.
func (r *Reader) entry() (e store.Message, err error) {
	name, err := binary.ReadUvarint(r.in)
	if err == nil {
		e.Time, err = binary.ReadVarint(r.in)
	}
	var numbers [3]uint64 // the sequence and the sizes
	for i := range numbers {
		if err == nil {
			numbers[i], err = binary.ReadUvarint(r.in)
		}
	}
	if err != nil {
		return e, broken("it ends early", err)
	}
	header, payload := numbers[1], numbers[2]
	if name > store.SubjectBytesMax || header > textMost || payload > textMost {
		return e, broken("an entry is too large", nil)
	}
	if err := r.fill(int(name + header + payload)); err != nil {
		return e, broken("it ends early", err)
	}
	e.Seq = store.Seq(numbers[0])
	e.Subject = r.buf[:name:name]
	e.Header = r.buf[name : name+header : name+header]
	e.Payload = r.buf[name+header:]
	return e, nil
}

// fill reads n bytes into buf. It allocates memory only as bytes arrive,
// because n may be wrong.
func (r *Reader) fill(n int) error {
	const step = 1 << 20
	r.buf = r.buf[:0]
	for len(r.buf) < n {
		from := len(r.buf)
		part := min(step, n-from)
		if cap(r.buf)-from < part {
			r.buf = append(r.buf, make([]byte, part)...)
		}
		r.buf = r.buf[:from+part]
		if _, err := io.ReadFull(r.in, r.buf[from:]); err != nil {
			return err
		}
	}
	return nil
}
