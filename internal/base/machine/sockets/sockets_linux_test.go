package sockets

import (
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/memory"
)

// connector returns a function that opens connections within b. At the end, all reservations must return.
func connector(t *testing.T, b *memory.Budget) func() (server *conn, client net.Conn) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(err)
	PrepareListener(b, l)
	l = NewSet(b).Listener(l, 1000)
	t.Cleanup(func() {
		l.Close()
		for end := time.Now().Add(time.Minute); b.Pool(memory.Connections).Used() != 0 && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
		for _, u := range b.Usage() {
			if u.Bytes != 0 {
				t.Errorf("left: %+v", u)
			}
		}
	})
	return func() (*conn, net.Conn) {
		client, err := net.Dial("tcp", l.Addr().String())
		must(err)
		server, err := l.Accept()
		must(err)
		t.Cleanup(func() {
			server.Close()
			client.Close()
		})
		return server.(*conn), client
	}
}

// transfer closes the sender right after its last write.
func transfer(t *testing.T, from, to net.Conn) {
	const size = 8 << 20
	go func() {
		from.Write(make([]byte, size))
		from.Close()
	}()
	to.SetReadDeadline(time.Now().Add(time.Minute))
	if n, err := io.Copy(io.Discard, to); n != size || err != nil {
		t.Errorf("%d of %d bytes have arrived: %v", n, size, err)
	}
}

func TestUnreadSocketsStayWithinTheirShare(t *testing.T) {
	const connections = 100
	b := memory.New(24<<20, true)
	connect := connector(t, b)
	data := make([]byte, 1<<20)
	var held int64
	for range connections {
		server, client := connect()
		for _, c := range []net.Conn{server, client} {
			c.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
			c.Write(data)
		}
		held += outputBytes(server.socket.fd)
		if server.socket.input.size > 0 { // the kernel has SO_BUF_LOCK
			held += inputBytes(server.socket.fd)
		}
	}
	if most := b.SocketShare() + connections*(sendBase+receiveBase+kernelBytes); held > most {
		t.Errorf("the kernel holds %d bytes, want at most %d", held, most)
	}
	server, client := connect()
	transfer(t, server, client)
	server, client = connect()
	transfer(t, client, server)
}

func TestBuffersGrowWhileMemoryIsFree(t *testing.T) {
	server, client := connector(t, memory.New(1<<30, true))()
	transfer(t, client, server)
	if size := server.socket.input.size; size > 0 && size < 1<<20 {
		t.Errorf("the receive buffer has %d bytes", size)
	}
	window, err := unix.GetsockoptInt(server.socket.fd, unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP)
	if int64(window) < server.socket.input.size/8 {
		t.Errorf("the largest window has %d bytes: %v", window, err)
	}
	if room := server.socket.Room(4 << 20); room < 4<<20 {
		t.Errorf("%d bytes may be sent", room)
	}
}
