package store

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store/seqset"
)

// Losses have one encoding for checkpoints, log records, pins and backups: a list of elements, each with a kind and two sequences.
//
//	lostRange, lostUnnamed   kind | first | last
//	lostNamed                kind | sequence | sequence | length of the subject | subject | time | deadline
//
// The numbers are uvarints, signed ones zigzag.
const (
	lostRange = iota
	lostUnnamed
	lostNamed
)

// lossListBytes is the size at which a list of losses is full.
const lossListBytes = 32 << 10

// lossElement is an element of a list. Only lostNamed has a subject, a time and a deadline.
type lossElement struct {
	kind    uint64
	first   Seq
	subject string
	loss    // seq is the last sequence
}

func (e *lossElement) append(dst []byte) []byte {
	for _, n := range [...]uint64{e.kind, uint64(e.first), uint64(e.seq)} {
		dst = binary.AppendUvarint(dst, n)
	}
	if e.kind != lostNamed {
		return dst
	}
	dst = append(binary.AppendUvarint(dst, uint64(len(e.subject))), e.subject...)
	return binary.AppendVarint(binary.AppendVarint(dst, e.time), e.deadline)
}

// decodeLosses decodes a list whose sequences are at most last. Errors: ErrCorrupt.
func decodeLosses(list []byte, last Seq) (elements []lossElement, err error) {
	for r := (&fields.Reader{Rest: list}); len(r.Rest) > 0; {
		e := lossElement{kind: r.UpTo(lostNamed)}
		e.first = Seq(r.UpTo(uint64(last)))
		e.seq = Seq(r.UpTo(uint64(last)))
		if e.kind == lostNamed {
			e.subject = string(r.Bytes())
			e.time = r.Signed()
			e.deadline = r.Signed()
		}
		if r.Failed() || e.first == 0 || e.first > e.seq {
			return nil, ErrCorrupt
		}
		elements = append(elements, e)
	}
	return elements, nil
}

// lists encodes the losses, and the ranges of own.
func (l *losses) lists(own *seqset.Set) (lists [][]byte) {
	add := func(e lossElement) {
		if len(lists) == 0 || len(lists[len(lists)-1]) >= lossListBytes {
			lists = append(lists, nil)
		}
		lists[len(lists)-1] = e.append(lists[len(lists)-1])
	}
	addRanges := func(kind uint64, set *seqset.Set) {
		set.Each(0, uint64(firstStale), func(r seqset.Range) bool {
			add(lossElement{kind: kind, first: Seq(r.First), loss: loss{seq: Seq(r.Last)}})
			return true
		})
	}
	addRanges(lostRange, own)
	addRanges(lostRange, &l.shared)
	addRanges(lostUnnamed, &l.unnamed)
	for _, subject := range slices.Sorted(maps.Keys(l.named)) {
		add(lossElement{kind: lostNamed, first: l.named[subject].seq, subject: subject, loss: l.named[subject]})
	}
	return lists
}

// storedLosses returns the lists for a checkpoint or another replica.
func (s *blockStore) storedLosses() [][]byte {
	if s.disk == nil {
		return nil
	}
	return s.losses.lists(&seqset.Set{})
}

// applyLosses adds the losses of a list. Errors: ErrCorrupt.
func (s *blockStore) applyLosses(list []byte) error {
	elements, err := decodeLosses(list, s.last)
	if s.disk == nil || s.losses.ignored {
		return err
	}
	l := &s.losses
	for _, e := range elements {
		first, last := uint64(e.first), uint64(e.seq)
		if l.replica || s.lost.CountIn(first, last) <= last-first { // a replica does not keep the set lost
			l.shared.Add(first, last)
		}
		switch e.kind {
		case lostUnnamed:
			l.unnamed.Add(first, last)
		case lostNamed:
			l.add(e.subject, e.loss)
		}
	}
	return err
}

// Losses returns lists that describe the lost messages, for AddLosses of a copy of the stream.
func (s *Queries) Losses() [][]byte {
	if s.disk == nil || s.losses.ignored {
		return nil
	}
	return s.losses.lists(&s.lost)
}

// ShareLosses prepares a stream that gains replicas, so that their gets report all messages that it has lost.
func (s *Writer) ShareLosses() {
	if s.disk == nil || s.losses.ignored {
		return
	}
	s.lost.Each(0, uint64(firstStale), func(r seqset.Range) bool {
		s.losses.shared.Add(r.First, r.Last)
		return true
	})
}

// LossOf returns the list for AddLosses after the removal of an unreadable message. It is nil unless the message is the newest of
// its subject.
func (s *Writer) LossOf(seq Seq) []byte {
	b, slot, err := s.locate(seq)
	if err != nil || s.subjects.FindString(b.nameOf(slot)).last != seq {
		return nil
	}
	e := lossElement{kind: lostNamed, first: seq, subject: strings.Clone(b.nameOf(slot)), loss: s.expiry.lossOf(b, seq)}
	return e.append(nil)
}

// AddLosses adds and logs the losses of a list, which is borrowed. A release before 0.5 cannot read a stream that has losses.
// Errors: ErrCorrupt, ErrStopped.
func (s *Writer) AddLosses(list []byte) error {
	if s.stopped != nil || len(list) == 0 || s.disk == nil || s.losses.ignored {
		return s.stopped
	}
	if err := s.applyLosses(list); err != nil {
		return err
	}
	if s.options.Log != nil {
		s.options.Log.Append(logLosses, list, nil)
	}
	return nil
}

// RenameLosses returns a list with other subjects. An invalid list gives an empty one.
func RenameLosses(list []byte, rename func(subject string) string) (renamed []byte) {
	elements, _ := decodeLosses(list, firstStale-1)
	for _, e := range elements {
		e.subject = rename(e.subject)
		renamed = e.append(renamed)
	}
	return renamed
}

// magicLosses separates the blocks of a state from its losses.
const magicLosses = 0x534c4750 // "PGLS"

// lossSection returns the part of a state that has the losses, or nil. Shape: magic u32 | length uvarint | list.
// A state that replaces the file of version 0.4 has the section even if it is empty, so that a crash cannot revive the file.
func (cp *Checkpointer) lossSection() []byte {
	list := slices.Concat(cp.stream.storedLosses()...)
	if len(list) == 0 && !cp.stream.losses.filed {
		return nil
	}
	return append(binary.AppendUvarint(little.AppendUint32(nil, magicLosses), uint64(len(list))), list...)
}

// takeLosses reads the result of lossSection, if the state has one.
func (cp *Checkpointer) takeLosses(r *fields.Reader) {
	if cp.hadLosses = len(r.Rest) > 4 && little.Uint32(r.Rest) == magicLosses; cp.hadLosses {
		r.Take(4)
		if list := r.Bytes(); !r.Failed() && cp.stream.applyLosses(list) != nil {
			r.Fail()
		}
	}
}
