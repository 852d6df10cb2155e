package main

import (
	"crypto/tls"
	"fmt"
	"io"

	"peregrine/internal/config"
)

// printTLSHelp explains the TLS block.
func printTLSHelp(w io.Writer) int {
	fmt.Fprint(w, tlsHelp)
	fmt.Fprint(w, "\nTLS 1.2 cipher suites (insecure suites are listed last):\n")
	for _, s := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		fmt.Fprintf(w, "    %s\n", s.Name)
	}
	fmt.Fprint(w, "\nCurve preferences:\n")
	for _, name := range config.CurveNames() {
		fmt.Fprintf(w, "    %s\n", name)
	}
	fmt.Fprint(w, ocspHelp)
	return 0
}

const tlsHelp = `
Configure TLS for clients in the tls block of the configuration file:

    tls {
        cert_file: "./certs/server-cert.pem"
        key_file:  "./certs/server-key.pem"
        ca_file:   "./certs/ca.pem"

        verify:         true    # clients must have a certificate
        verify_and_map: true    # the certificate identifies the user

        min_version:       "1.3"
        cipher_suites:     [ "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256" ]
        curve_preferences: [ "X25519", "CurveP256" ]
        handshake_first:   auto
    }

All keys are in docs/configuration.md.
`

const ocspHelp = `
To check client certificates for revocation (requires verify):

    tls {
        ocsp_peer: true         # or a block:
        ocsp_peer {
            verify: true
            ca_timeout: 2       # seconds
            allowed_clockskew: 30
            warn_only: false
            unknown_is_good: false
            allow_when_ca_unreachable: false
            cache_ttl_when_next_update_unset: 3600
        }
    }

To cache OCSP responses, add this top-level block:

    ocsp_cache {
        type: local             # or none
        local_store: "_rc_"
        preserve_revoked: false
        save_interval: 300
    }
`
