package harness

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// Peer is a server whose lines the test writes.
type Peer struct {
	t *testing.T
	net.Conn
	In *bufio.Reader
}

// NewPeer returns the peer at the other end of c.
func NewPeer(t *testing.T, c net.Conn) *Peer {
	t.Helper()
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(Patience)); err != nil {
		t.Fatal(err)
	}
	return &Peer{t, c, bufio.NewReader(c)}
}

// Send writes lines.
func (p *Peer) Send(format string, args ...any) {
	p.t.Helper()
	if _, err := fmt.Fprintf(p, format, args...); err != nil {
		p.t.Fatal(err)
	}
}

// ConnectLine returns the CONNECT of a client that wants no +OK. Each text has further members, such as `"headers":true`.
func ConnectLine(members ...string) string {
	return "CONNECT {" + strings.Join(append([]string{`"verbose":false`}, members...), ",") + "}\r\n"
}

// Connect sends a ConnectLine.
func (p *Peer) Connect(members ...string) {
	p.t.Helper()
	p.Send("%s", ConnectLine(members...))
}

// Flush sends a PING and waits for the PONG. It skips the lines before it.
func (p *Peer) Flush() {
	p.t.Helper()
	p.Send("PING\r\n")
	p.Await("PONG")
}

// Next returns the next line other than PING, which it answers, or the error. The payload of a message follows its line.
func (p *Peer) Next() string {
	p.t.Helper()
	for {
		line, err := p.In.ReadString('\n')
		if err != nil {
			return fmt.Sprint(err)
		}
		line = strings.TrimRight(line, "\r\n")
		if line == "PING" {
			_, _ = io.WriteString(p, "PONG\r\n") // if the other side has closed, its last lines are still to be read
			continue
		}
		if len(line) > 4 && line[1:5] == "MSG " {
			var size int
			if _, err := fmt.Sscan(line[strings.LastIndexByte(line, ' ')+1:], &size); err != nil {
				p.t.Fatal(err)
			}
			payload := make([]byte, size+2)
			if _, err := io.ReadFull(p.In, payload); err != nil {
				p.t.Fatal(err)
			}
			line += " " + strings.TrimSpace(string(payload))
		}
		return line
	}
}

// Ended reports whether Next has returned an error instead of line. Ids of servers may contain EOF, too.
func Ended(line string) bool { return line == io.EOF.Error() || strings.Contains(line, "read tcp") }

// Await returns the next line that begins with prefix.
func (p *Peer) Await(prefix string) string {
	p.t.Helper()
	for {
		line := p.Next()
		if strings.HasPrefix(line, prefix) {
			return line
		}
		if Ended(line) {
			p.t.Fatalf("no %q: %s", prefix, line)
		}
	}
}

// End waits until the other side has closed the connection.
func (p *Peer) End() {
	p.t.Helper()
	if _, err := io.Copy(io.Discard, p.In); errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatal("the connection stays open")
	}
}

// Dial returns the peer of a server at an address.
func Dial(t *testing.T, address string) *Peer {
	t.Helper()
	c, err := net.DialTimeout("tcp", address, Patience)
	if err != nil {
		t.Fatal(err)
	}
	return NewPeer(t, c)
}
