package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestOIDCProtectsTokensByDefault(t *testing.T) {
	for keys, want := range map[string]bool{"": false, "only_audience: false, token_only_to_issuer: false": true} {
		o, err := parseComplete(`peregrine { oidc { issuer: "https://a", audience: n, rules: {}, ` + keys + ` } }`)
		if err != nil {
			t.Fatal(err)
		}
		if i := o.Peregrine.OIDC[0]; i.OtherAudiences != want || i.TokenToOtherHosts != want {
			t.Errorf("%q gives %+v", keys, i)
		}
	}
}

func TestMistakesInHTTPAuthBlocksAreReportedWithTheirPosition(t *testing.T) {
	env := Env{ReadFile: func(path string) ([]byte, error) {
		if strings.HasSuffix(path, "empty") {
			return []byte("{}"), nil
		}
		return nil, errors.New("no such file")
	}}
	const issuer, rule = `issuer: "https://i", audience: nats`, `rules: [ { account: A } ]`
	for block, want := range map[string]string{
		`http_api { no_tls: true }`:                                             "needs an address",
		`http_api { port: 1 }`:                                                  "needs a block tls",
		`http_api { port: 1, no_tls: true, allowed_origins: "*" }`:              "is no origin",
		`http_api { port: 1, no_tls: true, allowed_origins: "https://a/page" }`: "is no origin",
		`http_api { port: 1, no_tls: true, origins: "https://a" }`:              "origins",

		`http_api { port: 1, no_tls: true, allowed_hosts: [] }`:                       "needs a host",
		`http_api { port: 1, no_tls: true, allowed_hosts: "https://a" }`:              "is no host",
		`http_api { port: 1, no_tls: true, allowed_hosts: "*.a" }`:                    "is no host",
		`http_api { port: 1, no_tls: true, allowed_hosts: "a:70000" }`:                "above 65535",
		`http_api { port: 1, no_tls: true, pass_headers: "X-*" }`:                     "no name of a header",
		`http_api { port: 1, no_tls: true, pass_headers: [A, COOKIE] }`:               "logs in",
		`http_api { port: 1, no_tls: true, pass_headers: authorization }`:             "logs in",
		`http_api { port: 1, no_tls: true, pass_headers: nats-rollup }`:               "acts on",
		`http_api { port: 1, no_tls: true, pass_headers: Key }, callout_headers: key`: "callout_headers",

		`oidc { audience: nats, ` + rule + ` }`:                                      "needs an issuer",
		`oidc { issuer: "http://i", audience: nats, ` + rule + ` }`:                  "must be an https URL",
		`oidc { issuer: "https://i", ` + rule + ` }`:                                 "needs an audience",
		`oidc { ` + issuer + ` }`:                                                    "needs rules",
		`oidc: [ {` + issuer + `, ` + rule + `}, {` + issuer + `, ` + rule + `} ]`:   "two entries",
		`oidc { ` + issuer + `, rules: { account: B } }`:                             `account "B" is not`,
		`oidc { ` + issuer + `, rules: { claim: { a: b } } }`:                        "claim",
		`oidc { ` + issuer + `, rules: { claims: { a: [b, [c]] } } }`:                "needs a string",
		`oidc { ` + issuer + `, rules: { claims: { a: [] } } }`:                      "an empty list",
		`oidc { ` + issuer + `, rules: { claims: { a: { prefix: "" } } } }`:          "needs a string",
		`oidc { ` + issuer + `, rules: { claims: { a: { prefix: b, c: d } } } }`:     "needs a string",
		`oidc { ` + issuer + `, ` + rule + `, jwks_url: "http://i/keys" }`:           "jwks_url must be",
		`oidc { ` + issuer + `, ` + rule + `, jwks_url: "https://i", jwks_file: f }`: "keep one",
		`oidc { ` + issuer + `, rules: { permissions: { publish: "{{sub" } } }`:      "a placeholder has the form",
		`oidc { ` + issuer + `, rules: { permissions: { publish: "{{name()}}" } } }`: "only the name of a claim",
		`oidc { ` + issuer + `, ` + rule + `, jwks_file: missing }`:                  "no such file",
		`oidc { ` + issuer + `, ` + rule + `, jwks_file: empty }`:                    "no public key",
		`oidc { ` + issuer + `, ` + rule + `, ca_file: empty }`:                      "ca_file",
		`oidc { ` + issuer + `, ` + rule + `, token_file: missing }`:                 "no such file",

		`rate_limits { account: A }`:                        "limits nothing",
		`rate_limits { account: B, msgs: 1 }`:               `account "B" is not`,
		`rate_limits { account: A, msgs: -1 }`:              "msgs",
		`rate_limits { account: A, msgs: 1, burst: "1ms" }`: "burst must be between",
		`rate_limits: [ { msgs: 1 }, { bytes: 1 } ]`:        "two entries",
		`rate_limits: [ 5 ]`:                                "a list of blocks",
		`sender_info { account: A }`:                        "needs subjects",
		`sender_info { account: A, subjects: "a..b" }`:      "a..b",
		`sender_info { account: B, subjects: a }`:           `account "B" is not`,
	} {
		o, _, err := Parse("accounts { A {} }\nperegrine { "+block+" }", "f.conf", env)
		if err == nil {
			err = o.Complete()
		}
		if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(text, "f.conf:2:") {
			t.Errorf("%s: %v, want %q with its place", block, err, want)
		}
	}
	const operator = "trusted: OCW5ZSP5V6XOGLJVFHLQ2HTVZUN7QO5LNX7OHEC5HWZSY2NV3PFOCZXB\n"
	if _, _, err := Parse(operator+"peregrine { oidc { "+issuer+", rules: {} } }", "f.conf", env); !strings.Contains(fmt.Sprint(err),
		"oidc cannot be used together with operators") {
		t.Errorf("with an operator: %v", err)
	}
}
