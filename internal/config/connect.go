package config

import (
	"errors"
	"slices"

	"peregrine/account"
	"peregrine/internal/config/grammar"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// connectAccounts connects the imports with their exports as the server will, and reports the errors at the key accounts.
func (r *reader) connectAccounts(at *grammar.Value, o *Options) {
	if !slices.ContainsFunc(o.Accounts, func(a *Account) bool { return len(a.Exports)+len(a.Imports) > 0 }) {
		return
	}
	defined := make(map[string]bool, len(o.Accounts))
	for _, a := range o.Accounts {
		defined[a.Name] = true
	}
	definitions := make([]*account.Definition, 0, len(o.Accounts))
	for _, a := range o.Accounts {
		d := &account.Definition{Name: a.Name}
		for _, x := range a.Exports {
			unused := x.Subject == "" && x.TokenPosition == 0 // nats-server accepts such an export
			if r.completeExport(at, a, x, defined) && !unused {
				d.Exports = append(d.Exports, x.checkable())
			}
			if x.Latency != nil && o.NoSystemAccount {
				r.errorf(at, "Error adding service latency sampling for %q: system account not setup", x.Subject)
			}
		}
		for _, m := range a.Imports {
			if r.completeImport(at, a, m, defined) {
				d.Imports = append(d.Imports, account.Import{Service: m.Service, Account: m.Account, Subject: m.Subject, Local: m.To, Prefix: m.Prefix})
			}
		}
		definitions = append(definitions, d)
	}
	for _, p := range account.NewBook(nil).Set(definitions...) {
		r.reportProblem(at, p)
	}
}

func kindOf(service bool) string {
	if service {
		return "service"
	}
	return "stream"
}

// completeExport replaces the functions that stand for the account's name, and reports whether it could.
func (r *reader) completeExport(at *grammar.Value, a *Account, x *Export, defined map[string]bool) bool {
	if err := (transform.Accounts{Own: a.Name}).FillAll(&x.Subject); err != nil {
		r.errorf(at, "Error adding %s export %q: %v", kindOf(x.Service), x.Subject, err)
		return false
	}
	for _, name := range x.Accounts {
		if !defined[name] {
			r.errorf(at, "%q account not defined for %s export", name, kindOf(x.Service))
		}
	}
	return true
}

// completeImport is like completeExport. It also returns false if the exporting account is not defined.
func (r *reader) completeImport(at *grammar.Value, a *Account, m *Import, defined map[string]bool) bool {
	if !defined[m.Account] {
		r.errorf(at, "%q account not defined for %s import", m.Account, kindOf(m.Service))
		return false
	}
	err := transform.Accounts{Own: a.Name, Exporter: m.Account}.FillAll(&m.Subject, &m.Prefix, &m.To)
	if err != nil {
		r.errorf(at, "Error adding %s import %q: %v", kindOf(m.Service), m.Subject, err)
	}
	return err == nil
}

// reportProblem reports a problem in the words of nats-server.
func (r *reader) reportProblem(at *grammar.Value, p *account.Problem) {
	err := p.Err
	if errors.Is(err, account.ErrExportSubject) {
		err = sublist.ErrInvalidSubject
	}
	switch x := p.Export; {
	case p.Import != nil:
		r.errorf(at, "Error adding %s import %q: %v", kindOf(p.Import.Service), p.Import.Subject, err)
	case errors.Is(err, account.ErrLatencySubject), errors.Is(err, account.ErrLatencyType):
		r.errorf(at, "Error adding service latency sampling for %q on subject %q: %v", x.Subject, x.Latency.Subject, err)
	default:
		r.errorf(at, "Error adding %s export %q: %v", kindOf(x.Service), x.Subject, err)
	}
}

// checkable returns the fields of an export that a Book checks.
func (x *Export) checkable() account.Export {
	e := account.Export{Service: x.Service, Subject: x.Subject, Accounts: x.Accounts, TokenPosition: int(x.TokenPosition)}
	if x.Latency != nil {
		e.Latency = &account.Latency{Subject: x.Latency.Subject}
		if x.Response != "singleton" {
			e.Response = account.Streamed
		}
	}
	return e
}
