package config

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// memoryFiles is an Env whose files are in memory.
func memoryFiles(files map[string]string) Env {
	return Env{ReadFile: func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}}
}

func readTestdata(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/files/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// asNotepad returns text in UTF-16LE with a byte order mark.
func asNotepad(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

// A file without an end, or a wrong one, costs little memory.
func TestLargePEMFile(t *testing.T) {
	for text, env := range map[string]Env{
		`tls { cert_file: "/dev/zero", key_file: "/dev/zero" }`: {},
		`operator: "/dev/zero"`:                                 {},
		`tls { cert_file: c, key_file: c }`:                     memoryFiles(map[string]string{"c": strings.Repeat("-", textMax+1)}),
	} {
		if _, _, err := Parse(text, "n.conf", env); err == nil || !strings.Contains(err.Error(), ": file is larger than 16777216 bytes") {
			t.Errorf("%s: %.200v", text, err)
		}
	}
}

// TestCertificateDates: a start and a check name certificates that peers refuse because of
// their dates.
func TestCertificateDates(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	day := 24 * time.Hour
	for _, c := range []struct {
		from, to time.Duration // from now
		want     []string
	}{
		{-day, day, nil},
		{-2 * day, -day, []string{"the certificate in cert.pem expired on ", "all certificates in cert.pem have expired"}},
		{day, 2 * day, []string{"the certificate in cert.pem is valid from "}},
	} {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(c.from), NotAfter: time.Now().Add(c.to)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		env := memoryFiles(map[string]string{
			"cert.pem": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
			"key.pem":  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})),
		})
		o, _, err := Parse("tls { cert_file: cert.pem, key_file: key.pem, ca_file: cert.pem }", "n.conf", env)
		if err != nil {
			t.Fatal(err)
		}
		if len(o.Advice) != len(c.want) {
			t.Errorf("from %v to %v: advice %v, want %q", c.from, c.to, o.Advice, c.want)
			continue
		}
		for i, a := range o.Advice {
			if !strings.HasPrefix(a.Text, c.want[i]) {
				t.Errorf("from %v to %v: advice %q, want %q", c.from, c.to, a.Text, c.want[i])
			}
		}
	}
}

// TestPEMFiles: certificates and keys are read as editors save them, and what cannot
// be read is told with its cause.
func TestPEMFiles(t *testing.T) {
	ca, cert, key := readTestdata(t, "ca.pem"), readTestdata(t, "cert.pem"), readTestdata(t, "key.pem")
	const mark = "\uFEFF"
	damaged := strings.Replace(ca, "MII", "MIJ", 1)
	block, _ := pem.Decode([]byte(cert))
	secret := "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"
	old := "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAAAA\n-----END EC PRIVATE KEY-----\n"
	const pair = "n.conf:1:0: error parsing X509 certificate/key pair: tls: "
	const password = " has a password, and a server cannot be asked for it: remove it with openssl pkey -in key.pem"
	for _, c := range []struct {
		what, cert, key, ca string
		authorities         int
		advice, err         string
	}{
		{"as they are", cert, key, ca, 1, "", ""},
		{"marks", mark + cert, mark + key, mark + ca + ca, 2, "", ""},
		{"UTF-16", asNotepad(cert), asNotepad(key), asNotepad(ca), 1, "", ""},
		{"two marked files in one", mark + cert + mark + ca, key, mark + ca + mark + ca, 2, "", ""},
		{"indented, as in YAML", "  " + strings.ReplaceAll(cert, "\n", "\r\n  "), key, "\t" + strings.ReplaceAll(ca, "\n", "\n\t"), 1, "", ""},
		{"line ends of old Macs", strings.ReplaceAll(cert, "\n", "\r"), key, ca, 1, "", ""},
		{"one authority damaged", cert, key, damaged + ca, 1,
			"n.conf:1:0: 1 of the 2 certificates in ca.pem cannot be read and are not trusted", ""},
		{"wrong order", ca + cert, key, ca, 0, "",
			pair + "private key does not match public key: the key belongs to certificate 2 of cert.pem, which must be the first one"},
		{"another key", cert, readTestdata(t, "other-key.pem"), ca, 0, "", pair + "private key does not match public key"},
		{"password", cert, secret, ca, 0, "", pair + "failed to parse private key: key.pem" + password},
		{"password, old form", cert, old, ca, 0, "", pair + "failed to parse private key: key.pem" + password},
		{"binary", string(block.Bytes), key, ca, 0, "",
			pair + "failed to find any PEM data in certificate input: cert.pem is in a binary form (DER or PKCS #12), convert it to PEM"},
		{"line ends as text", strings.ReplaceAll(cert, "\n", `\n`), key, ca, 0, "",
			pair + `failed to find any PEM data in certificate input: cert.pem has the characters \n where lines should end`},
		{"empty", cert, key, " ", 0, "", "n.conf:1:0: failed to parse root ca certificate: ca.pem is empty"},
	} {
		env := memoryFiles(map[string]string{"cert.pem": c.cert, "key.pem": c.key, "ca.pem": c.ca})
		o, _, err := Parse("tls { cert_file: cert.pem, key_file: key.pem, ca_file: ca.pem }", "n.conf", env)
		if c.err != "" {
			if err == nil || strings.TrimSpace(err.Error()) != c.err {
				t.Errorf("%s: %v, want %s", c.what, err, c.err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.what, err)
			continue
		}
		advice := ""
		for _, a := range o.Advice {
			advice += a.String()
		}
		if n := len(o.TLS.AuthorityList()); n != c.authorities || advice != c.advice {
			t.Errorf("%s: %d authorities, advice %q", c.what, n, advice)
		}
		if all, err := o.TLS.Certificates(); err != nil || len(all) != 1 {
			t.Errorf("%s: %v, %v", c.what, all, err)
		}
	}
}

// TestOperatorFile: an operator's JWT is read as editors save it.
func TestOperatorFile(t *testing.T) {
	token := strings.TrimSpace(bareToken(readTestdata(t, "operator.jwt")))
	decorated := "-----BEGIN NATS OPERATOR JWT-----\n" + token + "\n------END NATS OPERATOR JWT------\n"
	for what, content := range map[string]string{
		"bare": token, "decorated": decorated, "mark": "\uFEFF" + decorated, "bare with a mark": "\uFEFF" + token + "\r\n",
		"UTF-16": asNotepad(decorated), "CRLF": strings.ReplaceAll(decorated, "\n", "\r\n"), "CR": strings.ReplaceAll(decorated, "\n", "\r"),
	} {
		o, err := memoryFiles(map[string]string{"op.jwt": content}).operatorJWT("op.jwt")
		if err != nil || o.Token != token {
			t.Errorf("%s: %v, %v", what, o, err)
		}
	}
	if _, err := memoryFiles(map[string]string{"op.jwt": "\n"}).operatorJWT("op.jwt"); err == nil || err.Error() != "op.jwt is empty" {
		t.Error(err)
	}
}

// TestUnquoted: what a password without quotes is read as, and what to do about it.
func TestUnquoted(t *testing.T) {
	env := memoryFiles(nil)
	env.LookupEnv = func(name string) (string, bool) { return "12345", name == "PW" }
	for value, want := range map[string]string{
		"12345":                "integer: put it in quotes",
		"0123":                 "integer: put it in quotes",
		"10k":                  "integer: put it in quotes",
		"1.5":                  "decimal number: put it in quotes",
		"true":                 "boolean: put it in quotes",
		"off":                  "boolean: put it in quotes",
		"2016-05-04T18:53:41Z": "date: put it in quotes",
		"$PW":                  `integer: put quotes into the environment's PW: PW='"…"'`,
	} {
		_, _, err := Parse("authorization { user: app, password: "+value+" }", "n.conf", env)
		if err == nil || !strings.Contains(err.Error(), "password: expected string, got "+want+"\n") {
			t.Errorf("%s: %v", value, err)
		}
		if err != nil && strings.Contains(err.Error(), "12345") {
			t.Errorf("%s: the password is in the message %v", value, err)
		}
	}
	_, _, err := Parse(`max_connections: "5"`, "n.conf", env)
	if err == nil || !strings.Contains(err.Error(), "expected integer, got string: leave the quotes out") {
		t.Error(err)
	}
}
