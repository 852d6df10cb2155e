package account

import (
	"cmp"
	"slices"
	"strings"

	"peregrine/sublist"
)

// The subjects of JetStream's acknowledgements and flow control have a short form, and a long one with a domain and an account before
// the stream. The server chooses the form, so a permission or an import that names the short form applies to the long one too.

// shortForms match all subjects of the short form. Their lengths differ from those of the long form.
var shortForms = [...]struct{ prefix, rest string }{{"$JS.ACK.", "*.*.*.*.*.*.*"}, {"$JS.FC.", "*.*.*"}}

// longForms returns patterns for the long forms of the subjects that pattern matches, unless it matches them itself.
func longForms(pattern string) (long []string) {
	if !strings.HasPrefix(pattern, "$JS.") || !sublist.IsValidSubject(pattern) {
		return nil
	}
	for _, form := range shortForms {
		short, ok := intersect(pattern, form.prefix+form.rest)
		if !ok {
			continue
		}
		if scoped := form.prefix + "*.*." + short[len(form.prefix):]; !sublist.SubsetMatch(scoped, pattern) {
			long = append(long, scoped)
		}
	}
	return long
}

// WithLongAcks returns the entries of a permission, followed by the long forms of those that name acknowledgements or flow control.
func WithLongAcks(entries []string) []string {
	all := slices.Clip(entries)
	for _, entry := range entries {
		for _, long := range longForms(entry) {
			all = append(all, long)
			if strings.HasPrefix(long, "$JS.ACK.") { // an acknowledgement may have further tokens
				all = append(all, long+".>")
			}
		}
	}
	return all
}

// addLongAcks adds the long forms of a service import of acknowledgements or flow control, unless another import covers them.
func (p *page) addLongAcks(m *ServiceImport) {
	if !m.same {
		return
	}
	for _, long := range longForms(m.Local) {
		defined := slices.ContainsFunc(p.defined.Imports, func(im Import) bool {
			return im.Service && im.Account == m.Account && sublist.SubsetMatch(long, cmp.Or(im.Local, im.Subject))
		})
		_, added := p.linked[linkKey{true, m.Account, long}]
		if !defined && !added {
			scoped := *m
			scoped.Local = long
			scoped.Subject = long
			p.linkService(&scoped)
		}
	}
}
