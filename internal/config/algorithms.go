package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/codec"
)

func readAllowedAlgorithms(r *reader, k key, o *Options) {
	names, ok := r.texts(k.Value, "allowed_algorithms")
	if !ok {
		return
	}
	if len(names) == 0 {
		r.errorf(k.Value, "allowed_algorithms cannot be empty")
		return
	}
	for _, name := range names {
		if account.ParseAlgorithms(name) == 0 {
			r.errorf(k.Value, "unsupported algorithm %q in allowed_algorithms", name)
			return
		}
	}
	o.AllowedAlgorithms = account.ParseAlgorithms(names...).Names()
}

// Algorithms returns the signature algorithms that keys and tokens may use; 0: all.
func (o *Options) Algorithms() account.Algorithms {
	return account.ParseAlgorithms(o.AllowedAlgorithms...)
}

// KeyAlgorithms returns the algorithms of the trusted keys and of the server's id, as /varz names them.
func (o *Options) KeyAlgorithms() []string {
	var used account.Algorithms
	for _, key := range o.TrustedKeys {
		used |= account.AlgorithmOf(key)
	}
	for _, one := range o.Operators {
		used |= account.AlgorithmOf(one.Subject)
	}
	return append((used & account.PostQuantum).Names(), "ed25519")
}

// checkAlgorithms returns an error if allowed_algorithms rules out an operator or the auth callout.
func (o *Options) checkAlgorithms() error {
	allowed := o.Algorithms()
	for _, one := range o.Operators {
		if !allowed.Allows(account.AlgorithmOf(one.issuer)) {
			return fmt.Errorf("operator %s uses disallowed algorithm %q", one.Subject, nkeys.Algorithm(one.issuer))
		}
		if one.version1 && !allowed.Allows(account.Version1) {
			return fmt.Errorf("operator %s uses disallowed JWT algorithm %q", one.Subject, "ed25519")
		}
	}
	if allowed == 0 || o.Authorization == nil || o.Authorization.Callout == nil {
		return nil
	}
	switch c := o.Authorization.Callout; {
	case !allowed.Allows(account.AlgorithmOf(c.Issuer)):
		return fmt.Errorf("auth_callout issuer %q uses disallowed algorithm %q", account.KeyID(c.Issuer), nkeys.Algorithm(c.Issuer))
	case nkeys.Algorithm(c.XKey).IsPostQuantum() && allowed&account.PostQuantum == 0:
		return errors.New("an X-Wing xkey in auth_callout requires an ML-DSA algorithm in allowed_algorithms")
	}
	return nil
}

// tokenLine is the default limit of a CONNECT line that may have a large token or signature, in bytes.
const tokenLine = 64 << 10

// completeConnectLine gives max_connect_line its default. A lowered max_control_line holds for CONNECT too.
func (o *Options) completeConnectLine() {
	if o.MaxConnectLine > 0 {
		return
	}
	o.MaxConnectLine = o.MaxControlLine
	if o.MaxControlLine >= codec.MaxControlLineDefault && o.hasLongLogins() {
		o.MaxConnectLine = max(o.MaxControlLine, tokenLine)
	}
}

func (o *Options) hasLongLogins() bool {
	long := func(key string) bool { return nkeys.Algorithm(key).IsPostQuantum() }
	switch {
	case o.hasOperators(), o.Algorithms()&account.PostQuantum != 0, len(o.Peregrine.OIDC) > 0:
	case o.Authorization != nil && o.Authorization.Callout != nil:
	case slices.ContainsFunc(o.AllUsers(), func(u *User) bool { return long(u.Nkey) }):
	case o.LeafNode != nil && o.LeafNode.Authorization != nil && long(o.LeafNode.Authorization.Nkey):
	case o.Proxies != nil && slices.ContainsFunc(o.Proxies.Trusted, func(p *Proxy) bool { return long(p.Key) }):
	default:
		return false
	}
	return true
}
