package store

import (
	"io"

	"peregrine/jetstream/store/internal/format"
	"peregrine/jetstream/store/seqset"
)

// Present calls visit for each run of messages that the stream had at the moment of the pin, in order.
// Any goroutine may call it.
func (p *Pin) Present(visit func(first, last Seq)) {
	next := max(p.first, 1)
	if next > p.last {
		return
	}
	p.deleted.Each(uint64(next), uint64(p.last), func(r seqset.Range) bool {
		if Seq(r.First) > next {
			visit(next, Seq(r.First)-1)
		}
		next = Seq(r.Last) + 1
		return true
	})
	if next <= p.last {
		visit(next, p.last)
	}
}

// NextMessages takes the place of Next for a reader that is no replica. It appends the next messages to msgs, possibly
// none. They refer to the returned buffer, which reuses buf. Errors: those of Next.
func (p *Pin) NextMessages(msgs []Message, buf []byte) ([]Message, []byte, error) {
	p.brief = true
	if len(p.blocks) == 0 {
		p.returnPages()
		return msgs, buf, io.EOF
	}
	buf, err := p.appendChunk(buf[:0])
	for rest := buf; err == nil && len(rest) > 0; {
		var m Message
		n := format.RecordLen(rest)
		if err = format.OpenRecord(rest[:n], &m); err == nil {
			msgs = append(msgs, m)
			rest = rest[n:]
		}
	}
	return msgs, buf, err
}

// Held returns the size of the files that only pins keep from being removed. The stream's owner calls it.
func (p *Pin) Held() (bytes int64) {
	if s := p.stream; s.disk != nil {
		_, bytes = s.blockFiles.pinnedGarbage()
	}
	return bytes
}
