package server

import (
	"cmp"
	"errors"

	"peregrine/internal/auth/resolver"
	"peregrine/internal/certs"
)

// Check returns the reason why a server with these options would not start, or
// nil. It opens no file, listens nowhere and asks no other machine, so it cannot
// find problems of those.
func Check(o Options) error {
	if err := o.complete(); err != nil {
		return err
	}
	if o.TLS.asksInVain() {
		return certs.ErrMTLSRequired
	}
	if _, err := plan(&o); err != nil {
		return err
	}
	if o.Operator == nil {
		if err := resolver.StartIdle(o.IdleResolver); err != nil {
			return err
		}
	}
	return cmp.Or(resolver.Check(o.Operator, o.Directory.System()), o.checkStapling(), o.checkJetStream(), o.checkReservations(),
		o.checkMember(o.LeafNode != nil && len(o.LeafNode.Remotes) > 0))
}

// checkStapling returns an error if a certificate needs an OCSP staple that no responder could give.
func (o *Options) checkStapling() error {
	var all []*TLSOptions
	for _, spec := range listenerTable {
		all = append(all, spec.settings(o).tls)
	}
	if o.Cluster != nil {
		all = append(all, o.Cluster.TLS)
	}
	if o.Gateway != nil {
		all = append(all, o.Gateway.TLS)
	}
	if o.LeafNode != nil {
		all = append(all, o.LeafNode.TLS)
	}
	for _, t := range all {
		if t == nil {
			continue
		}
		if err := certs.CheckStapling(o.Staple, &t.Options); err != nil {
			return err
		}
	}
	return nil
}

// checkReservations returns an error if the accounts of a single server reserve more than its configured limits.
func (o *Options) checkReservations() error {
	js := o.JetStream
	if js == nil || o.replicates() {
		return nil
	}
	var memory, storage float64 // their sums cannot overflow
	for _, def := range o.Directory.Accounts() {
		if def.JetStream != nil {
			memory += float64(max(def.JetStream.MaxMemory, 0))
			storage += float64(max(def.JetStream.MaxStore, 0))
		}
	}
	if js.MaxMemory >= 0 && memory > float64(js.MaxMemory) {
		return errors.New("the accounts reserve more memory for JetStream than max_memory_store")
	}
	if js.MaxStorage >= 0 && storage > float64(js.MaxStorage) {
		return errors.New("the accounts reserve more storage for JetStream than max_file_store")
	}
	return nil
}

// CheckLoops returns the reason why the event loops of a server with these options could
// not run here, or nil.
func CheckLoops(o Options) error { return o.completeLoops() }

// payloadWarning is the payload size in bytes above which a large message delays
// the other messages of its connection noticeably.
const payloadWarning = 8 << 20

// Warnings returns log lines about options that are valid but probably harmful.
func (o *Options) Warnings() (lines []string) {
	if o.MaxPayload > payloadWarning {
		lines = append(lines, "Maximum payloads over 8.00 MB are generally discouraged and could lead to poor performance")
	}
	return append(lines, resolver.Warnings(o.Operator)...)
}
