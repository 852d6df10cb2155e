package backuprepo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// retry calls read until it succeeds. If pruning has moved the data meanwhile, read gets the new layout.
func (s *State) retry(ctx context.Context, read func(*layout) error) error {
	var l *layout
	for cause := error(nil); ; {
		var err error
		if l, err = s.layout(ctx, l, cause); err != nil {
			return err
		}
		if cause = read(l); !errors.Is(cause, ErrDamaged) {
			return cause
		}
	}
}

// tolerates reports whether a salvage may skip the cause of an error. It may not if pruning has only moved the data.
func (s *State) tolerates(ctx context.Context, l *layout, cause error) (bool, error) {
	if !s.group.options.Salvage || !errors.Is(cause, ErrDamaged) {
		return false, cause
	}
	m, err := s.group.repository.list(ctx, "meta")
	switch {
	case err != nil:
		return false, err
	case meta(m).base() != l.base:
		return false, cause
	}
	return true, nil
}

// Consumers reads the entries of the stream and its consumers, and the states of the consumers. A salvage returns empty ones for
// those that are lost.
func (s *State) Consumers(ctx context.Context) (d Definitions, p Positions, err error) {
	err = s.retry(ctx, func(l *layout) error {
		current, err := s.decodePart(ctx, l, PartDefinitions, &d)
		s.Loss.Definitions, err = s.tolerates(ctx, l, err)
		if err != nil || s.Loss.Definitions {
			d = Definitions{}
			p = nil
			return err
		}
		_, err = s.decodePart(ctx, l, PartPositions, &p)
		if err == nil && s.Loss.History && len(p) > 0 && !current {
			err = damaged(l.parts[PartPositions].Pack, "its states may belong to other consumers")
		}
		if err == nil && len(p) != len(d.Consumers) {
			err = damaged(l.parts[PartPositions].Pack, "it has %d states for %d consumers", len(p), len(d.Consumers))
		}
		s.Loss.Positions, err = s.tolerates(ctx, l, err)
		if s.Loss.Positions {
			p = make(Positions, len(d.Consumers))
		}
		return err
	})
	return d, p, err
}

// decodePart reads the definitions or the positions. current is false if a lost index had a newer version.
func (s *State) decodePart(ctx context.Context, l *layout, part int, into any) (current bool, err error) {
	e := &l.parts[part]
	if e.Pack == "" {
		return false, fmt.Errorf("the consumers of stream '%s' are %w: their index is lost", s.Key, ErrDamaged)
	}
	content, err := s.group.repository.readPart(ctx, e)
	if err != nil {
		return false, err
	}
	if err := json.Unmarshal(content, into); err != nil {
		return false, damaged(e.Pack, "%v", err)
	}
	return xxhash.Sum64(content) == s.Sums[part], nil
}

// Objects and extents are read ahead in groups, so that many small ones do not cost a round trip each.
const (
	aheadMax      = 64
	aheadBytesMax = 8 << 20
)

// fetched is an extent with the result of its request.
type fetched struct {
	Extent
	data []byte
	err  error
}

// share gives each extent of a group its part of memory. It returns memory, or more if that is too small.
func share(memory []byte, list []fetched) []byte {
	var size uint64
	for i := range list {
		size += list[i].Size
	}
	if uint64(len(memory)) < size {
		memory = vfs.DirtyBuffer(int(min(size+size/8, math.MaxInt)))
	}
	for i, rest := 0, memory; i < len(list); i++ {
		n := list[i].Size
		list[i].data, rest = rest[:n:n], rest[n:]
	}
	return memory
}

// Messages calls visit for the messages, in order, and possibly on different goroutines. Each message is borrowed.
func (s *State) Messages(ctx context.Context, visit func(*store.Message) error) error {
	return s.MessagesAfter(ctx, 0, nil, visit)
}

// MessagesAfter is Messages for those after a sequence. held has the earlier ones that the caller has got; the others count as lost.
func (s *State) MessagesAfter(ctx context.Context, done uint64, held Seqs, visit func(*store.Message) error) error {
	var present seqset.Set
	s.Added.addTo(&present)
	held.removeFrom(&present)
	var read SeqsBuilder
	each := func(m *store.Message) error {
		if seq := uint64(m.Seq); seq > done && present.Contains(seq) {
			done = seq
			read.Add(seq, seq)
			return visit(m)
		}
		return nil
	}
	if err := s.retry(ctx, func(l *layout) error { return s.readExtents(ctx, l, done, each) }); err != nil {
		return err
	}
	s.Loss.Messages = seqsOf(&present).Minus(read.Seqs())
	if n := s.Loss.Messages.Count(); n > 0 && !s.group.options.Salvage {
		return fmt.Errorf("point %d of stream '%s' is %w: its packs lack %d messages", s.Number, s.Key, ErrDamaged, n)
	}
	return nil
}

func (s *State) visitExtent(ctx context.Context, l *layout, f *fetched, visit func(*store.Message) error) error {
	repository := s.group.repository
	err := f.err
	if err == nil && s.group.options.Salvage && !Intact(f.Pack, f.Offset, f.data) {
		err = damaged(f.Pack, "a frame has a wrong checksum")
	}
	if err == nil {
		return repository.eachMessage(&f.Extent, f.data, visit)
	}
	if tolerated, err := s.tolerates(ctx, l, err); !tolerated {
		return err
	}
	return repository.salvageMessages(&f.Extent, f.data, visit)
}

// readExtents visits the extents that end after a sequence. It fetches the next group while it decodes one.
func (s *State) readExtents(ctx context.Context, l *layout, after uint64, visit func(*store.Message) error) (err error) {
	g := s.group
	var ready []fetched
	var memory, spare []byte // of ready, and of the group before it
	for c := l.extents.cursor(); err == nil; {
		var next []fetched
		for size := uint64(0); len(next) < aheadMax && size < aheadBytesMax && c.next(); {
			if c.Last > after {
				next = append(next, fetched{Extent: c.Extent})
				size += c.Size
			}
		}
		if len(ready)+len(next) == 0 {
			break
		}
		memory, spare = share(spare, next), memory
		g.options.each(1+len(next), func(i int) {
			if i > 0 {
				f := &next[i-1]
				f.data, f.err = g.repository.getInto(ctx, f.Pack, f.Offset, f.data)
				return
			}
			for i := 0; i < len(ready) && err == nil; i++ {
				err = s.visitExtent(ctx, l, &ready[i], visit)
			}
		})
		ready = next
	}
	return err
}
