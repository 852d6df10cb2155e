package httpauth

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// tlsListeners has the log line of each listener. Those of the NATS protocol send INFO before the handshake.
var tlsListeners = map[string]bool{
	`client connections on `: true, `route connections on `: false, `gateways connections on `: false, `leafnode connections on `: true,
	`websocket clients on wss://`: false, `MQTT clients on tls://`: false, `HTTP requests on https://`: false,
}

// shown returns the certificate that a listener shows.
func shown(t *testing.T, address string, afterInfo bool) (der []byte) {
	t.Helper()
	c := harness.Value(net.Dial("tcp", address))
	defer c.Close()
	harness.Must(t, c.SetDeadline(time.Now().Add(harness.Patience)))
	if afterInfo {
		harness.Value(bufio.NewReader(c).ReadString('\n'))
	}
	secure := tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	if err := secure.Handshake(); err != nil {
		t.Fatalf("%s: %v", address, err)
	}
	return secure.ConnectionState().PeerCertificates[0].Raw
}

func TestRenewedCertificatesAreTakenUp(t *testing.T) {
	t.Parallel()
	// Kubernetes keeps the files of a secret behind one link, and swaps that.
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	swap := func() (der []byte) {
		newCert, _ := harness.Certificate(t)
		harness.Must(t, os.Symlink(filepath.Dir(newCert), filepath.Join(dir, "..tmp")))
		harness.Must(t, os.Rename(filepath.Join(dir, "..tmp"), filepath.Join(dir, "..data")))
		block, _ := pem.Decode(harness.Value(os.ReadFile(newCert)))
		return block.Bytes
	}
	first := swap()
	harness.Must(t, os.Symlink("..data/cert.pem", cert))
	harness.Must(t, os.Symlink("..data/key.pem", key))
	s := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", fmt.Sprintf(withStore+`server_name: S, https: "127.0.0.1:-1"
		%[1]s
		websocket { %[2]s }, mqtt { %[2]s }, leafnodes { %[2]s }
		peregrine { watch_certificates: true, http_api { %[2]s } }`,
		fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 50 }", cert, key),
		fmt.Sprintf(`listen: "127.0.0.1:-1", tls { cert_file: %q, key_file: %q, timeout: 50 }`, cert, key))))
	links := harness.Start(t, harness.Peregrine, "-m", "-1", "-c", harness.File(t, "links.conf", fmt.Sprintf(
		"cluster { name: A, %[1]s }, gateway { name: A, %[1]s }, peregrine { watch_certificates: true, %[2]s }",
		fmt.Sprintf(`listen: "127.0.0.1:-1", tls { cert_file: %q, key_file: %q, timeout: 50 }`, cert, key), api)))
	expect := func(what string, der []byte) {
		t.Helper()
		for line := range tlsListeners {
			server, afterInfo := s, tlsListeners[line]
			if line[0] == 'r' || line[0] == 'g' {
				server = links
			}
			same(t, what+": "+line, bytes.Equal(shown(t, server.Await(`Listening for ` + line + `(\S+)`)[1], afterInfo), der), true)
		}
		same(t, what+": monitoring", bytes.Equal(shown(t, s.Await(`https monitor on (\S+)`)[1], false), der), true)
	}
	await := func(pattern string, n int) {
		s.AwaitCount(pattern, n)
		links.AwaitCount(pattern, n)
	}
	const renewed = "Renewed certificates are in use"
	expect("at the start", first)
	nc := harness.Connect(t, s, nats.Secure(&tls.Config{InsecureSkipVerify: true}), nats.NoReconnect())

	second := swap()
	await(renewed, 1)
	expect("after the swap", second)

	newCert, newKey := harness.Certificate(t)
	harness.Must(t, os.Rename(newCert, cert))
	await(`\[WRN\] The old certificate stays in use: .*does not match`, 1)
	expect("with the old key", second)
	harness.Must(t, os.Rename(newKey, key))
	await(renewed, 2)
	pair := harness.Value(tls.LoadX509KeyPair(cert, key))
	expect("with the new key", pair.Certificate[0])

	harness.Flush(t, nc)
	series := fmt.Sprintf("peregrine_certificate_file_expiry_timestamp_seconds{file=%q}", cert)
	same(t, "the end in the metrics", siteOf(t, links).metric(series), float64(pair.Leaf.NotAfter.Unix()))
}
