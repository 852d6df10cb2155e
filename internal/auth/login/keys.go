package login

import (
	"crypto/fips140"
	"fmt"
	"slices"
	"sync"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
)

// serverKeys are the keys with which the server signs and encrypts its questions to auth callout services. The post-quantum
// keys are made at their first use.
type serverKeys struct {
	ed25519 nkeys.KeyPair // of the server's id
	x25519  serverKey     // empty in FIPS 140 mode, because that standard does not allow its algorithm
	xwing   func() (serverKey, error)
	mldsa   map[account.Algorithms]func() (serverKey, error)
}

type serverKey struct {
	pair       nkeys.KeyPair
	public, id string
}

func newServerKey(role nkeys.PrefixByte, algorithm nkeys.Alg) (k serverKey, err error) {
	if k.pair, err = nkeys.CreatePair(role, algorithm); err == nil {
		k.public, err = k.pair.PublicKey()
	}
	if err != nil {
		return k, fmt.Errorf("creating the server's %v key: %w", algorithm, err)
	}
	k.id = account.KeyID(k.public)
	return k, nil
}

func newServerKeys(own nkeys.KeyPair, alias func(id string)) (k serverKeys, err error) {
	signer := func(algorithm nkeys.Alg) func() (serverKey, error) {
		return sync.OnceValues(func() (serverKey, error) {
			key, err := newServerKey(nkeys.PrefixByteServer, algorithm)
			if err == nil && alias != nil {
				alias(key.id)
			}
			return key, err
		})
	}
	k.ed25519 = own
	k.mldsa = map[account.Algorithms]func() (serverKey, error){
		account.MLDSA44: signer(nkeys.AlgMLDSA44), account.MLDSA65: signer(nkeys.AlgMLDSA65), account.MLDSA87: signer(nkeys.AlgMLDSA87),
	}
	k.xwing = sync.OnceValues(func() (serverKey, error) { return newServerKey(nkeys.PrefixByteCurve, nkeys.AlgXWingMLDSA44) })
	if !fips140.Enabled() {
		k.x25519, err = newServerKey(nkeys.PrefixByteCurve, nkeys.AlgX25519)
	}
	return k, err
}

// choose gives service the keys for a question. It must not be called on a loop.
func (k *serverKeys) choose(service *operator.Callout, o Settings) (err error) {
	if service.XKey != "" && k.x25519.pair == nil {
		return fmt.Errorf("auth callout not available for account %q", service.Account)
	}
	curve, xwing := k.x25519, nkeys.Algorithm(service.XKey).IsPostQuantum()
	if xwing {
		if curve, err = k.xwing(); err != nil {
			return err
		}
	}
	service.CurveKey, service.Server.XKey = curve.pair, curve.public
	if !xwing && o.Algorithms.Allows(account.Ed25519) && !knowsPostQuantum(service, o.Callout) {
		service.ServerKey = k.ed25519
		return nil
	}
	issuer := service.Issuer
	if service.Claims != nil {
		issuer = service.Claims.Claims.Issuer
	}
	for _, algorithm := range []account.Algorithms{account.AlgorithmOf(issuer), account.MLDSA44, account.MLDSA65, account.MLDSA87} {
		if signer := k.mldsa[algorithm]; signer != nil && o.Algorithms.Allows(algorithm) {
			key, err := signer()
			service.ServerKey, service.Server.ID, service.Server.PublicKey = key.pair, key.id, key.public
			return err
		}
	}
	return fmt.Errorf("auth callout not available for account %q: it needs an ML-DSA algorithm in allowed_algorithms", service.Account)
}

// knowsPostQuantum reports whether the keys of a service show that it can verify ML-DSA. One user with another kind of
// login may be an instance that cannot.
func knowsPostQuantum(service *operator.Callout, o *CalloutOptions) bool {
	classical := func(key string) bool { return !nkeys.Algorithm(key).IsPostQuantum() }
	if service.Claims != nil {
		return !slices.ContainsFunc(service.Claims.External().AuthUsers, classical)
	}
	return !classical(service.Issuer) || (len(o.AuthUsers) > 0 && !slices.ContainsFunc(o.AuthUsers, classical))
}
