package account

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"

	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Activate reports whether the activation token of import im is valid for export ex.
type Activate func(exporter string, ex *Export, importer string, im *Import) bool

// Book connects the imports of accounts with the exports of other accounts. One
// goroutine owns a Book; the Links that it returns are immutable and shared.
type Book struct {
	activate Activate
	accounts map[string]*page
	order    []string // in which accounts were defined
	touched  []string
	// importers holds, for each account, the names of the accounts that import from it.
	importers map[string]map[string]bool
	defined   int // number of definitions so far
}

// page is the entry of one account.
type page struct {
	defined  *Definition
	place    int // position in the order of definition
	links    *Links
	index    *linkIndex // of links; nil until the search for cycles needs it
	problems []*Problem
	taken    map[*Import]bool   // the imports that take effect
	refused  bool               // a user's import does not take effect
	linked   map[linkKey]string // while the page is connected: the imports in links, with their subjects in the exporting account
	streams  ExportList[*Export]
	services ExportList[*serviceExport]
	mapped   []Mapping // the mappings that take effect
	mappings *transform.Mappings
}

// linkKey identifies an import: a stream by its subject in the exporting account, a service by its local subject.
type linkKey struct {
	service          bool
	account, subject string
}

type serviceExport struct {
	*Export
	compiled *ServiceExport
}

// NewBook returns an empty book. If activate is nil, no activation token is valid.
func NewBook(activate Activate) *Book {
	return &Book{activate: activate, accounts: make(map[string]*page), importers: make(map[string]map[string]bool)}
}

// Set adds accounts or replaces their definitions. It registers all exports first and
// then connects the imports: in the order given, streams before services, and imports
// that the server itself makes last. If two imports close a cycle, the later one is
// refused. Accounts that import from the given accounts are connected again, unless the
// change cannot affect them; imports that they had before count as earlier ones.
//
// Set returns the exports, imports and mappings that do not take effect, for all
// accounts that it connected. The Links of all other accounts stay the same pointers.
func (b *Book) Set(definitions ...*Definition) []*Problem {
	names := make([]string, 0, len(definitions))
	changed := make(map[string]bool)
	for _, d := range definitions {
		old := b.accounts[d.Name]
		b.put(export(d, old))
		names = append(names, d.Name)
		if old == nil || affectsImporters(old.defined, d) {
			changed[d.Name] = true
		}
	}
	return b.connect(names, func(exporter string) bool { return !changed[exporter] })
}

// affectsImporters reports whether a new definition may change imports that other accounts have. An activation token depends on
// signing keys, which a definition does not show.
func affectsImporters(old, d *Definition) bool {
	return !reflect.DeepEqual(old.Exports, d.Exports) || slices.ContainsFunc(d.Exports, func(x Export) bool { return x.TokenRequired })
}

// put stores p in place of the account's old page, or as the last one.
func (b *Book) put(p *page) {
	name := p.defined.Name
	if old := b.accounts[name]; old != nil {
		p.place = old.place
		b.forgetImports(old)
	} else {
		b.defined++
		p.place = b.defined
		b.order = append(b.order, name)
	}
	b.accounts[name] = p
	for i := range p.defined.Imports {
		from := p.defined.Imports[i].Account
		if b.importers[from] == nil {
			b.importers[from] = make(map[string]bool)
		}
		b.importers[from][name] = true
	}
}

func (b *Book) forgetImports(p *page) {
	for i := range p.defined.Imports {
		from := p.defined.Imports[i].Account
		if delete(b.importers[from], p.defined.Name); len(b.importers[from]) == 0 {
			delete(b.importers, from)
		}
	}
}

// Keep copies accounts from another book, with the imports that take effect there.
func (b *Book) Keep(from *Book, keep func(name string) bool) {
	var names []string
	for _, name := range from.order {
		if !keep(name) {
			continue
		}
		was := from.accounts[name]
		p := export(was.defined, was)
		p.taken = maps.Clone(was.taken)
		b.put(p)
		names = append(names, name)
	}
	b.connect(names, nil)
}

// Links returns the connections of an account, or nil if it does not exist.
func (b *Book) Links(name string) *Links {
	if p := b.accounts[name]; p != nil {
		return p.links
	}
	return nil
}

// Touched returns the accounts whose Links have changed since the last call, each once.
func (b *Book) Touched() []string {
	names := b.touched
	b.touched = nil
	slices.Sort(names)
	return slices.Compact(names)
}

// connect connects the named accounts, and the accounts that import from them, again. Of an exporter that is unchanged, it takes
// only the importers with a refused import, whose cycle may be gone. unchanged may be nil.
func (b *Book) connect(names []string, unchanged func(exporter string) bool) (problems []*Problem) {
	var pages []*page
	chosen := make(map[string]bool, len(names))
	choose := func(name string) {
		if p := b.accounts[name]; p != nil && !chosen[name] {
			chosen[name] = true
			pages = append(pages, p)
		}
	}
	for _, name := range names {
		choose(name)
	}
	others := len(pages)
	for _, name := range names {
		all := unchanged == nil || !unchanged(name)
		for importer := range b.importers[name] {
			if all || b.accounts[importer].refused {
				choose(importer)
			}
		}
	}
	slices.SortFunc(pages[others:], func(p, q *page) int { return p.place - q.place })
	// The links of a page grow while the search for cycles reads those of others.
	for _, p := range pages {
		p.links = &Links{Account: p.defined.Name, Mappings: p.mappings}
		p.index = nil
		p.refused = false
		p.linked = make(map[linkKey]string, len(p.defined.Imports))
		b.touched = append(b.touched, p.defined.Name)
		for _, x := range p.services.all {
			p.links.Exports = append(p.links.Exports, x.compiled)
		}
	}
	// First the imports that were in effect before: no account loses one because
	// another account closes a cycle with it.
	for _, p := range pages {
		b.renew(p)
	}
	for _, pages := range [][]*page{pages[:others], pages[others:]} {
		for _, service := range []bool{false, true} {
			for _, p := range pages {
				problems = append(problems, b.take(p, service)...)
			}
		}
	}
	for _, p := range pages {
		b.takeGiven(p)
		p.links.sort()
		p.index = nil
		p.linked = nil
		problems = append(problems, p.problems...)
	}
	return problems
}

// renew connects the imports that p had before, if they are still allowed.
func (b *Book) renew(p *page) {
	for i := range p.defined.Imports {
		im := &p.defined.Imports[i]
		if p.taken[im] && b.add(p, i, true) != nil {
			delete(p.taken, im)
		}
	}
}

// take connects all other imports of one kind.
func (b *Book) take(p *page, service bool) (problems []*Problem) {
	for i := range p.defined.Imports {
		im := &p.defined.Imports[i]
		if im.Service != service || im.Given || p.taken[im] {
			continue
		}
		if err := b.add(p, i, false); err != nil {
			problems = append(problems, &Problem{Account: p.defined.Name, Import: im, Err: err})
			p.refused = true
			continue
		}
		p.taken[im] = true
	}
	return problems
}

// takeGiven connects the imports that the server itself makes for p, unless something
// is in their way.
func (b *Book) takeGiven(p *page) {
	for i := range p.defined.Imports {
		if p.defined.Imports[i].Given {
			_ = b.add(p, i, false) // an import with a problem is left out
		}
	}
}

// export starts the page of a definition. An unchanged service keeps its identity from
// old.
func export(d *Definition, old *page) *page {
	p := &page{defined: d, taken: make(map[*Import]bool)}
	var valid []*Export
	last := make(map[linkKey]*Export) // of equal subjects the last one counts
	for i := range d.Exports {
		x := &d.Exports[i]
		if err := x.check(); err != nil {
			p.problems = append(p.problems, &Problem{Account: d.Name, Export: x, Err: err})
			continue
		}
		valid = append(valid, x)
		last[linkKey{x.Service, d.Name, x.Subject}] = x
	}
	for _, x := range valid {
		switch {
		case last[linkKey{x.Service, d.Name, x.Subject}] != x:
		case x.Service:
			p.services.Add(x.Subject, &serviceExport{x, compileExport(d.Name, x)})
		default:
			p.streams.Add(x.Subject, x)
		}
	}
	for _, x := range p.services.all {
		if l := x.Latency; l != nil {
			if err := p.checkLatency(x.Export); err != nil {
				p.problems = append(p.problems, &Problem{Account: d.Name, Export: x.Export, Err: err})
				x.compiled.Latency = nil
			}
		}
		if old != nil {
			x.adopt(old)
		}
	}
	p.mapSubjects(old)
	return p
}

func compileExport(name string, x *Export) *ServiceExport {
	s := &ServiceExport{
		Account: name, Subject: x.Subject, Response: x.Response,
		Threshold: x.Threshold, Latency: x.Latency, AllowTrace: x.AllowTrace,
	}
	if s.Threshold <= 0 {
		s.Threshold = DefaultThreshold
	}
	return s
}

// adopt reuses the compiled export of an earlier page if it is the same.
func (x *serviceExport) adopt(old *page) {
	e := old.services.Find(x.Subject)
	if e == nil {
		return
	}
	a, b := *e.compiled, *x.compiled
	sameLatency := a.Latency == b.Latency || (a.Latency != nil && b.Latency != nil && *a.Latency == *b.Latency)
	a.Latency, b.Latency = nil, nil
	if a == b && sameLatency {
		x.compiled = e.compiled
	}
}

// check returns what is wrong with the export by itself.
func (x *Export) check() error {
	if !sublist.IsValidSubject(x.Subject) {
		return ErrExportSubject
	}
	if n := x.TokenPosition; n != 0 && sublist.Token(x.Subject, n) != "*" {
		return ErrExportSubject
	}
	return nil
}

func (p *page) checkLatency(x *Export) error {
	switch {
	case !sublist.IsValidPublishSubject(x.Latency.Subject) || p.services.Find(x.Latency.Subject) != nil:
		return ErrLatencySubject
	case x.Response != Singleton:
		return ErrLatencyType
	}
	return nil
}

// approves reports whether importer may import im from the export; x may be nil.
func (b *Book) approves(exporter string, x *Export, importer string, im *Import) bool {
	switch {
	case x == nil:
		return false
	case x.TokenPosition != 0:
		// An import of the export's own pattern names no account.
		return x.Subject != im.Subject && sublist.Token(im.Subject, x.TokenPosition) == importer
	case x.TokenRequired:
		return b.activate != nil && b.activate(exporter, x, importer, im)
	}
	return len(x.Accounts) == 0 || slices.Contains(x.Accounts, importer)
}

// add connects import i of p. If p had it before, no search for cycles is needed.
func (b *Book) add(p *page, i int, had bool) error {
	im := &p.defined.Imports[i]
	other := b.accounts[im.Account]
	switch {
	case other == nil:
		return ErrMissingAccount
	case im.Service:
		return b.addService(p, other, i, had)
	}
	return b.addStream(p, other, i, had)
}

func (b *Book) addStream(p, other *page, i int, had bool) error {
	name, im := p.defined.Name, &p.defined.Imports[i]
	if !sublist.IsValidSubject(im.Subject) || !b.approves(im.Account, other.streams.Find(im.Subject), name, im) {
		return ErrStreamNotAllowed
	}
	m, err := connectStream(im)
	if err != nil {
		return err
	}
	if !had {
		for _, subject := range []string{m.Local, m.Subject} {
			if err := b.cycle(other, false, subject, map[string]bool{name: true}); err != nil {
				return err
			}
		}
	}
	key := linkKey{false, m.Account, m.Subject}
	if _, twice := p.linked[key]; twice {
		return ErrStreamTwice
	}
	p.linked[key] = m.Subject
	m.place = i
	p.links.Streams = append(p.links.Streams, m)
	return nil
}

func (b *Book) addService(p, other *page, i int, had bool) error {
	im := &p.defined.Imports[i]
	name, local := p.defined.Name, im.Local
	if local == "" {
		local = im.Subject
	}
	if !sublist.IsValidSubject(local) || !sublist.IsValidSubject(im.Subject) {
		return ErrExportSubject
	}
	x := other.services.Find(im.Subject)
	if x == nil || !im.Given && !b.approves(im.Account, x.Export, name, im) {
		return ErrServiceNotAllowed
	}
	m, err := connectService(im)
	if err != nil {
		return err
	}
	if !had && !im.Given {
		if err := b.cycle(other, true, m.Local, map[string]bool{name: true}); err != nil {
			return err
		}
	}
	if subject, twice := p.linked[linkKey{true, m.Account, m.Local}]; twice {
		return fmt.Errorf("duplicate service import subject %q, previously used in import for account %q, subject %q", local, m.Account, subject)
	}
	m.Export, m.place = x.compiled, i
	p.linkService(m)
	p.addLongAcks(m)
	return nil
}

func (p *page) linkService(m *ServiceImport) {
	p.linked[linkKey{true, m.Account, m.Local}] = m.Subject
	p.links.Services = append(p.links.Services, m)
}

// cycleDepth bounds the accounts that one search for cycles visits.
const cycleDepth = 1024

// cycle returns an error if subject, a stream that p exports or a request to a service
// of p, has already passed one of the visited accounts.
func (b *Book) cycle(p *page, service bool, subject string, visited map[string]bool) error {
	if len(visited) >= cycleDepth {
		return ErrCycleDepth
	}
	if !service && p.streams.Find(subject) == nil {
		return nil
	}
	for w := range p.ways(service, subject) {
		if visited[w.account] {
			return ErrCycle
		}
		visited[p.defined.Name] = true
		next := subject
		if sublist.SubsetMatch(w.local, subject) {
			next = w.local
		}
		if other := b.accounts[w.account]; other != nil {
			if err := b.cycle(other, service, next, visited); err != nil {
				return err
			}
		}
	}
	return nil
}

// way is an import as the search for cycles sees it.
type way struct{ account, local string }

// linkIndex numbers the imports by their positions in Links. As in the reference, the search compares a stream by its
// subject in this account, and a service by its subject in the other one.
type linkIndex struct{ streams, services sublist.Patterns }

// ways iterates over the imports of one kind that users have configured, and that share a subject with subject.
func (p *page) ways(service bool, subject string) iter.Seq[way] {
	return func(yield func(way) bool) {
		if p.index == nil {
			p.index = new(linkIndex)
		}
		l := p.links
		if service {
			for _, m := range l.Services[p.index.services.Len():] {
				p.index.services.Add(m.Subject)
			}
			for _, i := range p.index.services.AppendColliding(nil, subject) {
				if m := l.Services[i]; !m.Given && !yield(way{m.Account, m.Local}) {
					return
				}
			}
			return
		}
		for _, m := range l.Streams[p.index.streams.Len():] {
			p.index.streams.Add(m.Local)
		}
		for _, i := range p.index.streams.AppendColliding(nil, subject) {
			if m := l.Streams[i]; !yield(way{m.Account, m.Local}) {
				return
			}
		}
	}
}

// mapSubjects compiles the mappings. As in the reference, if one of them is invalid the
// mappings of old stay, except where new ones replace them.
func (p *page) mapSubjects(old *page) {
	var all transform.Mappings
	failed := false
	for i := range p.defined.Mappings {
		m := &p.defined.Mappings[i]
		if err := all.Add(m.Source, m.Destinations...); err != nil {
			p.problems = append(p.problems, &Problem{Account: p.defined.Name, Mapping: m, Err: err})
			failed = true
			continue
		}
		p.mapped = append(p.mapped, *m)
	}
	if failed && old != nil {
		for _, m := range old.mapped {
			replaced := slices.ContainsFunc(p.mapped, func(n Mapping) bool { return n.Source == m.Source })
			if !replaced && all.Add(m.Source, m.Destinations...) == nil {
				p.mapped = append(p.mapped, m)
			}
		}
	}
	if all.Len() > 0 {
		p.mappings = &all
	}
}

func transformError(what, from, to string, err error) error {
	return fmt.Errorf("failed to create mapping transform for %s import subject from %q to %q: %w", what, from, to, err)
}

// Fold joins problems into one error, nil if there are none.
func Fold(problems []*Problem) error {
	if len(problems) == 0 {
		return nil
	}
	lines := make([]string, len(problems))
	for i, p := range problems {
		lines[i] = p.Error()
	}
	return fmt.Errorf("%s", strings.Join(lines, "; "))
}
