package backuprepo

import (
	"context"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

const (
	// PackBytes is the size at which a pack is written. It bounds the memory of an upload, which the collector's reserve doubles.
	PackBytes  = 8 << 20
	frameBytes = 256 << 10
)

// Buffers is the memory of a Packer. A Packer that runs within the Flushed of another one may share them.
type Buffers struct{ pack, frame []byte }

// A Packer writes the packs of one round, or of one base.
type Packer struct {
	// Flushed, if set, is called after each full pack. An error ends the work.
	Flushed func() error

	repository *Repository
	buffers    *Buffers
	limit      int
	names      packPrefix
	stored     []packInfo // without times
	name       string     // of the open pack

	open     Extent // the messages in the open frame
	lastTime int64
}

// packPrefix has the numbers that the names of a Packer's packs share. For pruning, round is the generation of the base.
type packPrefix struct{ writer, round, random uint64 }

func (n packPrefix) name(pack int) string {
	return nameOf(kindPack, n.writer, n.round, n.random, uint64(pack))
}

func (p *Repository) newPacker(buffers *Buffers, limit int, names packPrefix) *Packer {
	buffers.pack, buffers.frame = buffers.pack[:0], buffers.frame[:0]
	return &Packer{repository: p, buffers: buffers, limit: limit, names: names, name: names.name(0)}
}

// WitnessOf identifies a message.
func WitnessOf(m *store.Message) Witness {
	var d xxhash.Digest
	d.Reset()
	d.Write(m.Subject)
	d.Write(m.Header)
	d.Write(m.Payload)
	return Witness{Seq: uint64(m.Seq), Time: m.Time, Sum: d.Sum64()}
}

// Add adds the next message of a stream, whose extents are in list. End must follow the last one. m is borrowed.
func (k *Packer) Add(ctx context.Context, list *[]Extent, m *store.Message) error {
	if k.open.Count == 0 {
		k.open = Extent{First: uint64(m.Seq)}
		k.lastTime = 0
	}
	b := binary.AppendVarint(binary.AppendUvarint(k.buffers.frame, uint64(m.Seq)-k.open.Last), m.Time-k.lastTime)
	for _, n := range [...]int{len(m.Subject), len(m.Header), len(m.Payload)} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	k.buffers.frame = append(append(append(b, m.Subject...), m.Header...), m.Payload...)
	k.open.Last = uint64(m.Seq)
	k.lastTime = m.Time
	k.open.Count++
	if len(k.buffers.frame) < min(frameBytes, k.limit) {
		return nil
	}
	return k.End(ctx, list)
}

// End ends the open frame of messages.
func (k *Packer) End(ctx context.Context, list *[]Extent) error {
	if k.open.Count == 0 {
		return nil
	}
	e, err := k.frame(k.buffers.frame)
	e.First = k.open.First
	e.Last = k.open.Last
	e.Count = k.open.Count
	k.open = Extent{}
	k.buffers.frame = k.buffers.frame[:0]
	if err != nil {
		return err
	}
	if n := len(*list) - 1; n >= 0 && (*list)[n].Pack == e.Pack && (*list)[n].Offset+(*list)[n].Size == e.Offset {
		before := &(*list)[n]
		before.Size += e.Size
		before.Last = e.Last
		before.Count += e.Count
	} else {
		*list = append(*list, e)
	}
	return k.flushFull(ctx)
}

// Discard drops the open frame, because the messages of its stream cannot be read.
func (k *Packer) Discard() {
	k.open = Extent{}
	k.buffers.frame = k.buffers.frame[:0]
}

// Part adds a part of a point.
func (k *Packer) Part(ctx context.Context, content []byte) (Extent, error) {
	e, err := k.frame(content)
	if err != nil {
		return e, err
	}
	return e, k.flushFull(ctx)
}

func (k *Packer) frame(content []byte) (e Extent, err error) {
	b := k.buffers
	at := len(b.pack)
	if most := k.limit + 2*frameBytes; at > k.limit/64 && cap(b.pack) < most { // growth in steps would leave much garbage
		b.pack = append(vfs.DirtyBuffer(most)[:0], b.pack...)
	}
	b.pack, err = k.repository.appendFrame(b.pack, k.name, content)
	return Extent{Pack: k.name, Offset: uint64(at), Size: uint64(len(b.pack) - at)}, err
}

func (k *Packer) flushFull(ctx context.Context) error {
	if len(k.buffers.pack) < k.limit {
		return nil
	}
	if err := k.flush(ctx); err != nil || k.Flushed == nil {
		return err
	}
	err := k.Flushed()
	k.buffers.pack, k.buffers.frame = k.buffers.pack[:0], k.buffers.frame[:0] // a round in between may have failed
	return err
}

func (k *Packer) flush(ctx context.Context) error {
	data := k.buffers.pack
	if len(data) == 0 {
		return nil
	}
	if err := k.repository.put(ctx, k.name, data); err != nil {
		return err
	}
	k.stored = append(k.stored, packInfo{name: k.name, size: uint64(len(data))})
	k.buffers.pack = data[:0]
	k.name = k.names.name(len(k.stored))
	return nil
}

// written returns the packs so far and their size, also that of a pack that the repository has refused.
func (k *Packer) written() (names []string, bytes uint64) {
	for _, p := range k.stored {
		names = append(names, p.name)
		bytes += p.size
	}
	return names, bytes + uint64(len(k.buffers.pack))
}

// eachMessage calls visit for the messages in data, which has the bytes of an extent and may be changed.
func (p *Repository) eachMessage(e *Extent, data []byte, visit func(*store.Message) error) error {
	count, err := p.decodeMessages(e, data, visit)
	if err == nil && count != e.Count {
		return damaged(e.Pack, "it has %d messages at %d instead of %d", count, e.Offset, e.Count)
	}
	return err
}

func (p *Repository) decodeMessages(e *Extent, data []byte, visit func(*store.Message) error) (count uint64, err error) {
	var m store.Message
	var last uint64
	var memory []byte
	for at := 0; at < len(data); {
		content, size, err := p.openFrameIn(&memory, e.Pack, e.Offset+uint64(at), data[at:])
		if err != nil {
			return count, err
		}
		m.Seq = 0
		m.Time = 0
		at += size
		for c := (coder{reads: true, b: content}); len(c.b) > 0; count++ {
			var seq, subject, header, payload uint64
			var elapsed int64
			c.uint(&seq)
			c.int(&elapsed)
			c.uint(&subject, &header, &payload)
			seq += uint64(m.Seq)
			if c.bad || seq <= last || seq < e.First || seq > e.Last || max(subject, header, payload) > contentMax ||
				subject+header+payload > uint64(len(c.b)) {
				return count, damaged(e.Pack, "the message after %d is invalid", last)
			}
			body := subject + header
			m = store.Message{Seq: store.Seq(seq), Time: m.Time + elapsed, Subject: c.b[:subject:subject], Header: c.b[subject:body:body],
				Payload: c.b[body : body+payload : body+payload]}
			c.b = c.b[body+payload:]
			last = seq
			if err := visit(&m); err != nil {
				return count, err
			}
		}
	}
	return count, nil
}

func (p *Repository) readMessages(ctx context.Context, e *Extent, visit func(*store.Message) error) error {
	data, err := p.get(ctx, e.Pack, e.Offset, e.Size)
	if err != nil {
		return err
	}
	return p.eachMessage(e, data, visit)
}

func (p *Repository) readPart(ctx context.Context, e *Extent) ([]byte, error) {
	data, err := p.get(ctx, e.Pack, e.Offset, e.Size)
	if err == nil {
		data, _, err = p.openFrame(e.Pack, e.Offset, data)
	}
	return data, err
}
