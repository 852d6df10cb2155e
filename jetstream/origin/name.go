package origin

import (
	"strconv"
	"strings"

	"peregrine/internal/base/base62"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/progress"
)

// IndexName returns a name that identifies a source of a stream in the headers of copied
// messages. It consists of the origin's name, hashes of an external API and of a given
// consumer, the filter and the destination. Several filters are joined by form feeds.
func IndexName(s *api.StreamSource) string {
	name := s.Name
	if s.External != nil {
		name += ":" + api.Hash(s.External.APIPrefix)
	}
	if s.Consumer != nil {
		name += ":C=" + api.Hash(s.Consumer.Name)
	}
	filters := []string{orAll(s.FilterSubject)}
	destinations := []string{">"}
	if len(s.SubjectTransforms) > 0 {
		filters, destinations = nil, nil
		for _, t := range s.SubjectTransforms {
			filters = append(filters, orAll(t.Source))
			destinations = append(destinations, orAll(t.Destination))
		}
	}
	return name + " " + strings.Join(filters, "\f") + " " + strings.Join(destinations, "\f")
}

// ParseIndex returns the part of an index name that all sources of one origin share, and the filters. known is false if the
// source names a consumer, which has filters of its own.
func ParseIndex(index string) (originName string, filters []string, known bool) {
	name, rest, _ := strings.Cut(index, " ")
	list, _, complete := strings.Cut(rest, " ")
	originName, _, named := strings.Cut(name, ":C=")
	return originName, strings.Split(list, "\f"), complete && !named
}

func orAll(subject string) string {
	if subject == "" {
		return ">"
	}
	return subject
}

// appendHeader appends the value of the header Nats-Stream-Source: the index name with
// the sequence after the stream, the subject in the origin, and the origin's identity if
// it is known.
func (l *Link) appendHeader(dst []byte, seq uint64, subject []byte) []byte {
	stream, filters, _ := strings.Cut(l.index, " ")
	dst = strconv.AppendUint(append(append(dst, stream...), ' '), seq, 10)
	dst = append(append(append(append(dst, ' '), filters...), ' '), subject...)
	if l.identity != "" {
		dst = append(append(dst, ' '), l.identity...)
	}
	return dst
}

// Position is the content of a header Nats-Stream-Source.
type Position struct {
	Index    string // see IndexName; headers of old servers have only the stream
	Seq      uint64
	Identity string
}

// ParseHeader parses the value of Nats-Stream-Source in all its forms: the present one,
// `stream sequence`, and the reply subject of the copied message.
func ParseHeader(value string) (p Position, ok bool) {
	if ack, ok := api.ParseAck([]byte(value)); ok {
		return Position{Index: string(ack.Stream), Seq: ack.StreamSeq}, true
	}
	fields := strings.Split(value, " ")
	if len(fields) != 2 && len(fields) < 4 {
		return p, false
	}
	seq, err := strconv.ParseUint(fields[1], 10, 64)
	if err != nil {
		return p, false
	}
	p = Position{Index: fields[0], Seq: seq}
	if len(fields) >= 4 {
		p.Index += " " + fields[2] + " " + fields[3]
	}
	if len(fields) >= 6 {
		p.Identity = fields[5]
	}
	return p, true
}

// Is reports whether the position belongs to source s.
func (p *Position) Is(s *api.StreamSource) bool {
	return p.Index == IndexName(s) || p.Index == s.Name
}

// name returns the name of the consumer that the link requests. It is always the same, so
// a new request replaces the old consumer.
func (l *Link) name() string {
	if l.progress.Consumer != "" {
		return l.progress.Consumer
	}
	distinction := ""
	if l.o.Shared {
		distinction = l.index
	}
	return progress.ConsumerName(l.o.Stream, l.o.Account, l.o.Domain, distinction, l.o.Mirror)
}

// subject returns a subject of the origin's API.
func (l *Link) subject(rest string) string {
	prefix := "$JS.API"
	if e := l.o.Source.External; e != nil {
		prefix = e.APIPrefix
	}
	return strings.ReplaceAll(prefix+"."+rest, "..", ".")
}

// id returns eight random characters.
func (l *Link) id() string { return base62.Random(8, l.o.Random) }
