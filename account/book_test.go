package account

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

func stream(subject string, to ...string) Export { return Export{Subject: subject, Accounts: to} }

func service(subject string, to ...string) Export {
	return Export{Service: true, Subject: subject, Accounts: to}
}

func take(account, subject string) Import { return Import{Account: account, Subject: subject} }

func ask(account, subject, local string) Import {
	return Import{Service: true, Account: account, Subject: subject, Local: local}
}

func expect(t *testing.T, problems []*Problem, want ...error) {
	t.Helper()
	if len(problems) != len(want) {
		t.Fatalf("problems %v, want %v", Fold(problems), want)
	}
	for i, p := range problems {
		if !errors.Is(p, want[i]) {
			t.Errorf("problem %v, want %v", p, want[i])
		}
	}
}

func TestApproval(t *testing.T) {
	try := func(x Export, im Import, want ...error) {
		t.Helper()
		b := NewBook(func(exporter string, _ *Export, importer string, im *Import) bool {
			return im.Token == exporter+" lets "+importer
		})
		expect(t, b.Set(&Definition{Name: "B", Imports: []Import{im}}, &Definition{Name: "A", Exports: []Export{x}}), want...)
	}
	try(stream("a.*"), take("A", "a.*"))
	try(stream("a.*"), take("A", "a.b"))
	try(stream("a.*"), take("A", "a.>"), ErrStreamNotAllowed)
	try(stream("a.*"), take("A", "b"), ErrStreamNotAllowed)
	try(stream("a.*"), take("C", "a.*"), ErrMissingAccount)
	try(stream("a.*x"), take("A", "a.*x"))
	try(stream("a.*x"), take("A", "a.zz"), ErrStreamNotAllowed)
	try(stream("a.>x"), take("A", "a.b.c"), ErrStreamNotAllowed)
	try(stream("a", "B"), take("A", "a"))
	try(stream("a", "C"), take("A", "a"), ErrStreamNotAllowed)
	try(stream("a"), ask("A", "a", ""), ErrServiceNotAllowed)
	try(service("a", "C", "B"), ask("A", "a", ""))
	try(service("a", "C"), ask("A", "a", ""), ErrServiceNotAllowed)
	try(Export{Subject: "x.*", TokenPosition: 2}, take("A", "x.B"))
	try(Export{Subject: "x.*", TokenPosition: 2}, take("A", "x.C"), ErrStreamNotAllowed)
	try(Export{Subject: "x.*", TokenPosition: 2}, take("A", "x.*"), ErrStreamNotAllowed)
	try(Export{Subject: "x.B", TokenPosition: 2}, take("A", "x.B"), ErrStreamNotAllowed, ErrExportSubject)
	try(Export{Subject: "x.*", TokenPosition: -1}, take("A", "x.B"), ErrStreamNotAllowed, ErrExportSubject)
	try(Export{Subject: "t", TokenRequired: true}, take("A", "t"), ErrStreamNotAllowed)
	try(Export{Subject: "t", TokenRequired: true}, Import{Account: "A", Subject: "t", Token: "A lets B"})
	try(Export{Service: true, Subject: "s", Latency: &Latency{Subject: "a.*"}}, ask("A", "s", ""), ErrLatencySubject)
	try(Export{Service: true, Subject: "s", Latency: &Latency{Subject: "s"}}, ask("A", "s", ""), ErrLatencySubject)
	try(Export{Service: true, Subject: "s", Response: Chunked, Latency: &Latency{Subject: "l"}}, ask("A", "s", ""), ErrLatencyType)
	try(stream("a"), Import{Account: "A", Subject: "a", Prefix: "p.*"}, ErrPrefix)
	try(stream("a.*"), Import{Account: "A", Subject: "a.*", Local: "b"}, transform.ErrUnusedWildcards)
	try(service("a.*"), ask("A", "a.*", "b.$2"), transform.ErrIndexOutOfRange)
}

// Imports that the server adds to an account need no permission, and do not conflict with
// imports of the account.
func TestGivenImports(t *testing.T) {
	given := func(subject, local string) Import {
		return Import{Service: true, Given: true, Account: "S", Subject: subject, Local: local}
	}
	b := NewBook(nil)
	sys := &Definition{Name: "S", Exports: []Export{{Service: true, Subject: "info.*", TokenPosition: 2, TokenRequired: true}, service("own")}, Imports: []Import{given("info.S", "me")}}
	a := &Definition{Name: "A", Exports: []Export{service(">")}, Imports: []Import{given("info.A", "me"), given("info.A", "x"), given("nothing", "y"), ask("S", "own", "x")}}
	expect(t, b.Set(a, &Definition{Name: "C", Imports: []Import{ask("A", ">", "")}}, sys))
	var got []string
	for _, name := range []string{"A", "S"} {
		for _, m := range b.Links(name).Services {
			got = append(got, fmt.Sprint(name, " ", m.Local, " → ", m.Subject, " ", m.Given))
		}
	}
	if want := []string{"A me → info.A true", "A x → own false", "S me → info.S true"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	// The system account asks A for anything: that closes no cycle.
	more := *sys
	more.Imports = append(slices.Clone(sys.Imports), ask("A", ">", "a.>"))
	a.Imports = a.Imports[:1]
	expect(t, b.Set(a, &more))
}

func TestImportsTwice(t *testing.T) {
	b := NewBook(nil)
	a := &Definition{Name: "A", Exports: []Export{stream("a"), service("s"), service("q")}}
	expect(t, b.Set(a, &Definition{Name: "B", Imports: []Import{take("A", "a"), {Account: "A", Subject: "a", Prefix: "p"}}}), ErrStreamTwice)
	problems := b.Set(&Definition{Name: "B", Imports: []Import{ask("A", "s", "x"), ask("A", "q", "x")}})
	if len(problems) != 1 || !strings.Contains(problems[0].Error(), `duplicate service import subject "x", previously used in import for account "A", subject "s"`) {
		t.Error(Fold(problems))
	}
}

func TestCycles(t *testing.T) {
	d := func(name string, x Export, im Import) *Definition {
		return &Definition{Name: name, Exports: []Export{x}, Imports: []Import{im}}
	}
	expect(t, NewBook(nil).Set(
		d("A", stream("s"), take("C", "s")), d("B", stream("s"), take("A", "s")), d("C", stream("s"), take("B", "s"))), ErrCycle)
	expect(t, NewBook(nil).Set(
		d("A", service("s"), ask("C", "s", "")), d("B", service("s"), ask("A", "s", "")), d("C", service("s"), ask("B", "s", ""))), ErrCycle)
	// Subjects that do not meet are no cycle.
	expect(t, NewBook(nil).Set(d("A", stream("a"), take("B", "b")), d("B", stream("b"), take("A", "a"))))
	expect(t, NewBook(nil).Set(
		d("A", service("a.*"), ask("B", "b.*", "x.*")), d("B", service("b.*"), ask("A", "a.*", "y.*"))))
}

// An account that closes a cycle does without the import, whoever it names: others
// keep what they had.
func TestLateCycleTakesNothingAway(t *testing.T) {
	for _, service := range []bool{false, true} {
		d := func(name string, from ...string) *Definition {
			d := &Definition{Name: name, Exports: []Export{{Service: service, Subject: "s"}}}
			for _, other := range from {
				d.Imports = append(d.Imports, Import{Service: service, Account: other, Subject: "s"})
			}
			return d
		}
		b := NewBook(nil)
		has := func(name, want string) {
			t.Helper()
			got := ""
			for w := range b.accounts[name].ways(service, ">") {
				got += w.account
			}
			if got != want {
				t.Errorf("services %v: %s imports from %q, want %q", service, name, got, want)
			}
		}
		expect(t, b.Set(d("A"), d("B", "A"), d("C", "B")))
		expect(t, b.Set(d("A", "C")), ErrCycle)
		has("A", "")
		has("B", "A")
		has("C", "B")
		next := NewBook(nil)
		next.Keep(b, func(string) bool { return true })
		b = next
		has("A", "")
		has("B", "A")
		has("C", "B")
		expect(t, b.Set(d("A", "A"))) // as in the reference
		has("B", "A")
		b.Set(d("B"))
		expect(t, b.Set(d("A", "C")))
		has("A", "C")
	}
}

// Mappings that cannot be used leave those before them in place.
func TestMappingsThatFail(t *testing.T) {
	b := NewBook(nil)
	d := func(m ...string) *Definition {
		d := &Definition{Name: "A"}
		for i := 0; i < len(m); i += 2 {
			d.Mappings = append(d.Mappings, Mapping{m[i], []transform.Destination{{Subject: m[i+1], Weight: 100}}})
		}
		return d
	}
	maps := func(subject, want string) {
		t.Helper()
		if got, _ := b.Links("A").Mappings.Map(nil, []byte(subject), "", nil); string(got) != want {
			t.Errorf("%s becomes %q, want %q", subject, got, want)
		}
	}
	b.Set(d("x", "old", "y", "old"))
	if problems := b.Set(d("x", "new", "y", "z.$1")); len(problems) != 1 {
		t.Errorf("problems: %v", problems)
	}
	maps("x", "new")
	maps("y", "old")
	b.Set(d("x", "newer"))
	maps("x", "newer")
	maps("y", "")
}

// Where accounts are changed one by one, the result is that of defining all of
// them at once, unless cycles make the order count.
func TestStepsLeadToTheSame(t *testing.T) {
	rng := seeds.Rand(t, 1)
	names := []string{"A", "B", "C", "D"}
	refused, connected := 0, 0
	for range 300 {
		steps := NewBook(nil)
		now := make(map[string]*Definition)
		for range 12 {
			name := names[rng.IntN(len(names))]
			if rng.IntN(5) == 0 {
				steps.Remove(name)
				delete(now, name)
				continue
			}
			now[name] = randomDefinition(rng, name, names)
			steps.Set(now[name])
		}
		atOnce := NewBook(nil)
		var all []*Definition
		for _, name := range names {
			if now[name] != nil {
				all = append(all, now[name])
			}
		}
		problems := atOnce.Set(all...)
		refused += len(problems)
		if slices.ContainsFunc(problems, func(p *Problem) bool { return errors.Is(p, ErrCycle) }) {
			continue
		}
		for _, name := range names {
			got, want := describe(steps.Links(name)), describe(atOnce.Links(name))
			if got != want {
				t.Fatalf("account %s:\n%s\nat once:\n%s", name, got, want)
			}
			connected += strings.Count(got, "\n")
		}
	}
	if refused == 0 || connected == 0 {
		t.Errorf("%d refused, %d connected: the test shows nothing", refused, connected)
	}
}

// randomDefinition imports downwards in names, so that no cycle closes.
func randomDefinition(rng *rand.Rand, name string, names []string) *Definition {
	d := &Definition{Name: name}
	for range rng.IntN(4) {
		x := Export{Service: rng.IntN(2) == 0, Subject: randomPattern(rng, 2)}
		if rng.IntN(3) == 0 {
			x.Accounts = []string{names[rng.IntN(len(names))]}
		}
		d.Exports = append(d.Exports, x)
	}
	for range rng.IntN(6) {
		from := names[rng.IntN(len(names))]
		if from >= name {
			continue
		}
		im := Import{Service: rng.IntN(2) == 0, Account: from, Subject: randomPattern(rng, 2)}
		if !im.Service && rng.IntN(2) == 0 {
			im.Prefix = "p"
		}
		d.Imports = append(d.Imports, im)
	}
	return d
}

func describe(l *Links) string {
	if l == nil {
		return "gone"
	}
	var b strings.Builder
	for _, m := range l.Streams {
		fmt.Fprintf(&b, "stream %s %s as %s\n", m.Account, m.Subject, m.Local)
	}
	for _, m := range l.Services {
		fmt.Fprintf(&b, "service %s %s as %s by %s\n", m.Account, m.Subject, m.Local, m.Export.Subject)
	}
	for _, x := range l.Exports {
		fmt.Fprintf(&b, "export %s\n", x.Subject)
	}
	return b.String()
}

// Every connected import is covered by an export that admits the account.
func TestConnectedImportsAreCovered(t *testing.T) {
	rng := seeds.Rand(t, 1)
	names := []string{"A", "B", "C"}
	for range 500 {
		b := NewBook(nil)
		all := make(map[string]*Definition)
		var list []*Definition
		for _, name := range names {
			all[name] = randomDefinition(rng, name, names)
			list = append(list, all[name])
		}
		b.Set(list...)
		for _, name := range b.Touched() {
			l := b.Links(name)
			covered := func(account, subject string, service bool) {
				for _, x := range all[account].Exports {
					if x.Service == service && sublist.SubsetMatch(subject, x.Subject) && (len(x.Accounts) == 0 || slices.Contains(x.Accounts, l.Account)) {
						return
					}
				}
				t.Fatalf("%s has %s of %s, which is not exported to it", l.Account, subject, account)
			}
			for _, m := range l.Streams {
				covered(m.Account, m.Subject, false)
			}
			for _, m := range l.Services {
				covered(m.Account, m.Subject, true)
			}
		}
	}
}

// A service that stays as it was keeps its identity when its account changes.
func TestExportsKeepTheirIdentity(t *testing.T) {
	b := NewBook(nil)
	latency := func() *Latency { return &Latency{Subject: "l", Sampling: 50} }
	x := func(n int) Export {
		return Export{Service: true, Subject: "s", Latency: latency(), Response: Response(n)}
	}
	b.Set(&Definition{Name: "A", Exports: []Export{x(0)}}, &Definition{Name: "B", Imports: []Import{ask("A", "s", "")}})
	first := b.Links("B").Services[0].Export
	b.Set(&Definition{Name: "A", Exports: []Export{x(0), service("more")}})
	if again := b.Links("B").Services[0].Export; again != first {
		t.Error("an unchanged service was replaced")
	}
	y := x(0)
	y.AllowTrace = true
	b.Set(&Definition{Name: "A", Exports: []Export{y}})
	if again := b.Links("B").Services[0].Export; again == first {
		t.Error("a changed service was not replaced")
	}
}

func TestImportersFollowOnlyChangesThatAffectThem(t *testing.T) {
	valid := true
	b := NewBook(func(string, *Export, string, *Import) bool { return valid })
	exporter := func(x Export) *Definition { return &Definition{Name: "A", Exports: []Export{x}} }
	b.Set(exporter(service("s")), &Definition{Name: "B", Imports: []Import{ask("A", "s", "")}})
	b.Touched()

	limited := exporter(service("s"))
	limited.Limits.Connections = 7
	expect(t, b.Set(limited))
	if got := b.Touched(); !slices.Equal(got, []string{"A"}) {
		t.Errorf("a new limit has connected %v again", got)
	}
	if b.Links("B").Services[0].Export != b.Links("A").Exports[0] {
		t.Error("the importer has an outdated export")
	}

	private := Export{Service: true, Subject: "s", TokenRequired: true}
	expect(t, b.Set(exporter(private)))
	valid = false // the signing key of the token is gone
	expect(t, b.Set(exporter(private)), ErrServiceNotAllowed)
}

func TestARefusedImportConnectsWhenItsCycleIsGone(t *testing.T) {
	valid := true
	b := NewBook(func(string, *Export, string, *Import) bool { return valid })
	a := &Definition{Name: "A", Exports: []Export{stream("x")}, Imports: []Import{take("B", "x")}}
	other := &Definition{Name: "B", Exports: []Export{{Subject: "x", TokenRequired: true}}, Imports: []Import{take("A", "x")}}
	expect(t, b.Set(a, other), ErrCycle)
	valid = false // the activation token has expired
	expect(t, b.Set(a), ErrStreamNotAllowed)
	if len(b.Links("B").Streams) != 1 {
		t.Error("the import of B is still refused")
	}
}

// A book knows who imports from whom as long as somebody does.
func TestBookForgetsImporters(t *testing.T) {
	b := NewBook(nil)
	a := &Definition{Name: "A", Exports: []Export{stream("s")}}
	b.Set(a, &Definition{Name: "B", Imports: []Import{take("A", "s")}}, &Definition{Name: "C", Imports: []Import{take("A", "s"), take("B", "s")}})
	b.Touched()
	b.Set(&Definition{Name: "A", Exports: []Export{stream("s"), stream("more")}})
	if got := b.Touched(); len(got) != 3 {
		t.Errorf("%q are connected again", got)
	}
	b.Set(&Definition{Name: "B"})
	b.Touched()
	b.Set(a)
	if got := b.Touched(); len(got) != 2 || got[1] != "C" {
		t.Errorf("%q are connected again", got)
	}
	expect(t, b.Remove("A"), ErrMissingAccount, ErrStreamNotAllowed)
	b.Remove("C")
	if len(b.importers) > 0 {
		t.Errorf("importers %v", b.importers)
	}
}

func TestTheSearchForCyclesFindsTheImportOfASubject(t *testing.T) {
	for _, n := range []int{5, 500} {
		origin, hub := &Definition{Name: "ORIGIN", Exports: []Export{{Subject: ">"}}}, &Definition{Name: "HUB"}
		for i := range n {
			hub.Imports = append(hub.Imports, Import{Account: "ORIGIN", Subject: fmt.Sprint("s.", i, ".*")})
		}
		b := NewBook(nil)
		expect(t, b.Set(origin, hub))
		if got := slices.Collect(b.accounts["HUB"].ways(false, "s.3.x")); len(got) != 1 || got[0].local != "s.3.*" {
			t.Errorf("%d imports: the search sees %v", n, got)
		}
	}
}

// Remove deletes accounts. Imports from them become problems.
func (b *Book) Remove(names ...string) []*Problem {
	for _, name := range names {
		if p := b.accounts[name]; p != nil {
			b.forgetImports(p)
			delete(b.accounts, name)
		}
	}
	b.order = slices.DeleteFunc(b.order, func(name string) bool { return b.accounts[name] == nil })
	return b.connect(names, nil)
}
