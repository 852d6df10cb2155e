package consumer

// The tag of a request selects the loop for its messages, and only one loop keeps their order. A client that reconnects sends
// further requests for the same subject from another loop. So all waiting requests for one subject get the tag of the first one.

// tagSearchMax is the number of waiting requests up to which a search costs less than an index.
const tagSearchMax = 16

// tagIndex is used through a pointer, so that Consumer stays a comparable type.
type tagIndex struct{ bySubject map[string]tagUse }

// tagUse is the tag of a subject, and the number of its waiting requests.
type tagUse struct{ tag, requests int }

// tagFor returns the tag for all output to the subject of a new request.
func (cl *Clients) tagFor(t *transit, q *Request) int {
	l := &cl.requests
	if l.tags == nil && l.len > tagSearchMax {
		l.tags = &tagIndex{make(map[string]tagUse, l.len)}
		l.each(func(r *request) { l.countTag(r, 1) })
	}
	if l.tags == nil {
		for r := l.first; r != nil; r = r.next {
			if r.To == q.To {
				return r.Tag
			}
		}
	} else if use, ok := l.tags.bySubject[q.To]; ok {
		return use.tag
	}
	if t != nil && t.last != nil && t.last.to == q.To && t.last.Count() < t.last.sent {
		return t.last.tag
	}
	return q.Tag
}

// countTag updates the index, if there is one, after a request has entered or left the list.
func (l *requestList) countTag(r *request, change int) {
	if l.tags == nil {
		return
	}
	switch n := l.tags.bySubject[r.To].requests + change; {
	case l.len == 0:
		l.tags = nil
	case n == 0:
		delete(l.tags.bySubject, r.To)
	default:
		l.tags.bySubject[r.To] = tagUse{tag: r.Tag, requests: n}
	}
}
