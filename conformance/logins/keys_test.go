package logins

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// noCertificate is the certificate of a caller that shows none. Callers that name none show a valid one that belongs to no user.
const noCertificate = "none"

// keys are the certificates and nkeys of all settings.
type keys struct {
	files        string // the keys of a tls block
	roots        *x509.CertPool
	certificates map[string]tls.Certificate
	named        map[string]*harness.Key
	t            *testing.T
}

func newKeys(t *testing.T) *keys {
	k := &keys{t: t, roots: x509.NewCertPool(), certificates: map[string]tls.Certificate{}, named: map[string]*harness.Key{}}
	var authority tls.Certificate
	issue := func(c x509.Certificate) tls.Certificate {
		public, private, _ := ed25519.GenerateKey(nil)
		c.SerialNumber = big.NewInt(int64(len(k.certificates) + 1))
		c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
		parent, signer := authority.Leaf, authority.PrivateKey
		if c.IsCA {
			parent, signer = &c, private
		}
		der := harness.Value(x509.CreateCertificate(rand.Reader, &c, parent, public, signer))
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: harness.Value(x509.ParseCertificate(der))}
	}
	authority = issue(x509.Certificate{
		Subject: pkix.Name{CommonName: "server"}, IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	})
	k.roots.AddCert(authority.Leaf)
	for _, name := range []string{"", "ann", "bob", "carl", "dora", "edge", "peer"} {
		c := x509.Certificate{Subject: pkix.Name{CommonName: name}, EmailAddresses: []string{name + "@example.com"}}
		if name == "" {
			c = x509.Certificate{Subject: pkix.Name{CommonName: "stranger"}}
		}
		k.certificates[name] = issue(c)
	}
	folder := t.TempDir()
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(folder, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	k.files = fmt.Sprintf("cert_file: %[1]q, ca_file: %[1]q, key_file: %q, timeout: 60",
		write("cert.pem", "CERTIFICATE", authority.Leaf.Raw),
		write("key.pem", "PRIVATE KEY", harness.Value(x509.MarshalPKCS8PrivateKey(authority.PrivateKey))))
	return k
}

func (k *keys) clientTLS(certificate string) *tls.Config {
	c := &tls.Config{RootCAs: k.roots, ServerName: "127.0.0.1", CurvePreferences: []tls.CurveID{tls.X25519}}
	if shown, ok := k.certificates[certificate]; ok {
		c.Certificates = []tls.Certificate{shown}
	}
	return c
}

// key returns the key of that name, and creates it at the first use. Only the making of settings may call it.
func (k *keys) key(kind nkeys.PrefixByte, name string) *harness.Key {
	if k.named[name] == nil {
		k.named[name] = new(harness.NewKey(k.t, kind))
	}
	return k.named[name]
}

func (k *keys) user(name string) *harness.Key    { return k.key(nkeys.PrefixByteUser, name) }
func (k *keys) account(name string) *harness.Key { return k.key(nkeys.PrefixByteAccount, name) }
