package config

import (
	"crypto/tls"
	"encoding/hex"
	"strings"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/config/grammar"
)

// TLS has the options of a TLS block. Its files are read together with the configuration.
type TLS struct {
	CertFile, KeyFile, CAFile string
	Certs                     []CertPair // instead of CertFile and KeyFile
	Verify                    bool       // peers must have a certificate
	VerifyOptional            bool       // the certificate of a peer is verified, but not required
	Map                       bool       // a client's certificate selects its user
	CheckKnownURLs            bool       // a peer's certificate must match a host of this file
	Insecure                  bool       // accept any certificate of servers
	Timeout                   time.Duration
	Ciphers                   []uint16
	Curves                    []tls.CurveID
	AllowInsecureCiphers      bool
	MinVersion                uint16
	PinnedCerts               []string      // hex of SHA-256 in small letters
	RateLimit                 int64         // handshakes a second
	HandshakeFirst            bool          // the handshake comes before INFO
	HandshakeFallback         time.Duration // time without a handshake after which INFO is sent; 0: never
	OCSPPeer                  *OCSPPeer
	Store                     CertStore

	pairs       [][2][]byte // content of the certificates and their keys
	authorities []byte      // content of CAFile
}

// CertPair is a certificate with its key.
type CertPair struct{ CertFile, KeyFile string }

// CertStore selects a certificate of the Windows store.
type CertStore struct {
	Store, MatchBy, Match string
	SkipInvalid           bool
	CACerts               []string
}

// tlsUse says for which connections a TLS block is.
type tlsUse uint8

const (
	tlsClients tlsUse = iota // clients, leaf nodes and services
	tlsServers               // links to servers of the same and of other clusters; both sides verify
)

// The TLS blocks all have the same keys, but some keys work in only one of them.
var (
	clientTLSBlock  = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, "")}
	clusterTLSBlock = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsServers, PartCluster)}
	gatewayTLSBlock = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsServers, PartGateway)}
	leafTLSBlock    = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, PartLeafNode)}
	wsTLSBlock      = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, PartWebSocket)}
	mqttTLSBlock    = block[*TLS]{unknown: unknownTLS, strict: true, entries: tlsEntries(tlsClients, PartMQTT)}
)

const (
	tlsTrouble = "error parsing tls config, "
	unknownTLS = tlsTrouble + "unknown field %q"
)

// tlsBlockAs makes an option for a TLS block.
func tlsBlockAs[T any](name string, b *block[*TLS], at func(T) **TLS, s Spec) entry[T] {
	s = unset(s, "none")
	e := nested(name, notBlock, at, b, s)
	read := e.read
	e.read = func(r *reader, k key, into any) {
		before := len(r.Errors)
		read(r, k, into)
		if t := *at(into.(T)); t != nil && len(r.Errors) == before {
			r.checkTLS(k.Value, t)
		}
	}
	return e
}

// tlsFields has the field of TLS that the program reads for each key.
var tlsFields = map[string]string{
	"cert_file": "Certificates", "key_file": "Certificates", "certs": "Certificates", "ca_file": "AuthorityList",
	"verify": "Verify", "verify_and_map": "Map", "verify_cert_and_check_known_urls": "Verify", "insecure": "Insecure",
	"timeout": "Timeout", "cipher_suites": "Ciphers", "curve_preferences": "Curves", "allow_insecure_cipher_suites": "Ciphers",
	"min_version": "MinVersion", "pinned_certs": "PinnedCerts", "connection_rate_limit": "RateLimit",
	"handshake_first": "HandshakeFirst", "ocsp_peer": "OCSPPeer",
}

// notWindows is the reason why the keys for the Windows store have no effect.
const notWindows = "Peregrine does not support the Windows certificate store, and setting `cert_store` is an error"

// tlsEntries returns the keys of a TLS block. If part is set, all of them
// belong to that part.
func tlsEntries(use tlsUse, part Part) []entry[*TLS] {
	all := tlsKeys(use, part)
	for i := range all {
		if field := tlsFields[all[i].name]; field != "" {
			all[i].Use = field
		} else {
			all[i].Ignored = notWindows
		}
	}
	return all
}

func tlsKeys(use tlsUse, part Part) []entry[*TLS] {
	live := func(s Spec) Spec {
		s.Reload, s.Part = Live, part
		return s
	}
	fixed := func(s Spec) Spec {
		s.Part = part
		return s
	}
	file := func(name string, at func(*TLS) *string, doc, unset string) entry[*TLS] {
		return tlsText(name, kindPath, at, tlsTrouble+"expected '"+name+"' to be filename",
			live(Spec{Unset: unset, Range: "a PEM file", Log: "tls = enabled", Doc: doc}))
	}
	return []entry[*TLS]{
		file("cert_file", func(t *TLS) *string { return &t.CertFile }, "Certificate, followed by its intermediate certificates.", "no certificate"),
		file("key_file", func(t *TLS) *string { return &t.KeyFile }, "Private key for the certificate.", "no certificate"),
		file("ca_file", func(t *TLS) *string { return &t.CAFile }, "CA certificates for verifying peers.", "the system's"),
		inside(custom("certs", kindBlocks, readCerts, func(t *TLS) any { return t.Certs },
			live(Spec{Aliases: []string{"certificates"}, Unset: "none", Doc: "Multiple certificates. Cannot be combined with `cert_file`."})), &certPairBlock),
		custom("verify", "boolean or `optional`", readVerify, (*TLS).verify,
			live(Spec{Default: "false", Range: "true, false or `optional`",
				Doc: "Require a valid peer certificate. `optional` also accepts peers without one, except for cluster peers."})),
		tlsFlag("verify_and_map", func(t *TLS, on bool) { t.Map, t.Verify = on, t.Verify || on }, func(t *TLS) any { return t.Map },
			fixed(Spec{Doc: "Require a valid peer certificate, and authenticate the peer as the user that it identifies."})),
		custom("verify_cert_and_check_known_urls", kindBool, func(r *reader, k key, t *TLS) {
			switch {
			case k.Kind != grammar.Bool:
				r.errorf(k.Value, tlsTrouble+"expected 'verify_cert_and_check_known_urls' to be a boolean")
			case k.Bool && use == tlsClients:
				r.errorf(k.Value, "verify_cert_and_check_known_urls not supported in this context")
			default:
				t.CheckKnownURLs, t.Verify = k.Bool, t.Verify || k.Bool
			}
		}, func(t *TLS) any { return t.CheckKnownURLs },
			live(Spec{Default: "false", Range: "only in clusters and gateways", Doc: "Require server certificates to match a host in the configured URLs."})),
		tlsFlag("insecure", func(t *TLS, on bool) { t.Insecure = on }, func(t *TLS) any { return t.Insecure },
			live(Spec{Doc: "Do not verify certificates on outgoing connections."})),
		custom("timeout", kindSeconds, func(r *reader, k key, t *TLS) {
			if d, ok := r.timeout(k.Value, tlsTrouble+"'timeout'"); ok {
				t.Timeout = d
			}
		}, func(t *TLS) any { return t.Timeout },
			live(Spec{Default: "2", Range: "more than 0", Log: "tls timeout = %v", Doc: "TLS handshake timeout."})),
		custom("cipher_suites", "list of strings", readCiphers, func(t *TLS) any { return t.Ciphers },
			live(Spec{Unset: "Go's secure cipher suites", Range: "names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", Doc: "TLS 1.2 cipher suites."})),
		custom("curve_preferences", "list of strings", readCurves, func(t *TLS) any { return t.Curves },
			live(Spec{Unset: "all, in the order given here", Range: strings.Join(CurveNames(), ", "), Doc: "Key exchange algorithms, in order of preference."})),
		tlsFlag("allow_insecure_cipher_suites", func(t *TLS, on bool) { t.AllowInsecureCiphers = on }, func(t *TLS) any { return t.AllowInsecureCiphers },
			live(Spec{Doc: "Allow insecure cipher suites in `cipher_suites`."})),
		custom("min_version", kindText, readMinVersion, func(t *TLS) any { return t.MinVersion },
			live(Spec{Default: `"1.2"`, Range: `"1.2" or "1.3"`, Doc: "Minimum TLS version."})),
		custom("pinned_certs", "list of strings", readPinnedCerts, func(t *TLS) any { return t.PinnedCerts },
			live(Spec{Unset: "all", Range: "SHA-256 of DER-encoded public keys in hex", Log: "%d pinned_certs", Doc: "Accept only peers with one of these keys."})),
		custom("connection_rate_limit", kindInt, func(r *reader, k key, t *TLS) {
			if k.Kind != grammar.Int {
				r.errorf(k.Value, tlsTrouble+"'connection_rate_limit' wrong type")
				return
			}
			t.RateLimit = k.Int
		}, func(t *TLS) any { return t.RateLimit },
			fixed(Spec{Unset: "unlimited", Range: "0 is unlimited", Doc: "Maximum client handshakes per second."})),
		custom("handshake_first", "boolean, `auto` or duration", readHandshakeFirst, func(t *TLS) any { return t.HandshakeFirst },
			live(Spec{Aliases: []string{"first", "immediate"}, Default: "false", Range: "`auto` is 50 ms",
				Log: "Client TLS handshake first: %v", Doc: "Begin with the TLS handshake instead of INFO. With a duration, fall back to INFO after that time."})),
		inside(custom("ocsp_peer", "boolean or block", readOCSPPeer, func(t *TLS) any { return deref(t.OCSPPeer) },
			live(Spec{Default: "false", Range: "true, false or see the keys below", Doc: "Check peers' certificates with OCSP."})), &ocspPeerBlock),
		custom("cert_store", kindText, readCertStore, func(t *TLS) any { return t.Store.Store },
			live(Spec{Unset: "files", Range: "WindowsCurrentUser or WindowsLocalMachine, on Windows", Doc: "Windows certificate store with the certificate."})),
		custom("cert_match_by", kindText, func(r *reader, k key, t *TLS) {
			switch {
			case k.Kind != grammar.String || k.Str == "":
				r.errorf(k.Value, "expected 'cert_match_by' to be a valid non-empty string")
			case !contains([]string{"issuer", "subject", "thumbprint"}, strings.ToLower(k.Str)):
				r.errorf(k.Value, "cert match by type not implemented")
			default:
				t.Store.MatchBy = strings.ToLower(k.Str)
			}
		}, func(t *TLS) any { return t.Store.MatchBy },
			live(Spec{Unset: "subject", Range: "issuer, subject or thumbprint", Doc: "Property that identifies the certificate in the store."})),
		tlsText("cert_match", kindText, func(t *TLS) *string { return &t.Store.Match }, "expected 'cert_match' to be a valid non-empty string",
			live(Spec{Unset: "none", Range: "not empty", Doc: "Value of this property."})),
		custom("cert_match_skip_invalid", kindBool, func(r *reader, k key, t *TLS) {
			if k.Kind != grammar.Bool {
				r.errorf(k.Value, "expected 'cert_match_skip_invalid' to be a boolean")
				return
			}
			t.Store.SkipInvalid = k.Bool
		}, func(t *TLS) any { return t.Store.SkipInvalid },
			live(Spec{Default: "false", Range: "true or false", Doc: "Ignore invalid certificates in the store."})),
		custom("ca_certs_match", kindTexts, readCACertsMatch, func(t *TLS) any { return t.Store.CACerts },
			live(Spec{Unset: "none", Range: "subjects of authorities", Doc: "CA certificates to select from the store."})),
	}
}

// wordOptional is the value of verify with which peers need no certificate.
const wordOptional = "optional"

func readVerify(r *reader, k key, t *TLS) {
	switch {
	case k.Kind == grammar.Bool:
		t.Verify, t.VerifyOptional = k.Bool, false
	case k.Kind == grammar.String && strings.EqualFold(k.Str, wordOptional):
		t.Verify, t.VerifyOptional = false, true
	default:
		r.errorf(k.Value, tlsTrouble+"expected 'verify' to be a boolean or 'optional'")
	}
}

// verify returns the value of the key verify.
func (t *TLS) verify() any {
	if t.VerifyOptional {
		return wordOptional
	}
	return t.Verify
}

// tlsFlag makes a boolean option with its own error message.
func tlsFlag(name string, set func(*TLS, bool), get func(*TLS) any, s Spec) entry[*TLS] {
	s.Default, s.Range = "false", "true or false"
	return custom(name, kindBool, func(r *reader, k key, t *TLS) {
		if k.Kind != grammar.Bool {
			r.errorf(k.Value, tlsTrouble+"expected '%s' to be a boolean", name)
			return
		}
		set(t, k.Bool)
	}, get, s)
}

// tlsText makes a string option with its own error message.
func tlsText(name, kind string, at func(*TLS) *string, wrong string, s Spec) entry[*TLS] {
	return custom(name, kind, func(r *reader, k key, t *TLS) {
		if k.Kind != grammar.String || k.Str == "" && name == "cert_match" {
			r.errorf(k.Value, "%s", wrong)
			return
		}
		*at(t) = k.Str
	}, func(t *TLS) any { return *at(t) }, s)
}

func readCerts(r *reader, k key, t *TLS) {
	if k.Kind != grammar.List {
		// nats-server names the type of the block here, not that of the value.
		r.errorf(k.Value, "error parsing certificates config: unsupported type block")
		return
	}
	for _, v := range k.List {
		if v.Kind != grammar.Map {
			r.errorf(v, "error parsing certificates config: unsupported type %s", v.Kind)
			return
		}
		var pair CertPair
		before := len(r.Errors)
		for name, e := range v.Map.All() {
			if e.Kind != grammar.String {
				r.errorf(e, "error parsing certificates config: unsupported type %s", e.Kind)
				continue
			}
			switch name {
			case "cert_file":
				pair.CertFile = e.Str
			case "key_file":
				pair.KeyFile = e.Str
			default:
				r.errorf(e, "error parsing tls certs config, unknown field %q", name)
			}
		}
		if len(r.Errors) > before {
			return
		}
		if pair.CertFile == "" || pair.KeyFile == "" {
			r.errorf(lastKey(v), "error parsing certificates config: both 'cert_file' and 'cert_key' options are required")
			return
		}
		t.Certs = append(t.Certs, pair)
	}
}

// certPairBlock documents the keys that readCerts reads.
var certPairBlock = block[*CertPair]{entries: []entry[*CertPair]{
	filePath("cert_file", func(c *CertPair) *string { return &c.CertFile },
		Spec{Unset: "required", Reload: Live, Doc: "Certificate file."}),
	filePath("key_file", func(c *CertPair) *string { return &c.KeyFile },
		Spec{Unset: "required", Reload: Live, Use: "CertFile", Doc: "Private key for the certificate."}),
}}

func readPinnedCerts(r *reader, k key, t *TLS) {
	if k.Kind != grammar.List {
		r.errorf(k.Value, tlsTrouble+"expected 'pinned_certs' to be a list of hex-encoded sha256 of DER encoded SubjectPublicKeyInfo")
		return
	}
	for _, e := range k.List {
		text, ok := r.str(e)
		if !ok {
			return
		}
		text = strings.ToLower(text)
		if sum, err := hex.DecodeString(text); err != nil || len(sum) != 32 {
			r.errorf(e, tlsTrouble+"'pinned_certs' key %s does not look like hex-encoded sha256 of DER encoded SubjectPublicKeyInfo", text)
			return
		}
		if !contains(t.PinnedCerts, text) {
			t.PinnedCerts = append(t.PinnedCerts, text)
		}
	}
}

// firstFallback is the time to wait for a handshake with the value "auto".
const firstFallback = 50 * time.Millisecond

func readHandshakeFirst(r *reader, k key, t *TLS) {
	t.HandshakeFallback = 0
	switch k.Kind {
	case grammar.Bool:
		t.HandshakeFirst = k.Bool
	case grammar.String:
		switch strings.ToLower(k.Str) {
		case "true", "on":
			t.HandshakeFirst = true
		case "false", "off":
			t.HandshakeFirst = false
		case "auto", "auto_fallback":
			t.HandshakeFirst, t.HandshakeFallback = true, firstFallback
		default:
			d, err := time.ParseDuration(k.Str)
			if err != nil {
				r.errorf(k.Value, "field %q's value %q is invalid", k.name, k.Str)
				return
			}
			t.HandshakeFirst, t.HandshakeFallback = true, d
		}
	default:
		r.errorf(k.Value, "field %q should be a boolean or a string, got %s", k.name, k.Kind)
	}
}

func readCertStore(r *reader, k key, t *TLS) {
	switch {
	case k.Kind != grammar.String || k.Str == "":
		r.errorf(k.Value, "expected 'cert_store' to be a valid non-empty string")
	case !contains([]string{"windowscurrentuser", "windowslocalmachine"}, strings.ToLower(k.Str)):
		r.errorf(k.Value, "cert store type not implemented")
	default:
		r.errorf(k.Value, "%s", machine.NoCertStore)
	}
}

func readCACertsMatch(r *reader, k key, t *TLS) {
	switch k.Kind {
	case grammar.String:
		t.Store.CACerts = []string{k.Str}
	case grammar.List:
		for _, e := range k.List {
			if e.Kind != grammar.String {
				r.errorf(k.Value, "error parsing ca_cert_match: unsupported type %s where string is expected", e.Kind)
				return
			}
			t.Store.CACerts = append(t.Store.CACerts, e.Str)
		}
	}
}
