package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
)

var addresses atomic.Uint32

// OwnAddress returns a loopback address that no other test listens on. It is for a
// server that must restart on the same port: while the server is down, another
// server or client could get the port if it used the common address. Systems with
// a single loopback address return that address.
func OwnAddress() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	n := uint32(os.Getpid())<<8 + addresses.Add(1)&0xff
	return fmt.Sprintf("127.%d.%d.%d", 1+(n>>16)%254, n>>8&0xff, 1+n%254)
}

// FreePort returns a TCP port for a server that cannot choose one itself. It stays reserved until the test ends. The port is
// below the range from which Linux and macOS assign ports, so no other socket gets it while its server is stopped. Other callers
// see the reservation as a bound UDP port of the same number.
func FreePort(t testing.TB) int {
	t.Helper()
	const first, count = 12000, 14000
	for range 1000 {
		port := first + rand.IntN(count)
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		reservation, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		listener, err := net.Listen("tcp", address)
		if err != nil {
			reservation.Close()
			continue
		}
		listener.Close()
		t.Cleanup(func() { reservation.Close() })
		return port
	}
	t.Fatal("no port is free")
	return 0
}

// FreeAddress returns a host with a FreePort.
func FreeAddress(t testing.TB, host string) string {
	t.Helper()
	return net.JoinHostPort(host, strconv.Itoa(FreePort(t)))
}
