package main

import (
	"bufio"
	"bytes"
	"fmt"
	"strconv"
)

// conn is a minimal NATS client on a blocking socket. It allocates nothing for a message.
type conn struct {
	socket
	in *bufio.Reader
}

// open connects as user, if there is one, and returns when a subscription to subject works.
func open(port int, user, subject string) *conn {
	s := dialSocket(port)
	c, login := &conn{s, bufio.NewReader(s)}, ""
	if user != "" {
		login = fmt.Sprintf(`,"user":%q,"pass":"p"`, user)
	}
	c.send(fmt.Appendf(nil, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true%s}\r\nSUB %s 1\r\n", login, subject))
	c.send(publishFrame(subject, "", ""))
	c.receive()
	return c
}

func publishFrame(subject, reply, payload string) []byte {
	if reply != "" {
		subject += " " + reply
	}
	return fmt.Appendf(nil, "PUB %s %d\r\n%s\r\n", subject, len(payload), payload)
}

func (c *conn) send(frame []byte) { must(c.Write(frame)) }

// receive reads the next message, which must be neither a status nor a JetStream error.
func (c *conn) receive() {
	for {
		line := bytes.TrimSpace(must(c.in.ReadSlice('\n')))
		switch {
		case bytes.HasPrefix(line, []byte("MSG ")), bytes.HasPrefix(line, []byte("HMSG ")):
			size := must(strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:])))
			body := must(c.in.Peek(size + 2))
			if bytes.HasPrefix(body, []byte("NATS/1.0 ")) || bytes.Contains(body, []byte(`"error"`)) {
				check(fmt.Errorf("unexpected answer %q", body))
			}
			must(c.in.Discard(len(body)))
			return
		case string(line) == "PING":
			c.send([]byte("PONG\r\n"))
		case !bytes.HasPrefix(line, []byte("INFO ")):
			check(fmt.Errorf("the server sent %q", line))
		}
	}
}
