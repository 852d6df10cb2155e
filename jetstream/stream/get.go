package stream

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// A get needs only the queries of the store, which cannot change a message. So a replica that does not lead can serve it, too.

// unreadable reports whether an error of the store concerns a message that may exist, or that is lost.
func unreadable(err error) bool { return err != nil && !errors.Is(err, store.ErrNotFound) }

// ReadError returns the answer to STREAM.MSG.GET after a failed read.
func ReadError(err error) *api.Error {
	if lost, ok := errors.AsType[*store.LostError](err); ok {
		return api.ErrStreamGeneral.With(fmt.Sprintf("the message was lost to damage on disk: "+
			"to read its subject again, publish to it, or delete message %d to accept the loss", lost.First))
	}
	return api.ErrStreamGeneral.With(api.MessageUnavailable)
}

// notFound returns the status for a direct get that has found no message.
func notFound(err error) string {
	if unreadable(err) {
		return string(api.AppendStatus(nil, 500, "Message Unreadable"))
	}
	return api.StatusMessageNotFound
}

// Find returns the message for a request to STREAM.MSG.GET.
func Find(messages *store.Queries, r *api.MsgGetRequest) (store.View, *api.Error) {
	if r.Batch > 0 || r.MaxBytes > 0 || conflicting(r) || (r.LastFor == "" && r.NextFor == "" && r.Seq == 0 && r.StartTime == nil) {
		return store.View{}, api.ErrBadRequest.Err()
	}
	v, err := find(messages, r)
	if unreadable(err) {
		return store.View{}, ReadError(err)
	}
	if err != nil {
		return store.View{}, api.ErrNoMessageFound.Err()
	}
	return v, nil
}

// conflicting reports whether a request selects messages in two ways at once.
func conflicting(r *api.MsgGetRequest) bool {
	return (r.Seq > 0 && (r.LastFor != "" || r.StartTime != nil)) ||
		(r.LastFor != "" && (r.StartTime != nil || r.NextFor != ""))
}

// find returns the message that a request selects.
func find(messages *store.Queries, r *api.MsgGetRequest) (store.View, error) {
	if r.LastFor != "" {
		seq, err := lastOf(messages, []byte(r.LastFor))
		if err != nil {
			return store.View{}, err
		}
		return viewOf(messages, seq)
	}
	seq, err := startOf(messages, r)
	if err == nil && r.NextFor != "" {
		seq, err = messages.Next(store.NewFilter(r.NextFor), seq)
	}
	if err != nil {
		return store.View{}, err
	}
	return viewOf(messages, seq)
}

func viewOf(messages *store.Queries, seq store.Seq) (store.View, error) {
	v, err := messages.View(seq)
	return v, messages.OrLost(seq, err)
}

// startOf returns the first sequence of a request.
func startOf(messages *store.Queries, r *api.MsgGetRequest) (store.Seq, error) {
	if r.StartTime != nil {
		return messages.SequenceFromTime(nanos.Of(*r.StartTime))
	}
	return store.Seq(r.Seq), nil
}

// multiMost is the maximum number of subjects in a direct get for last
// messages.
const multiMost = 1024

// A Get is a direct get in progress. Next returns its messages in several pages. The
// messages of a multi get are all selected at the beginning.
//
//	r := Direct(…) ─▶ Next ─▶ … ─▶ Next: done ─▶ for a batch, a last frame: 204 EOB
type Get struct {
	// Batch means that the answer may have several messages. They contain Pending and
	// Before, and a message with the status EOB ends them.
	Batch bool
	// UpTo is for the EOB message of a multi get; 0 for others.
	UpTo store.Seq
	// NoHeader leaves out all headers.
	NoHeader bool
	// Pending and Last are for the EOB message.
	Pending uint64
	Last    store.Seq
	// Unreadable means that a failed read has ended the answer. A status then replaces the EOB message.
	Unreadable bool

	filter  store.Filter
	next    store.Seq
	end     store.Seq // the stream's last sequence when the request began
	left    int       // number of messages that may still be sent
	bytes   int       // bytes that may still be sent; the last message may exceed them
	views   []Found   // messages of a single or multi get
	scratch []store.View
}

// Found is one message of a direct get.
type Found struct {
	View    store.View
	Pending uint64    // number of messages after it
	Before  store.Seq // sequence of the message before it in this answer; 0 for the first
}

// Direct starts a direct get. If the answer is only a status, Direct returns its header
// block instead. maxBytes is the limit for requests without their own.
func Direct(messages *store.Queries, r *api.MsgGetRequest, maxBytes int) (g *Get, status string) {
	multi := len(r.MultiLast) > 0
	switch {
	case r.Seq == 0 && r.LastFor == "" && r.NextFor == "" && r.StartTime == nil && !multi:
		return nil, api.StatusEmptyRequest
	case conflicting(r), r.LastFor != "" && (r.Batch > 0 || multi), r.NextFor != "" && multi, r.UpToSeq > 0 && r.UpToTime != nil:
		return nil, api.StatusBadRequest
	}
	g = &Get{NoHeader: r.NoHeaders, bytes: r.MaxBytes, left: r.Batch}
	if g.bytes == 0 {
		g.bytes = maxBytes
	}
	switch {
	case multi:
		return directMulti(messages, g, r)
	case r.Batch == 0:
		v, err := find(messages, r)
		if err != nil {
			return nil, notFound(err)
		}
		g.views = append(g.views, Found{View: v})
		return g, ""
	}
	return directBatch(messages, g, r)
}

func directBatch(messages *store.Queries, g *Get, r *api.MsgGetRequest) (*Get, string) {
	g.Batch = true
	_, g.end = messages.Bounds()
	var err error
	if g.next, err = startOf(messages, r); err != nil {
		return nil, notFound(err)
	}
	if r.NextFor != "" {
		g.filter = store.NewFilter(r.NextFor)
	}
	if g.Pending, err = messages.NumPending(g.filter, g.next, false); err != nil || (g.Pending == 0 && r.Batch > 0) {
		return nil, notFound(err)
	}
	return g, ""
}

func directMulti(messages *store.Queries, g *Get, r *api.MsgGetRequest) (*Get, string) {
	g.Batch, g.NoHeader = true, false
	first, last := messages.Bounds()
	g.UpTo = store.Seq(r.UpToSeq)
	if r.UpToTime != nil {
		seq, err := messages.SequenceFromTime(nanos.Of(*r.UpToTime))
		if unreadable(err) {
			return nil, notFound(err)
		}
		if err != nil || seq <= first {
			return nil, api.StatusNoResults
		}
		g.UpTo = seq - 1
	}
	if g.UpTo == 0 {
		g.UpTo = last
	}
	subjects := slices.DeleteFunc(slices.Clone(r.MultiLast), func(subject string) bool { return subject == "" }) // a filter takes "" for ">"
	if len(subjects) == 0 {
		return nil, api.StatusNoResults
	}
	filter := store.NewFilter(subjects...)
	seqs, err := messages.MultiLast(filter, g.UpTo, multiMost, nil)
	lost := store.Seq(0)
	if err == nil {
		seqs, lost, err = messages.DropOutdated(seqs, filter, g.UpTo)
	}
	switch {
	case errors.Is(err, store.ErrTooMany):
		return nil, api.StatusTooManyResults
	case err != nil:
		return nil, string(api.AppendStatus(nil, 500, err.Error()))
	case lost != 0, len(seqs) > 0 && messages.CheckCurrent(seqs[0], g.UpTo) != nil:
		return nil, notFound(store.ErrCorrupt)
	case len(seqs) == 0:
		return nil, api.StatusNoResults
	}
	from, _ := slices.BinarySearch(seqs, store.Seq(r.Seq))
	g.Pending = uint64(len(seqs) - from)
	before := store.Seq(0)
	for _, seq := range seqs[from:] {
		v, err := messages.View(seq)
		if err != nil {
			return nil, notFound(err)
		}
		g.Pending--
		g.views = append(g.views, Found{v, g.Pending, before})
		before = seq
		g.spend(&v)
		if g.done() {
			break
		}
	}
	g.Last = before
	return g, ""
}

// spend counts a sent message.
func (g *Get) spend(v *store.View) {
	g.bytes -= v.Size()
	g.left--
}

// done reports whether the answer is complete: the number of messages or bytes is
// reached.
func (g *Get) done() bool { return g.bytes <= 0 || g.left == 0 }

// Next appends the next messages of a direct get to out, up to its capacity. more
// means that there may be further ones.
func (g *Get) Next(messages *store.Queries, out []Found) (_ []Found, more bool) {
	if len(g.views) > 0 || !g.Batch || g.UpTo > 0 {
		n := min(cap(out)-len(out), len(g.views))
		out = append(out, g.views[:n]...)
		g.views = g.views[n:]
		return out, len(g.views) > 0
	}
	for len(out) < cap(out) && g.left > 0 && g.bytes > 0 {
		want := min(cap(out)-len(out), g.left)
		g.scratch = slices.Grow(g.scratch[:0], want)[:0:want]
		views, next, err := messages.Views(g.filter, g.next, g.scratch)
		if lost, ok := errors.AsType[*store.LostError](err); ok {
			g.next = lost.Last + 1
			continue
		}
		g.next = next
		if err != nil || len(views) == 0 {
			g.left = 0
			g.Unreadable = unreadable(err)
			break
		}
		for i := range views {
			g.Pending -= min(g.Pending, 1)
			out = append(out, Found{views[i], g.Pending, g.Last})
			g.Last = views[i].Seq()
			g.spend(&views[i])
			if g.done() {
				g.next = g.Last + 1
				break
			}
		}
	}
	if g.left > 0 && g.bytes > 0 {
		return out, true
	}
	if _, last := messages.Bounds(); last > g.end {
		if pending, err := messages.NumPending(g.filter, g.next, false); err == nil {
			g.Pending = pending
		}
	}
	return out, false
}

// lastOf returns the newest message on a subject or pattern, or 0 if there is
// none. The message may be lost.
func lastOf(messages *store.Queries, subject []byte) (store.Seq, error) {
	if !bytes.ContainsAny(subject, "*>") {
		return messages.NewestOf(subject), nil
	}
	last, err := messages.Newest(store.NewFilter(string(subject)))
	if err == store.ErrNotFound {
		return 0, nil
	}
	return last, err
}
