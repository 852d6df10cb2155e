package websocket

import (
	"crypto/tls"
	"os"
	"strings"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
)

// reload changes the configuration file and notes the server's verdict.
func (s *seat) reload(old, new string) {
	s.t.Helper()
	file := s.ConfigFile()
	b, err := os.ReadFile(file)
	harness.Must(s.t, err)
	if !strings.Contains(string(b), old) {
		s.t.Fatalf("the configuration does not contain %q:\n%s", old, b)
	}
	harness.Must(s.t, os.WriteFile(file, []byte(strings.Replace(string(b), old, new, 1)), 0o600))
	const verdict = `(Reloaded server configuration|Failed to reload server configuration)`
	n := s.Log.Count(verdict)
	s.Signal(syscall.SIGHUP)
	s.AwaitCount(verdict, n+1)
}

// shown returns the certificate that a new connection gets.
func (s *seat) shown() []byte {
	s.t.Helper()
	nc := s.dial().(*tls.Conn)
	harness.Must(s.t, nc.Handshake())
	return nc.ConnectionState().PeerCertificates[0].Raw
}

// TestReloadOfCertificates: new connections get the new certificate and need one themselves
// if the new configuration says so. Old connections outlive a new certificate.
func TestReloadOfCertificates(t *testing.T) {
	first, client := certificate(t)
	second, newClient := certificate(t)
	compare(t, first, "", func(s *seat) {
		s.secure = client
		k, _ := s.open(request("/"))
		old := s.shown()
		s.reload(first, second)
		s.secure = newClient
		s.note("another certificate: %v", string(s.shown()) != string(old))
		_, _, err := k.read()
		harness.Must(s.t, err)
		k.talk("old connection", frame(0x82, hello))
		s.reload(second, strings.Replace(second, "tls {", "tls { verify: true,", 1))
		s.enter("with a certificate", "")
		s.secure = newClient.Clone()
		s.secure.Certificates = nil
		nc := s.dial()
		_, err = nc.Write([]byte(request("/")))
		if err == nil {
			_, err = nc.Read(make([]byte, 1))
		}
		s.note("without a certificate: %v", err)
	})
}

// TestReloadWithoutTLS: TLS cannot be taken away, and stays after the attempt.
func TestReloadWithoutTLS(t *testing.T) {
	block, client := certificate(t)
	compare(t, block, "", func(s *seat) {
		s.secure = client
		for _, instead := range []string{"", "no_tls: true", "compression: true\n" + block, "same_origin: true\n" + block} {
			s.reload(block, instead+"\n# end")
			s.note("%s: %v", strings.ReplaceAll(instead, block, "tls"),
				s.Log.Count(`Failed to reload server configuration: .*(not supported for [Ww]ebsocket|TLS configuration)`))
			s.enter("after it", "")
			s.reload(instead+"\n# end", block)
		}
	})
}
