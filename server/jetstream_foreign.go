package server

import (
	"slices"

	"peregrine/account"
	"peregrine/jetstream/api"
)

// A nats-server takes requests to the JetStream API only in the system account, which each account with JetStream
// imports. So a server without JetStream adds that import when it meets such a server in its cluster or behind a gateway.

const allAPI = api.Prefix + ".>"

// useForeignJetStream makes the JetStream of nats-servers reachable for the clients of this server. It does not block.
func (s *Server) useForeignJetStream() {
	k := &s.linking
	if s.options().JetStream != nil || k.foreign.Swap(true) {
		return
	}
	go func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		s.importForeignAPI()
		s.link()
	}()
}

// importForeignAPI applies withForeignAPI to the book. The caller holds the lock.
func (s *Server) importForeignAPI() {
	if !s.linking.foreign.Load() {
		return
	}
	var all []*account.Definition
	for _, a := range s.accounts.all() {
		all = append(all, s.withForeignAPI(s.options().whole(a.Definition.Load())))
	}
	s.linking.book.Set(all...) // an account's own import of these subjects wins
}

// withForeignAPI adds the export of the API to the system account, and its import to an account with JetStream.
func (s *Server) withForeignAPI(def *account.Definition) *account.Definition {
	o, d := s.options(), *def
	switch system := o.Directory.System(); {
	case !s.linking.foreign.Load() || system == "":
		return def
	case def.Name == system:
		d.Exports = append(slices.Clone(d.Exports), account.Export{Service: true, Subject: allAPI})
	case limitsOf(def, o.onlyGlobal()) != nil:
		d.Imports = append(slices.Clone(d.Imports), account.Import{Service: true, Given: true, Account: system, Subject: allAPI, Share: true})
	}
	return &d
}
