package server

import (
	"slices"

	"peregrine/account"
	"peregrine/jetstream/api"
)

// A nats-server takes requests to the JetStream API only in the system account, which each account with JetStream
// imports. So a server without JetStream adds that import when it meets such a server in its cluster or behind a gateway.

const allAPI = api.Prefix + ".>"

// foundJetStream makes the JetStream behind a route or gateway reachable for the clients of this server. foreign is set if
// nats-servers run it. It does not block.
func (k *linking) foundJetStream(foreign bool) {
	idle := k.host.options().JetStream == nil
	first := !k.served.Swap(true) && idle && k.host.options().domain() != ""
	firstForeign := foreign && idle && !k.foreign.Swap(true)
	if !first && !firstForeign {
		return
	}
	go func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.reachJetStream()
		k.link()
		for _, a := range k.accounts.all() {
			k.links.StreamsChanged(a) // leaf links ask for the new subjects
		}
	}()
}

// reachJetStream adds the mappings of the domain and withForeignAPI to the book. The caller holds the lock.
func (k *linking) reachJetStream() {
	if !k.foreign.Load() && (!k.served.Load() || k.host.options().JetStream != nil) {
		return
	}
	var all []*account.Definition
	for _, a := range k.accounts.all() {
		all = append(all, k.withForeignAPI(k.host.options().whole(a.Definition.Load(), true)))
	}
	k.book.Set(all...) // an account's own import of these subjects wins
}

// withForeignAPI adds the export of the API to the system account, and its import to an account with JetStream.
func (k *linking) withForeignAPI(def *account.Definition) *account.Definition {
	o := k.host.options()
	d := *def
	switch system := o.Directory.System(); {
	case !k.foreign.Load() || system == "":
		return def
	case def.Name == system:
		d.Exports = append(slices.Clone(d.Exports), account.Export{Service: true, Subject: allAPI})
	case limitsOf(def, o.onlyGlobal()) != nil:
		d.Imports = append(slices.Clone(d.Imports), account.Import{Service: true, Given: true, Account: system, Subject: allAPI, Share: true})
	}
	return &d
}
