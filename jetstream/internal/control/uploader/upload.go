package uploader

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/seams/objects"
	"peregrine/jetstream/store"
)

var little = binary.LittleEndian

// streamError is the failure of one stream. The round goes on without that stream.
type streamError struct{ error }

func (e streamError) Unwrap() error { return e.error }

// upload writes one round. failed is the error of the first stream that is left out.
func (s *session) upload(w *backuprepo.Writer, list []*capture, gone []*backuprepo.Head, between func() error) (failed, err error) {
	claim := s.access.Claim
	r := w.Begin(s.repository, &s.table, &s.buffers, s.packBytes(), s.wall(), s.Env.Random())
	r.Flushed = between
	defer func() {
		if errors.Is(err, objects.ErrFull) { // pruning needs the room
			err = errors.Join(err, r.Abandon(s.ctx))
		}
	}()
	for _, h := range gone {
		r.Include(s.deletionOf(h), nil, false)
	}
	var done []*capture
	var memory readMemory
	for _, c := range list {
		err := s.add(r, w, c, &memory)
		c.release()
		_, c.failed = errors.AsType[streamError](err)
		if err == nil {
			done = append(done, c)
			continue
		}
		if !c.failed {
			return failed, err
		}
		r.Discard()
		if failed == nil && c.host.Leads() { // a deletion or an election is no failure
			failed = fmt.Errorf("stream '%s': %w", c.key, err)
		}
	}
	if r.Large() {
		if err := s.checkAccess(false); err != nil {
			return failed, err
		}
	}
	if s.access.Claim != claim {
		return failed, errRepositoryChanged
	}
	if err := r.Seal(s.ctx); err != nil {
		return failed, err
	}
	if w.Unsure() {
		s.unsaved.rounds++
	}
	for _, c := range done {
		c.own = c.included || (c.own && c.point.ID == c.head)
		c.head = c.point.ID
		c.stored = c.print
		c.diverged = false
		c.erased = c.taken.Erased
		if slices.ContainsFunc(c.targets, isUnanswered) {
			c.stored++ // the next round asks again
		}
	}
	if err := w.Finish(s.ctx, s.repository, &s.table, s.wall()); err != nil {
		return failed, err
	}
	for _, c := range done {
		c.covered = max(c.covered, c.begun)
		if c.included {
			s.age.inheritedUntil = 0
		}
	}
	return failed, nil
}

// readMemory is reused for all pins of a round.
type readMemory struct {
	msgs        []store.Message
	buf         []byte
	definitions bytes.Buffer
}

var errDiverged = errors.New("it has messages that its last point has removed, so the next point will be complete")

// add puts a capture into a round. If the parent has the same state, the capture gets the parent's id instead.
func (s *session) add(r *backuprepo.Round, w *backuprepo.Writer, c *capture, memory *readMemory) error {
	if c.err != nil {
		return streamError{c.err}
	}
	var b backuprepo.SeqsBuilder
	err := c.withPin(func(pin *store.Pin) error {
		pin.Present(func(first, last store.Seq) { b.Add(uint64(first), uint64(last)) })
		return nil
	})
	parts, partsErr := c.parts(memory)
	if err = errors.Join(err, partsErr); err != nil {
		return streamError{err}
	}
	present := b.Seqs()
	p := &c.point
	resumes := c.continues && !(c.own && c.head == c.parent.ID)
	s.describe(c, present, parts)
	wanted := p.Added.Count()
	parent := c.parent
	if c.continues {
		if bytes.Equal(present, parent.Present()) && p.Last == parent.Last && p.Sums == parent.Sums && !c.retargeted {
			p.ID = parent.ID
			return nil
		}
		added := present.Minus(parent.Present())
		for first := range added.Runs() {
			if c.diverged = first <= parent.Last; c.diverged {
				return streamError{errDiverged}
			}
			break
		}
		p.Parent = parent.ID
		p.Root = parent.Root
		p.Witness = parent.Witness
		wanted = added.Count()
		p.Erased = c.taken.Erased != c.erased || (!c.compared && c.removesMore()) // a former leader may have erased them
		if !resumes && parent.Writer == w.ID {                                    // a table reads the rounds of different writers in any order
			p.Whole = false
			p.Added = added
			p.Removed = parent.Present().Minus(present)
		}
	}
	if err := s.addMessages(r, c, memory, wanted); err != nil {
		return err
	}
	for i, content := range parts {
		if c.continues && p.Sums[i] == c.parent.Sums[i] {
			continue
		}
		if p.Parts[i], err = r.Part(s.ctx, content); err != nil {
			return err
		}
	}
	r.Include(p, present, resumes)
	c.included = true
	return nil
}

// describe fills in the point as a complete one.
func (s *session) describe(c *capture, present backuprepo.Seqs, parts [2][]byte) {
	p := &c.point
	p.Key = c.key
	p.ID = s.Env.Random() | 1
	p.Number = 1
	p.Whole = true
	p.Added = present
	p.Msgs = present.Count()
	p.Targets = c.targets
	p.Sums = [2]uint64{xxhash.Sum64(parts[0]), xxhash.Sum64(parts[1])}
	if c.parent != nil {
		p.Number = c.parent.Number + 1
	}
	p.Root = p.Number
	if s.View == nil {
		p.Leadership = [3]uint64{}
	} else {
		p.Leadership[1] = uint64(s.View.Generation(p.Leadership[0]))
	}
}

// parts returns the definitions, which are borrowed until the next call, and the positions.
func (c *capture) parts(memory *readMemory) (parts [2][]byte, err error) {
	later := func(entry []byte) bool { return len(entry) == 0 || entry[0] != catalog.Version }
	if later(c.entry) || slices.ContainsFunc(c.consumers, later) {
		return parts, errors.New("a later version of Peregrine has written a configuration")
	}
	d := backuprepo.Definitions{Stream: c.entry[1:]}
	for _, entry := range c.consumers {
		d.Consumers = append(d.Consumers, entry[1:])
	}
	memory.definitions.Reset()
	if err = json.NewEncoder(&memory.definitions).Encode(d); err == nil {
		parts[backuprepo.PartDefinitions] = bytes.TrimSpace(memory.definitions.Bytes())
		parts[backuprepo.PartPositions], err = json.Marshal(c.positions)
	}
	c.consumers = nil
	c.positions = nil
	return parts, err
}

// addMessages copies the messages of the pin, of which there must be so many.
func (s *session) addMessages(r *backuprepo.Round, c *capture, memory *readMemory, wanted uint64) error {
	var count uint64
	for {
		err := c.withPin(func(pin *store.Pin) (err error) {
			memory.msgs, memory.buf, err = pin.NextMessages(memory.msgs[:0], memory.buf)
			return err
		})
		switch {
		case err == io.EOF && count == wanted:
			return r.End(s.ctx, &c.point.Extents)
		case err == io.EOF:
			return streamError{fmt.Errorf("%d of its %d new messages cannot be read", wanted-count, wanted)}
		case err != nil:
			return streamError{err}
		}
		for i := range memory.msgs {
			if err := r.Add(s.ctx, &c.point.Extents, &memory.msgs[i]); err != nil {
				return err
			}
		}
		if n := len(memory.msgs); n > 0 {
			if count += uint64(n); count == wanted {
				c.point.Witness = backuprepo.WitnessOf(&memory.msgs[n-1])
			}
		}
	}
}
