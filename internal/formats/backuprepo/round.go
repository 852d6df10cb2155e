package backuprepo

import (
	"context"
	"slices"
)

// A Writer writes rounds, one at a time. No other running process may have its id, which must not be 0.
type Writer struct {
	ID, Owner uint64

	round  uint64
	stored [2]string // the names of the writer's newest index and of the one before it
	// unsure is a round whose index may or may not be stored. It is written again before the next round begins, so the points
	// of a writer never fork.
	unsure *Round
}

// A Round collects the points of one index.
type Round struct {
	*Packer
	writer   *Writer
	previous string // the name of the index before this one
	points   coder  // the encoded points, which take less memory than their values
	heads    []*Head
	resumes  bool

	name string
	data []byte
}

// Begin starts a round. The table is current, and the writer has no unsure round.
func (w *Writer) Begin(p *Repository, t *Table, buffers *Buffers, packBytes int, now int64, random uint64) *Round {
	// An earlier process may have one round on its way that no listing has shown.
	w.round = max(w.round+1, t.seen[w.ID]+2, uint64(max(now, 0)/1000))
	names := packPrefix{writer: w.ID, round: w.round, random: random}
	return &Round{Packer: p.newPacker(buffers, packBytes, names), writer: w, previous: t.newest[w.ID].name}
}

// Include adds a point whose extents are from this round. present has all messages of the stream. resumes
// says that the parent is from the table, so that another server may have continued it too.
func (r *Round) Include(p *Point, present Seqs, resumes bool) {
	p.Owner = r.writer.Owner
	p.Writer = r.names.writer
	p.Round = r.names.round
	p.KeyID = r.repository.KeyID()
	if b := r.points.b; cap(b)-len(b) < 1<<10 {
		r.points.b = slices.Grow(b, len(b)+1<<10)
	}
	p.code(&r.points)
	r.heads = append(r.heads, headOf(p, present))
	r.resumes = r.resumes || resumes
}

// Large reports whether the round has stored a pack already, and so may have taken long.
func (r *Round) Large() bool { return len(r.stored) > 0 }

// Seal stores the last pack. From then on the points count as written: Writer.Finish stores them sooner or later.
func (r *Round) Seal(ctx context.Context) (err error) {
	if len(r.heads) == 0 {
		return nil
	}
	if err = r.flush(ctx); err != nil {
		return err
	}
	var flag uint64
	if r.resumes {
		flag = 1
	}
	r.name = nameOf(kindIndex, r.names.writer, r.names.round, r.names.random, flag)
	if r.data, err = r.repository.encode(r.name, r.codeIndex); err == nil {
		r.writer.unsure = r
		r.points = coder{}
	}
	return err
}

// codeIndex writes what index.code reads.
func (r *Round) codeIndex(c *coder) {
	c.text(&r.previous)
	c.length(len(r.heads))
	c.b = append(c.b, r.points.b...)
}

// Unsure reports whether Finish has work.
func (w *Writer) Unsure() bool { return w.unsure != nil }

// Finish stores the index of the sealed round, if there is one, and enters its points in the table.
func (w *Writer) Finish(ctx context.Context, p *Repository, t *Table, now int64) error {
	r := w.unsure
	if r == nil {
		return nil
	}
	if err := p.put(ctx, r.name, r.data); err != nil {
		return err
	}
	p.putCopy(ctx, r.name, r.data)
	w.unsure = nil
	w.stored = [2]string{r.name, w.stored[0]}
	t.applied = append(t.applied, r.name)
	for _, h := range r.heads {
		t.enter(h)
	}
	t.seen[w.ID] = max(t.seen[w.ID], r.names.round)
	t.loaded = t.loaded && !t.behind // it may lack an earlier index of this writer, which seen now covers
	t.note(object{name: r.name, numbers: [4]uint64{r.names.writer, r.names.round}, modified: now})
	return nil
}

// Stored returns the names of the writer's newest index and of the one before it. They may be empty.
func (w *Writer) Stored() [2]string { return w.stored }

// Forget drops the stored indexes and an unsure round, because the repository has lost its content or has had another owner.
func (w *Writer) Forget() {
	w.unsure = nil
	w.stored = [2]string{}
}
