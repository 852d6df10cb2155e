package jetstream

import (
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Title names a stream or consumer as its users know it: "account > stream > consumer". meta is
// its entry in the catalog. of is the entry of a consumer's stream, and nil for a stream.
func Title(meta, of []byte) string {
	if of == nil {
		m, _, err := replica.ReadStream(meta)
		if err != nil {
			return ""
		}
		return m.Account + " > " + m.Config.Name
	}
	m, _, err := replica.ReadConsumer(meta)
	switch {
	case err != nil:
		return ""
	case m.Source != nil:
		return Title(of, nil) + " > source " + m.Source.Index
	}
	return Title(of, nil) + " > " + m.Config.Name
}

// CatalogKeys are those of the catalog and the log.
func (o *Options) CatalogKeys() []store.Key { return o.derive("catalog", "") }

// KeysOf returns the keys of a stream or consumer. meta is what the catalog has of it.
func (o *Options) KeysOf(meta []byte) []store.Key {
	if m, _, err := replica.ReadStream(meta); err == nil && (m.Account != "" || m.ID != 0) { // the meta group has no account
		return o.derive(m.Account, m.Config.Name)
	}
	if m, _, err := replica.ReadConsumer(meta); err == nil {
		return o.derive("consumer", m.Config.Name)
	}
	return nil
}

// consumerKeys is the function for engine.Options.Consumer.
func (o *Options) consumerKeys(_, _ engine.ID, meta []byte) []store.Key {
	if o.Key == "" && o.PreviousKey == "" {
		return nil
	}
	entry, _, err := replica.ReadConsumer(meta)
	if err != nil {
		return nil
	}
	return o.derive("consumer", entry.Config.Name)
}

// derive returns the keys that open a file: the current one first.
func (o *Options) derive(info, context string) (keys []store.Key) {
	other := store.AES
	if o.Cipher == store.AES {
		other = store.ChaCha
	}
	for _, secret := range []string{o.Key, o.PreviousKey} {
		if secret != "" {
			keys = append(keys, store.DeriveKey(o.Cipher, secret, info, context), store.DeriveKey(other, secret, info, context))
		}
	}
	return keys
}
