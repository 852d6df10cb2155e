package server

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"peregrine/account"
	"peregrine/internal/system"
	"peregrine/jetstream"
	"peregrine/jetstream/api"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// enableAll gives each account the JetStream that its definition says, and returns when
// the streams of earlier runs are served. Accounts that are gone lose theirs.
func (j *jetStream) enableAll() error {
	all := j.srv.accounts.all()
	slices.SortFunc(all, func(a, b *liveAccount) int { return cmp.Compare(a.Name, b.Name) })
	for _, name := range j.js.Names() {
		if !slices.ContainsFunc(all, func(a *liveAccount) bool { return a.Name == name }) {
			j.js.Disable(name)
		}
	}
	// One account may have released what another one needs, so the server tries refused accounts again.
	refused, _ := j.enableEach(all)
	_, err := j.enableEach(refused)
	return err
}

// enableEach returns the accounts that were refused what they ask for, and the first reason.
func (j *jetStream) enableEach(all []*liveAccount) (refused []*liveAccount, _ error) {
	errs := make([]error, len(all))
	var ready sync.WaitGroup
	ready.Add(len(all))
	for i, a := range all {
		j.enable(a, func(err error) {
			errs[i] = err
			ready.Done()
		})
	}
	ready.Wait()
	var first error
	for i, err := range errs {
		if err != nil {
			refused = append(refused, all[i])
			first = cmp.Or(first, err)
		}
	}
	return refused, first
}

// enable gives an account what its definition says. The system account has the requests of
// operators alone.
func (j *jetStream) enable(a *liveAccount, ready func(error)) {
	if j.srv.system(a) {
		j.js.Administer(j.namespace(a), ready)
		return
	}
	j.js.Enable(j.namespace(a), limitsOf(a.Definition.Load(), j.srv.options().onlyGlobal()), ready)
}

// followJetStream gives accounts whose definitions have changed the JetStream that these say.
// It does not wait: limits that do not fit leave the old ones as they are.
func (s *Server) followJetStream(defs []*account.Definition) {
	j := s.jetStream.Load()
	if j == nil {
		return
	}
	for _, def := range defs {
		if a := s.accounts.find(def.Name); a != nil {
			j.enable(a, func(err error) {
				if err != nil {
					s.log.Errorf("Error configuring JetStream for account [%s]: %v", def.Name, err)
				}
			})
		}
	}
}

// findStored asks the resolver for accounts that have streams here: these are served before
// anybody logs in. Accounts that cannot be found keep their streams.
func (j *jetStream) findStored() {
	if j.srv.tokens == nil {
		return
	}
	var found sync.WaitGroup
	for _, name := range j.js.Stored() {
		found.Go(func() {
			if _, err := j.srv.tokens.Lookup(name); err != nil {
				j.srv.log.Warnf("JetStream account %q could not be resolved, its streams are not served: %v", name, err)
			}
		})
	}
	found.Wait()
}

// streamsIn tells whether an account has JetStream.
func (s *Server) streamsIn(a *liveAccount) bool {
	return s.options().JetStream != nil && !s.system(a) && limitsOf(a.Definition.Load(), s.options().onlyGlobal()) != nil
}

// onlyGlobal tells whether nobody configured accounts: then the global one has JetStream.
func (o *Options) onlyGlobal() bool {
	for name := range o.Directory.Accounts() {
		if name != account.Global && name != o.Directory.System() {
			return false
		}
	}
	return o.Operator == nil
}

// limitsOf is what an account may use of JetStream; nil is nothing.
func limitsOf(def *account.Definition, byDefault bool) *jetstream.AccountLimits {
	l := def.JetStream
	if l == nil {
		if byDefault && def.Name == account.Global {
			return jetstream.Unlimited()
		}
		return nil
	}
	limits := &jetstream.AccountLimits{AccountLimits: limitsIn(l)}
	if len(l.Tiers) > 0 {
		limits.Tiers = make(map[string]api.AccountLimits, len(l.Tiers))
	}
	for name, tier := range l.Tiers {
		limits.Tiers[name] = limitsIn(&tier)
	}
	return limits
}

func limitsIn(l *account.JetStreamLimits) api.AccountLimits {
	return api.AccountLimits{
		MaxMemory: l.MaxMemory, MaxStorage: l.MaxStore, MaxStreams: int(min(l.MaxStreams, math.MaxInt)),
		MaxConsumers: int(min(l.MaxConsumers, math.MaxInt)), MaxAckPending: int(min(l.MaxAckPending, math.MaxInt)),
		MemoryMaxStreamBytes: l.MemoryMaxStreamBytes, StorageMaxStreamBytes: l.StoreMaxStreamBytes, MaxBytesRequired: l.MaxBytesRequired,
	}
}

// whole returns a definition with what the server adds to it: services of the system account,
// and the subjects of JetStream's domain. served is set if a server behind a route or gateway runs JetStream.
func (o *Options) whole(def *account.Definition, served bool) *account.Definition {
	full := system.WithServices(o.Directory.System(), def)
	domain := o.domain()
	if other := o.DefaultDomains[def.Name]; other != "" && def.JetStream == nil {
		mappings := api.DomainMappings(other)
		for i, m := range mappings {
			mappings[i] = api.DomainMapping{From: m.To, To: m.From}
		}
		full = withMappings(full, mappings)
		if other == domain {
			return full
		}
	}
	if domain == "" || (o.JetStream == nil && !served) { // unmapped requests can cross a leaf link to the servers of the domain
		return full
	}
	mappings := api.DomainMappings(domain)
	switch {
	case def.Name == o.Directory.System():
		mappings = []api.DomainMapping{{From: "$JS." + domain + ".API.>", To: "$JS.API.>"}}
	case limitsOf(def, o.onlyGlobal()) == nil: // the account may import the API, with or without the prefix
		mappings = slices.DeleteFunc(mappings, func(m api.DomainMapping) bool { return importsBelow(def, m.From, "$JS."+domain+".") })
	}
	return withMappings(full, mappings)
}

// importsBelow reports whether the account imports a service under a subject that begins with prefix and overlaps with pattern.
func importsBelow(def *account.Definition, pattern, prefix string) bool {
	return slices.ContainsFunc(def.Imports, func(im account.Import) bool {
		local := cmp.Or(im.Local, im.Subject)
		return im.Service && strings.HasPrefix(local, prefix) && sublist.SubjectsCollide(local, pattern)
	})
}

// withMappings returns a definition with further mappings. The account's own mappings of the same subjects stay.
func withMappings(full *account.Definition, mappings []api.DomainMapping) *account.Definition {
	d := *full
	d.Mappings = slices.Clone(full.Mappings)
	for _, m := range mappings {
		if !slices.ContainsFunc(full.Mappings, func(own account.Mapping) bool { return own.Source == m.From }) {
			d.Mappings = append(d.Mappings, account.Mapping{Source: m.From, Destinations: []transform.Destination{{Subject: m.To, Weight: 100}}})
		}
	}
	return &d
}

// errSystemStreams refuses JetStream for the system account.
// nolint:staticcheck // the text is the reference's
var errSystemStreams = errors.New("Not allowed to enable JetStream on the system account")

// checkJetStream finds what is wrong with the JetStream of the accounts.
func (o *Options) checkJetStream() error {
	if def := o.Directory.Accounts()[o.Directory.System()]; o.JetStream != nil && def != nil && def.JetStream != nil {
		return errSystemStreams
	}
	return nil
}

func errOnAccounts(err error) error {
	// nolint:staticcheck // the text is the reference's
	return fmt.Errorf("Can't start JetStream: Error enabling jetstream on configured accounts: %w", err)
}
