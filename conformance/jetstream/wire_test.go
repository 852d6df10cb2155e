package jetstream

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"peregrine/conformance/harness"
)

// wire is a client that keeps messages exactly as they came, headers included.
type wire struct {
	conn   net.Conn
	boxes  sync.Map // *box by sid
	pongs  chan struct{}
	errors chan string // -ERR lines
	sids   int
}

// frame is one message. Its header is the whole block, empty if there is none.
type frame struct{ subject, reply, header, body string }

// box is a subscription with the messages that nobody has taken yet.
type box struct {
	sid     int
	subject string
	frames  chan frame
	got     []frame // that a script has taken
}

// dialWire connects to a server and logs in.
func dialWire(addr, user string) (*wire, error) {
	conn, err := net.DialTimeout("tcp", addr, *patience)
	if err != nil {
		return nil, err
	}
	w := &wire{conn: conn, pongs: make(chan struct{}, 1), errors: make(chan string, 16)}
	go w.read()
	login := fmt.Sprintf(`"user":%q,"pass":%[1]q`, user)
	w.say("%s", harness.ConnectLine(`"headers":true,"no_responders":true`, login, `"lang":"wire","version":"1"`))
	return w, w.sync()
}

// say writes to the server. A lost connection shows when answers are missing.
func (w *wire) say(format string, args ...any) { _, _ = fmt.Fprintf(w.conn, format, args...) }

// sync waits until the server has read everything that was said.
func (w *wire) sync() error {
	w.say("PING\r\n")
	select {
	case <-w.pongs:
		return nil
	case <-time.After(*patience):
		return fmt.Errorf("no PONG from %s", w.conn.RemoteAddr())
	}
}

// subscribe returns a new box. Its capacity exceeds what any script leaves in it.
func (w *wire) subscribe(subject, queue string) *box {
	w.sids++
	b := &box{sid: w.sids, subject: subject, frames: make(chan frame, 1<<14)}
	w.boxes.Store(b.sid, b)
	w.say("SUB %s %s %d\r\n", subject, queue, b.sid)
	return b
}

func (w *wire) unsubscribe(b *box) { w.say("UNSUB %d\r\n", b.sid) }

// publish sends a message; header has lines that end in \r\n, or nothing.
func (w *wire) publish(subject, reply, header, body string) {
	if header != "" {
		header = "NATS/1.0\r\n" + header + "\r\n"
	}
	w.publishBlock(subject, reply, header, body)
}

// publishBlock is publish with a whole header block, or none.
func (w *wire) publishBlock(subject, reply, header, body string) {
	if header == "" {
		w.say("PUB %s %s %d\r\n%s\r\n", subject, reply, len(body), body)
		return
	}
	w.say("HPUB %s %s %d %d\r\n%s%s\r\n", subject, reply, len(header), len(header)+len(body), header, body)
}

func (w *wire) read() {
	in := bufio.NewReaderSize(w.conn, 1<<16)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		switch fields[0] {
		case "PING":
			w.say("PONG\r\n")
		case "PONG":
			w.pongs <- struct{}{}
		case "-ERR":
			select {
			case w.errors <- strings.TrimSpace(line):
			default:
			}
		case "MSG", "HMSG":
			if !w.take(in, fields) {
				return
			}
		}
	}
}

// take reads the rest of a message whose control line has these fields.
func (w *wire) take(in io.Reader, fields []string) bool {
	sizes := 1
	if fields[0] == "HMSG" {
		sizes = 2
	}
	end := len(fields) - sizes
	size, _ := strconv.Atoi(fields[len(fields)-1])
	block := make([]byte, size+2)
	if _, err := io.ReadFull(in, block); err != nil {
		return false
	}
	f := frame{subject: fields[1], body: string(block[:size])}
	if end == 4 {
		f.reply = fields[3]
	}
	if sizes == 2 {
		n, _ := strconv.Atoi(fields[end])
		f.header, f.body = f.body[:n], f.body[n:]
	}
	sid, _ := strconv.Atoi(fields[2])
	if b, ok := w.boxes.Load(sid); ok {
		b.(*box).frames <- f
	}
	return true
}
