package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"peregrine/internal/config/grammar"
)

// textMax is the largest file with certificates, a key or a JWT, in bytes. All public
// authorities together take less than one MiB.
const textMax = 16 << 20

// readText returns the content of a text file as UTF-8 without a byte order mark.
func (e Env) readText(path string) (string, error) {
	read := e.ReadFile
	if e.disk {
		read = func(path string) ([]byte, error) { return grammar.ReadFile(path, textMax) }
	}
	content, err := read(path)
	if err != nil {
		return "", err
	}
	if len(content) > textMax {
		return "", fmt.Errorf("%s: file is larger than %d bytes", path, textMax)
	}
	text, err := grammar.Decode(string(content))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// readPEM returns the content of a PEM file without blanks around its lines. Go
// finds a block only if its first line has no blanks before it.
func (e Env) readPEM(path string) ([]byte, error) {
	text, err := e.readText(path)
	if err != nil {
		return nil, err
	}
	return []byte(strings.Join(append(trimmedLines(text), ""), "\n")), nil
}

// trimmedLines returns the lines that are not empty, without blanks and byte order
// marks around them. Lines may end as on Unix or Windows.
func trimmedLines(text string) []string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i] = strings.TrimFunc(lines[i], func(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' })
	}
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}

const unparsedKey = "tls: failed to parse private key"

// explainPair adds the cause to Go's error about a certificate and its key, if
// the content of the files shows the cause.
func explainPair(files CertPair, cert, secret []byte, err error) error {
	why := notPEM(files.CertFile, cert)
	if why == "" {
		why = notPEM(files.KeyFile, secret)
	}
	switch {
	case why != "":
	case hasPassword(secret):
		// Since Go 1.27, the error goes on with a dump of the ASN.1 parser, which would hide the cause.
		if strings.HasPrefix(err.Error(), unparsedKey) {
			err = errors.New(unparsedKey)
		}
		why = fmt.Sprintf("%s has a password, and a server cannot be asked for it: remove it with openssl pkey -in %[1]s", files.KeyFile)
	default:
		if n := ownerOf(secret, cert); n > 1 {
			why = fmt.Sprintf("the key belongs to certificate %d of %s, which must be the first one", n, files.CertFile)
		}
	}
	if why == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, why)
}

// notPEM describes the real type of a file without PEM blocks. It returns "" if the
// file has a PEM block or its type is unknown.
func notPEM(path string, content []byte) string {
	block, _ := pem.Decode(content)
	switch {
	case block != nil:
		return ""
	case len(bytes.TrimSpace(content)) == 0:
		return path + " is empty"
	case bytes.HasPrefix(content, []byte{0x30, 0x82}), bytes.HasPrefix(content, []byte{0x30, 0x81}):
		return path + " is in a binary form (DER or PKCS #12), convert it to PEM"
	case bytes.Contains(content, []byte(`-----\n`)):
		return path + ` has the characters \n where lines should end`
	}
	return ""
}

// hasPassword reports whether the first private key is encrypted.
func hasPassword(secret []byte) bool {
	for block, rest := pem.Decode(secret); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			return block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED")
		}
	}
	return false
}

// ownerOf returns the number, from 1, of the certificate that belongs to the key,
// or 0 if none does.
func ownerOf(secret, certs []byte) int {
	n := 0
	for block, rest := pem.Decode(certs); block != nil; block, rest = pem.Decode(rest) {
		n++
		if _, err := tls.X509KeyPair(pem.EncodeToMemory(block), secret); err == nil {
			return n
		}
	}
	return 0
}

// unread returns a message with the number of certificates in a file that Go cannot
// read, or "" if it reads all.
func unread(path string, content []byte) string {
	all := bytes.Count(content, []byte("-----BEGIN CERTIFICATE-----")) + bytes.Count(content, []byte("-----BEGIN TRUSTED CERTIFICATE-----"))
	good := len(certificatesIn(content))
	if good >= all {
		return ""
	}
	return fmt.Sprintf("%d of the %d certificates in %s cannot be read and are not trusted", all-good, all, path)
}

// certificatesIn returns the certificates of a PEM file that can be read.
func certificatesIn(content []byte) []*x509.Certificate {
	var list []*x509.Certificate
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			list = append(list, cert)
		}
	}
	return list
}
