package origin

import (
	"encoding/json"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
)

// A stream gets a new identity when it is restored from a backup, although it keeps its messages.
// So a source that meets a new identity asks the origin for the message that it copied last. If
// that is still the same message, the source continues after it. In any doubt the source begins
// again, because a second copy does less harm than a missing one.

// A Historian is a Port that can look at the copies. With any other Port, a source always begins
// again if its origin has a new identity.
type Historian interface {
	// Compare finds out whether the stream has a copy of m, which is at position p of the
	// origin. Link.Compared receives the result with the same number.
	Compare(number int, p Position, m *api.StoredMsg)
	// Recreated reports that the source begins again at the first message of its origin.
	Recreated()
}

// changed handles the answer that the origin has another identity.
func (l *Link) changed(now int64) {
	if _, ok := l.o.Port.(Historian); !ok || l.seq == 0 {
		l.restart(now)
		return
	}
	l.get(l.seq, now)
}

// get asks the origin for a message.
func (l *Link) get(seq uint64, now int64) {
	l.again(now)
	l.number++
	l.stage = comparing
	l.at = now + resetLate + l.took
	l.o.Port.Ask(l.number, l.subject("STREAM.MSG.GET."+l.o.Source.Name), nil, []byte(`{"seq":`+strconv.FormatUint(seq, 10)+`}`))
}

// doubts reports whether the link first has to find out if its new API prefix leads to its former origin.
func (l *Link) doubts(identity string, now int64) bool {
	d := l.progress.Doubt
	if d == (progress.Doubt{}) {
		return false
	}
	if identity != d.Identity {
		l.progress.Cut(0)
		return false
	}
	l.get(d.Message.Seq, now)
	return true
}

// settleDoubt keeps the spans from the former API prefix if the origin has the message that was copied last.
func (l *Link) settleDoubt(m *api.StoredMsg, now int64) {
	p := l.progress
	if d := p.Doubt; m != nil && d.Message == (bookmark.Bookmark{Seq: m.Sequence, Time: m.Time.UnixNano()}) {
		p.Doubt = progress.Doubt{}
		p.Changed = true
		l.seq = p.Resume(progress.FiltersOf(l.o.Source))
		l.identity = d.Identity
		l.bookmark = d.Message
	} else {
		p.Cut(0)
	}
	l.replace(now)
}

// compare handles the origin's answer with the message that was copied last.
func (l *Link) compare(body []byte, now int64) {
	var r api.MsgGetResponse
	err := json.Unmarshal(body, &r)
	if r.Error != nil && r.Error.Description == api.MessageUnavailable { // that says nothing about the origin's history
		l.again(now)
		return
	}
	if l.progress.Doubt != (progress.Doubt{}) {
		l.settleDoubt(r.Message, now)
		return
	}
	if err != nil || r.Message == nil || r.Message.Sequence != l.seq {
		l.restart(now)
		return
	}
	if l.bookmark == (bookmark.Bookmark{Seq: l.seq, Time: r.Message.Time.UnixNano()}) { // the stream may have removed its copy
		l.Compared(l.number, true, now)
		return
	}
	l.at = now + failureMost // the copy may be on disk
	l.o.Port.(Historian).Compare(l.number, Position{Index: l.index, Seq: l.seq, Identity: l.identity}, r.Message)
}

// Compared handles the result of Historian.Compare.
func (l *Link) Compared(number int, same bool, now int64) {
	switch {
	case l.stage != comparing || number != l.number:
	case same:
		l.identity = "" // the next answer has the new one
		l.again(now)
	default:
		l.restart(now)
	}
}

// restart makes a source copy its origin from the beginning.
func (l *Link) restart(now int64) {
	l.forget()
	l.identity = ""
	l.recreated = true
	l.again(now)
}

// forget drops the position in an origin that is gone.
func (l *Link) forget() {
	if h, ok := l.o.Port.(Historian); ok && l.seq > 0 {
		h.Recreated()
	}
	l.progress.Cut(0)
	l.progress.Lapse(l.o.Source, 0)
	l.seq = 0
	l.bookmark = bookmark.Bookmark{}
	l.claiming = false
}
