package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"peregrine/account"
	"peregrine/internal/config/grammar"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Errors of exports and imports.
var (
	errExportSubject = errors.New("sublist: invalid subject")
	errStreamAuth    = errors.New("stream import not authorized")
	errServiceAuth   = errors.New("service import not authorized")
	errPrefix        = errors.New("stream import prefix can not contain wildcard tokens")
	errSecondStream  = errors.New("stream import already exists")
	errCycle         = errors.New("import forms a cycle")
	errNoSystem      = errors.New("system account not setup")
	errLatency       = errors.New("invalid publish subject")
	errLatencyType   = errors.New("bad service response type")
)

// exchange holds the exports and imports of an account while they are being
// connected.
type exchange struct {
	name              string
	streams, services account.ExportList[*Export]
	taken             linkList           // imports of streams
	asked             linkList           // imports of services
	linked            map[linkKey]string // the field to of all links
}

type linkKey struct {
	service bool
	other   *exchange
	from    string
}

// link is a connected import: a local subject, and the subject in the other
// account.
type link struct {
	other    *exchange
	from, to string
}

// linkList has links in the order of their connection.
type linkList struct {
	all   []link
	index sublist.Patterns // of the field to; only a search extends it
}

// colliding returns the positions of the links whose field to shares a subject with subject.
func (l *linkList) colliding(subject string) []int {
	for _, added := range l.all[l.index.Len():] {
		l.index.Add(added.to)
	}
	return l.index.AppendColliding(nil, subject)
}

// connectAccounts finds the export for each import. Errors are reported at the
// key accounts.
func (r *reader) connectAccounts(at *grammar.Value, o *Options) {
	accounts := make(map[string]*exchange, len(o.Accounts))
	for _, a := range o.Accounts {
		accounts[a.Name] = &exchange{name: a.Name, linked: make(map[linkKey]string, len(a.Imports))}
	}
	for _, a := range o.Accounts {
		for _, x := range a.Exports {
			r.connectExport(at, accounts, a, x, o)
		}
	}
	for _, service := range []bool{false, true} {
		for _, a := range o.Accounts {
			for _, m := range a.Imports {
				if m.Service == service {
					r.connectImport(at, accounts, accounts[a.Name], m)
				}
			}
		}
	}
}

func kindOf(service bool) string {
	if service {
		return "service"
	}
	return "stream"
}

func (r *reader) connectExport(at *grammar.Value, accounts map[string]*exchange, a *Account, x *Export, o *Options) {
	kind := kindOf(x.Service)
	if err := (transform.Accounts{Own: a.Name}).FillAll(&x.Subject); err != nil {
		r.errorf(at, "Error adding %s export %q: %v", kind, x.Subject, err)
		return
	}
	for _, name := range x.Accounts {
		if accounts[name] == nil {
			r.errorf(at, "%q account not defined for %s export", name, kind)
		}
	}
	if n := int(x.TokenPosition); n > 0 {
		tokens := strings.Split(x.Subject, ".")
		if len(tokens) < n || tokens[n-1] != "*" {
			r.errorf(at, "Error adding %s export %q: %v", kind, x.Subject, errExportSubject)
			return
		}
	}
	e := accounts[a.Name]
	if !x.Service {
		e.streams.Add(x.Subject, x)
		return
	}
	e.services.Add(x.Subject, x)
	if l := x.Latency; l != nil {
		switch {
		case o.NoSystemAccount:
			r.errorf(at, "Error adding service latency sampling for %q: %v", x.Subject, errNoSystem)
		case !sublist.IsValidPublishSubject(l.Subject) || e.services.Find(l.Subject) != nil:
			r.errorf(at, "Error adding service latency sampling for %q on subject %q: %v", x.Subject, l.Subject, errLatency)
		case x.Response != "singleton":
			r.errorf(at, "Error adding service latency sampling for %q on subject %q: %v", x.Subject, l.Subject, errLatencyType)
		}
	}
}

// allows reports whether the account name may import subject.
func (x *Export) allows(name, subject string) bool {
	switch {
	case x == nil:
		return false
	case x.TokenPosition > 0:
		// The exported subject has a wildcard at the position of the account's
		// name.
		tokens := strings.Split(subject, ".")
		return x.Subject != subject && int(x.TokenPosition) <= len(tokens) && tokens[x.TokenPosition-1] == name
	}
	return len(x.Accounts) == 0 || contains(x.Accounts, name)
}

func (r *reader) connectImport(at *grammar.Value, accounts map[string]*exchange, a *exchange, m *Import) {
	kind := kindOf(m.Service)
	other := accounts[m.Account]
	if other == nil {
		r.errorf(at, "%q account not defined for %s import", m.Account, kind)
		return
	}
	if err := (transform.Accounts{Own: a.name, Exporter: other.name}).FillAll(&m.Subject, &m.Prefix, &m.To); err != nil {
		r.errorf(at, "Error adding %s import %q: %v", kind, m.Subject, err)
		return
	}
	connect := a.takeStream
	if m.Service {
		connect = a.askService
	}
	if err := connect(other, m); err != nil {
		r.errorf(at, "Error adding %s import %q: %v", kind, m.Subject, err)
	}
}

// takeStream connects the import of a stream.
func (a *exchange) takeStream(other *exchange, m *Import) error {
	from, to := m.Subject, m.To
	if !sublist.IsValidSubject(from) || !other.streams.Find(from).allows(a.name, from) {
		return errStreamAuth
	}
	if m.Prefix != "" {
		if sublist.HasWildcard(m.Prefix) {
			return errPrefix
		}
		to = strings.TrimSuffix(m.Prefix, ".") + "." + from
	}
	to = cmp.Or(to, from)
	for _, subject := range []string{to, from} {
		if other.cycle(false, subject, map[string]bool{a.name: true}) {
			return errCycle
		}
	}
	if sublist.HasWildcard(from) && to != from {
		if _, err := transform.NewStrict(from, transform.WithPlaceholders(to)); err != nil {
			return fmt.Errorf("failed to create mapping transform for stream import subject from %q to %q: %w", from, to, err)
		}
		to = toWildcards(to)
	}
	if _, twice := a.linked[linkKey{false, other, from}]; twice {
		return errSecondStream
	}
	a.linked[linkKey{false, other, from}] = to
	a.taken.all = append(a.taken.all, link{other, from, to})
	return nil
}

// cycle reports whether the export of subject leads back to one of the accounts in
// visited, through imports of its own. service selects services instead of streams.
func (e *exchange) cycle(service bool, subject string, visited map[string]bool) bool {
	links := &e.asked
	if !service {
		if e.streams.Find(subject) == nil {
			return false
		}
		links = &e.taken
	}
	for _, i := range links.colliding(subject) {
		l := links.all[i]
		if visited[l.other.name] {
			return true
		}
		visited[e.name] = true
		next, narrower := subject, l.to
		if service {
			narrower = l.from
		}
		if sublist.SubsetMatch(narrower, subject) {
			next = narrower
		}
		if l.other.cycle(service, next, visited) {
			return true
		}
	}
	return false
}

// askService connects the import of a service: requests on the local subject
// from go to the subject to of the other account.
func (a *exchange) askService(other *exchange, m *Import) error {
	from, to := m.To, m.Subject
	if !sublist.IsValidSubject(from) || !sublist.IsValidSubject(to) {
		return errExportSubject
	}
	if !other.services.Find(to).allows(a.name, to) {
		return errServiceAuth
	}
	local := from
	if sublist.HasWildcard(to) {
		local = toWildcards(from)
	}
	if other.cycle(true, local, map[string]bool{a.name: true}) {
		return errCycle
	}
	if earlier, twice := a.linked[linkKey{true, other, from}]; twice {
		return fmt.Errorf("duplicate service import subject %q, previously used in import for account %q, subject %q", from, other.name, earlier)
	}
	if sublist.HasWildcard(to) && to != from {
		to = toWildcards(to)
		if _, err := transform.NewStrict(to, transform.WithPlaceholders(from)); err != nil {
			return fmt.Errorf("failed to create mapping transform for service import subject from %q to %q: %w", from, to, err)
		}
		from = toWildcards(from)
	}
	a.linked[linkKey{true, other, from}] = to
	a.asked.all = append(a.asked.all, link{other, from, to})
	return nil
}

// toWildcards turns placeholders for wildcards, such as $1, into partial
// wildcards.
func toWildcards(subject string) string {
	pattern, _ := transform.WithWildcards(subject)
	return pattern
}
