package loop

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// nameServer answers every question for IPv4 addresses with the given ones, until the test ends. It returns a resolver that asks it.
func nameServer(t *testing.T, addresses ...net.IP) *net.Resolver {
	t.Helper()
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	go func() {
		b := make([]byte, 512)
		for {
			n, from, err := socket.ReadFrom(b)
			if err != nil {
				return
			}
			const header = 12
			end := header // of the question: labels, type and class
			for end < n && b[end] != 0 {
				end += int(b[end]) + 1
			}
			end += 5
			if end > n {
				continue
			}
			answer := append([]byte(nil), b[:end]...)
			binary.BigEndian.PutUint16(answer[2:], 0x8180) // an answer without an error
			copy(answer[6:], make([]byte, 6))
			if binary.BigEndian.Uint16(b[end-4:]) == 1 {
				binary.BigEndian.PutUint16(answer[6:], uint16(len(addresses)))
				for _, ip := range addresses {
					answer = append(answer, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4) // the name of the question, no lifetime, 4 bytes
					answer = append(answer, ip.To4()...)
				}
			}
			_, _ = socket.WriteTo(answer, from)
		}
	}()
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", socket.LocalAddr().String())
	}}
}

// Dial begins with any address of a name, and goes on to the others if it cannot connect.
func TestDialSpreads(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	_, port, err := net.SplitHostPort(server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	names := nameServer(t, net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 3))
	begins := make(map[string]int)
	for range 100 { // one address is never the first with a probability of 1e-17
		var tried []string
		d := &net.Dialer{Resolver: names, Control: func(_, address string, _ syscall.RawConn) error {
			tried = append(tried, address)
			if address != server.Addr().String() {
				return errors.New("nobody is there")
			}
			return nil
		}}
		fd, peer, err := Dial(ctx, d, "hub.example.:"+port)
		if err != nil {
			t.Fatalf("%v after %q", err, tried)
		}
		CloseFD(fd)
		if peer.String() != server.Addr().String() {
			t.Fatalf("connected with %v", peer)
		}
		begins[tried[0]]++
	}
	if len(begins) != 3 {
		t.Errorf("the first address: %v", begins)
	}
}
