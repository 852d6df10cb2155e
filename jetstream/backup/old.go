package backup

import (
	"archive/tar"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"peregrine/internal/formats/natsstore"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// Version 1 of the format, which servers up to 2.14 write, is a tar archive of such a
// server's files:
//
//	meta.inf meta.sum                 the stream's configuration
//	msgs/<n>.blk                      records, oldest first
//	msgs/index.db                     what of them is left
//	obs/<consumer>/meta.inf meta.sum o.dat
//
// Package natsstore has their formats. Blocks also contain removed messages: erased records,
// and records with the sequence of a removed message. So Gone is complete only after the last
// message.

// old is the state of reading an archive of version 1.
type old struct {
	tar   *tar.Reader
	files int
	block int64  // unread bytes of the current block
	first uint64 // sequence of the first message
}

// nextOld reads up to the next message.
func (r *Reader) nextOld(m *store.Message) error {
	o := r.old
	for {
		if o.block > 0 {
			if found, err := r.record(m); found || err != nil {
				return err
			}
			continue
		}
		h, err := o.tar.Next()
		if errors.Is(err, io.EOF) && o.files > 0 {
			return r.endOld()
		}
		if err != nil {
			return broken("it ends early", err)
		}
		if h.Typeflag != tar.TypeReg || h.Size < 0 || leavesFolder(h.Name) {
			return broken(fmt.Sprintf("unexpected content %.200q", h.Name), nil)
		}
		o.files++
		r.in.Reset(o.tar)
		if strings.HasPrefix(h.Name, "msgs/") && strings.HasSuffix(h.Name, ".blk") {
			o.block = h.Size
			continue
		}
		if err := r.oldFile(h); err != nil {
			return err
		}
	}
}

// leavesFolder reports whether the name of a file is absolute or has the element "..", with the separators of any system.
// No name becomes a path here, but no server writes such an archive.
func leavesFolder(name string) bool {
	elements := strings.Split(strings.ReplaceAll(name, `\`, "/"), "/")
	return elements[0] == "" || slices.Contains(elements, "..")
}

// oldFile reads a file that is not a block.
func (r *Reader) oldFile(h *tar.Header) error {
	if h.Size > textMost {
		return broken(fmt.Sprintf("file %q is too large", h.Name), nil)
	}
	if err := r.fill(int(h.Size)); err != nil {
		return broken("it ends early", err)
	}
	parts := strings.Split(h.Name, "/")
	ok := true
	switch {
	case h.Name == "msgs/index.db":
		ok = r.index(r.buf)
	case h.Name == "errors.txt":
		return broken("its server failed: "+string(r.buf[:min(len(r.buf), 200)]), nil)
	case len(parts) == 3 && parts[0] == "obs" && parts[2] == "meta.inf":
		c := &api.ConsumerConfig{}
		ok = json.Unmarshal(r.buf, c) == nil
		c.Name = parts[1]
		r.Consumers = append(r.Consumers, &Consumer{Config: c, State: &ConsumerState{}})
	case len(parts) == 3 && parts[0] == "obs" && parts[2] == "o.dat":
		n := len(r.Consumers)
		ok = n > 0 && r.Consumers[n-1].Config.Name == parts[1] && r.Consumers[n-1].State.decode(r.buf)
	}
	if !ok {
		return broken(fmt.Sprintf("file %q", h.Name), nil)
	}
	return nil
}

// record reads one record of a block. found is false if it is not a message.
func (r *Reader) record(m *store.Message) (found bool, err error) {
	var head [natsstore.HeadBytes]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return false, broken("a block ends early", err)
	}
	h, ok := natsstore.ParseHead(head[:])
	if !ok || int64(h.Size) > r.old.block || h.Size > textMost {
		return false, broken("a record contradicts itself", nil)
	}
	r.old.block -= int64(h.Size)
	if err := r.fill(h.Size - len(head)); err != nil {
		return false, broken("a block ends early", err)
	}
	if h.Tombstone && h.Seq > 0 {
		r.Gone.Add(h.Seq, h.Seq)
	}
	if h.Tombstone || h.Erased || h.Seq <= r.last {
		return false, nil
	}
	r.last = h.Seq
	r.old.first = cmp.Or(r.old.first, h.Seq)
	if !h.Message(r.buf, m) {
		return false, broken("a record contradicts itself", nil)
	}
	return true, nil
}

// endOld changes the state to the state after the removal of Gone.
func (r *Reader) endOld() error {
	r.done = true
	r.State.LastSeq = max(r.State.LastSeq, r.last)
	if first := r.State.FirstSeq; r.old.first > 0 && r.old.first < first {
		r.Gone.Add(r.old.first, first-1)
	}
	r.State.Consumers = len(r.Consumers)
	return io.EOF
}

// index reads the range of the remaining messages, and the sequences that are missing in
// it.
func (r *Reader) index(b []byte) bool {
	x, ok := natsstore.ParseIndex(b)
	if !ok {
		return false
	}
	r.State.Msgs = x.Msgs
	r.State.Bytes = x.Bytes
	r.State.FirstSeq = x.First
	r.State.LastSeq = x.Last
	x.Deleted.Each(1, math.MaxInt64, func(gone seqset.Range) bool {
		r.Gone.Add(gone.First, gone.Last)
		return true
	})
	return true
}

// decode parses the state of a consumer.
func (s *ConsumerState) decode(b []byte) bool {
	from, ok := natsstore.ParseConsumerState(b)
	if !ok {
		return len(b) == 0 // a consumer without any delivery
	}
	position := func(p store.Position) Position { return Position{uint64(p.Delivery), uint64(p.Stream)} }
	s.Delivered = position(from.Delivered)
	s.AckFloor = position(from.AckFloor)
	s.Redelivered = from.Redelivered
	if len(from.Pending) > 0 {
		s.Pending = make(map[uint64]Pending)
	}
	for _, p := range from.Pending {
		s.Pending[uint64(p.Stream)] = Pending{uint64(p.Delivery), p.Time}
	}
	return true
}
