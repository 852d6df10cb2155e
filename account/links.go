package account

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Links are the exports, imports and mappings of an account in the form that a server
// uses: checked, connected and compiled. They are immutable.
type Links struct {
	Account  string
	Streams  []*StreamImport
	Services []*ServiceImport
	Exports  []*ServiceExport
	Mappings *transform.Mappings // nil: none
}

// sort orders the imports as in the definition.
func (l *Links) sort() {
	slices.SortFunc(l.Streams, func(a, b *StreamImport) int { return a.place - b.place })
	slices.SortFunc(l.Services, func(a, b *ServiceImport) int { return a.place - b.place })
}

// ServiceExport is a service that other accounts may use. Its address is its identity:
// a message does not pass the same ServiceExport twice.
type ServiceExport struct {
	Account    string
	Subject    string
	Response   Response
	Threshold  time.Duration
	Latency    *Latency // nil: not measured
	AllowTrace bool
}

// ServiceImport sends messages on Local, a pattern without placeholders, to a service
// of another account.
type ServiceImport struct {
	Account string // that has the service
	Local   string
	Subject string // in that account; a pattern if Local is one
	Export  *ServiceExport
	Share   bool
	Given   bool // the server itself made the import

	transform *transform.Transform // from Local to Subject; nil if same is set or Subject is literal
	same      bool                 // both accounts use the same subject
	place     int                  // position in the definition
}

// AppendSubject appends the subject that a request on subject has in the service's
// account. subject is borrowed and matches Local.
func (m *ServiceImport) AppendSubject(dst, subject []byte) []byte {
	switch {
	case m.transform != nil:
		return m.transform.Apply(dst, subject, nil)
	case m.same:
		return append(dst, subject...)
	}
	return append(dst, m.Subject...)
}

// StreamImport shows messages that another account publishes on Subject as messages on
// Local, a pattern without placeholders.
type StreamImport struct {
	Account    string // that publishes
	Subject    string // in that account
	Local      string
	AllowTrace bool

	transform *transform.Transform // from Subject to Local; nil if same is set or Local is literal
	reverse   *transform.Transform
	same      bool // both accounts use the same subject
	place     int  // position in the definition
}

// AppendLocal appends the subject that a message on subject has in this account.
// subject is borrowed and matches Subject.
func (m *StreamImport) AppendLocal(dst, subject []byte) []byte {
	switch {
	case m.transform != nil:
		return m.transform.Apply(dst, subject, nil)
	case m.same:
		return append(dst, subject...)
	}
	return append(dst, m.Local...)
}

// Same reports whether m and o are equivalent.
func (m *StreamImport) Same(o *StreamImport) bool {
	return m.Account == o.Account && m.Subject == o.Subject && m.Local == o.Local && m.AllowTrace == o.AllowTrace &&
		m.same == o.same && destination(m.transform) == destination(o.transform)
}

func destination(t *transform.Transform) string {
	if t == nil {
		return ""
	}
	return t.Destination()
}

// Source returns the subject to subscribe to in the other account for a subscription to
// subject in this one. ok is false if the import has no messages for that subscription.
// For every literal subject s of the other account:
//
//	s matches Source(p)  ⟺  s matches Subject, and AppendLocal(s) matches p
func (m *StreamImport) Source(subject string) (source string, ok bool) {
	common, ok := intersect(subject, m.Local)
	switch {
	case !ok:
		return "", false
	case m.same:
		return common, true
	case m.reverse == nil || common == m.Local:
		return m.Subject, true
	}
	return string(m.reverse.Apply(nil, []byte(common), nil)), true
}

// intersect returns the pattern for all subjects that match both patterns.
func intersect(a, b string) (string, bool) {
	switch {
	case !sublist.SubjectsCollide(a, b):
		return "", false
	case sublist.SubsetMatch(a, b):
		return a, true
	case sublist.SubsetMatch(b, a):
		return b, true
	}
	var out []string
	s, t := strings.Split(a, "."), strings.Split(b, ".")
	for i := 0; ; i++ {
		switch {
		case i == len(s) || i == len(t):
			return strings.Join(out, "."), len(s) == len(t)
		case s[i] == ">":
			return strings.Join(append(out, t[i:]...), "."), true
		case t[i] == ">":
			return strings.Join(append(out, s[i:]...), "."), true
		case s[i] == "*":
			out = append(out, t[i])
		case t[i] == "*" || s[i] == t[i]:
			out = append(out, s[i])
		default:
			return "", false
		}
	}
}

// connectStream compiles a stream import.
func connectStream(im *Import) (*StreamImport, error) {
	m := &StreamImport{Account: im.Account, Subject: im.Subject, Local: im.Local, AllowTrace: im.AllowTrace}
	if im.Prefix != "" {
		if sublist.HasWildcard(im.Prefix) {
			return nil, ErrPrefix
		}
		m.Local = strings.TrimSuffix(im.Prefix, ".") + "." + im.Subject
	}
	if m.Local == "" || m.Local == m.Subject {
		m.Local = m.Subject
		m.same = sublist.HasWildcard(m.Subject)
		return m, nil
	}
	if !sublist.HasWildcard(m.Subject) {
		return m, nil
	}
	var err error
	if m.transform, err = transform.NewStrict(m.Subject, transform.WithPlaceholders(m.Local)); err != nil {
		return nil, transformError("stream", m.Subject, m.Local, err)
	}
	if m.reverse, err = m.transform.Reverse(); err != nil {
		return nil, transformError("stream", m.Subject, m.Local, err)
	}
	m.Local, _ = transform.WithWildcards(m.Local)
	return m, nil
}

// connectService compiles a service import. The caller sets its Export.
func connectService(im *Import) (*ServiceImport, error) {
	local := cmp.Or(im.Local, im.Subject)
	m := &ServiceImport{Account: im.Account, Local: local, Subject: im.Subject, Share: im.Share, Given: im.Given}
	if !sublist.HasWildcard(im.Subject) {
		return m, nil
	}
	if local == im.Subject {
		m.same = true
		return m, nil
	}
	m.Subject, _ = transform.WithWildcards(im.Subject)
	back, err := transform.NewStrict(m.Subject, transform.WithPlaceholders(local))
	if err == nil {
		m.transform, err = back.Reverse()
	}
	if err != nil {
		return nil, transformError("service", local, m.Subject, err)
	}
	m.Local, _ = transform.WithWildcards(local)
	return m, nil
}
