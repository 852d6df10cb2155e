package httpapi

import (
	"bytes"
	"context"
	"errors"
	"os"
	"time"

	"peregrine/codec"
)

// message is a message of the client protocol.
type message struct {
	subject, reply string
	header, data   []byte // header is a whole block, or nil
}

// appendTo appends the PUB or HPUB frame.
func (m *message) appendTo(b []byte) []byte {
	var reply []byte
	if m.reply != "" {
		reply = []byte(m.reply)
	}
	if m.header == nil {
		return codec.AppendPub(b, []byte(m.subject), reply, m.data)
	}
	return codec.AppendHPub(b, []byte(m.subject), reply, m.header, m.data)
}

// answerIn returns a copy of the answer in a frame.
func answerIn(f *codec.Frame) (*message, error) {
	if code, _ := codec.HeaderStatus(f.Header()); string(code) == "503" && len(f.Body()) == 0 {
		return nil, errNoResponders
	}
	return &message{header: bytes.Clone(f.Header()), data: bytes.Clone(f.Body())}, nil
}

// pipe reads the frames of a session. One goroutine reads, and any may write.
type pipe struct {
	Session
	parser codec.Parser
	frame  codec.Frame
	buf    []byte // received bytes
	parsed int    // of buf
	// reserve, if set, gets each new size of buf first. The buffer then exceeds smallBody only for a larger frame.
	reserve func(size int) error
}

// A read buffer grows while reads fill it.
const readMin, readMax = 512, 64 << 10

const connectLine = `CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"lang":"http"}` + "\r\nPING\r\n"

// openPipe returns when the client has logged in.
func (a *API) openPipe(ctx context.Context, l *Login) (*pipe, error) {
	if a.leaving.Load() {
		return nil, errLeaving
	}
	s, err := a.host.Open(l)
	if err != nil {
		return nil, errNoSession
	}
	p := &pipe{Session: s, parser: codec.Parser{Side: codec.ClientSide, MaxControlLine: 1 << 20, MaxPayload: -1, HeadersOK: true}}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := p.confirm([]byte(connectLine)); err != nil {
		s.Close()
		return nil, err
	}
	return p, nil
}

// confirm sends lines that end with a PING, and waits for the PONG. It is for a session that gets no messages before.
func (p *pipe) confirm(lines []byte) error {
	_, _ = p.Write(lines) // if the server has closed the session, the reason can still be read
	for {
		switch f, err := p.next(nil); {
		case err != nil:
			return err
		case f.Op == codec.OpErr:
			return refusal(f.Arg)
		case f.Op == codec.OpPong:
			return nil
		}
	}
}

// next returns the next frame, which is valid until the next call. It answers PINGs itself. beforeRead, unless it is nil, runs
// whenever all received frames are used.
func (p *pipe) next(beforeRead func() error) (*codec.Frame, error) {
	for {
		n, err := p.parser.Next(p.buf[p.parsed:], &p.frame)
		p.parsed += n
		switch {
		case err != nil:
			return nil, err
		case n > 0 && p.frame.Op == codec.OpPing:
			_, _ = p.Write(codec.AppendPong(nil)) // an error shows at the next read
		case n > 0:
			return &p.frame, nil
		default:
			if beforeRead != nil {
				err = beforeRead()
			}
			if err == nil {
				err = p.fill()
			}
			if err != nil {
				return nil, err
			}
		}
	}
}

// fill reads more bytes behind the incomplete frame.
func (p *pipe) fill() error {
	rest := p.buf[p.parsed:]
	size := min(max(cap(p.buf), readMin), readMax)
	if len(p.buf) == size {
		size = min(4*size, readMax)
	}
	if p.reserve != nil {
		size = min(size, smallBody)
	}
	if size = max(size, p.parser.Need()); size <= len(rest) {
		size = 2 * len(rest)
	}
	if size != cap(p.buf) {
		if p.reserve != nil {
			rest = bytes.Clone(rest)
			p.buf, p.parsed = rest, 0
			p.frame = codec.Frame{} // nothing keeps the old buffer during a wait
			if err := p.reserve(size); err != nil {
				return err
			}
		}
		p.buf = append(make([]byte, 0, size), rest...)
	} else if p.parsed > 0 {
		p.buf = p.buf[:copy(p.buf, rest)]
	}
	p.parsed = 0
	n, err := p.Read(p.buf[len(p.buf):cap(p.buf)])
	p.buf = p.buf[:len(p.buf)+n]
	if len(p.buf) == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		p.buf = nil // the session is idle
	}
	return err
}

// interrupt makes the present read return.
func (p *pipe) interrupt() { _ = p.SetReadDeadline(time.Unix(1, 0)) }

// nextUntil is next with a deadline, and for a pipe that is interrupted when ctx ends. The frame is nil at the deadline.
func (p *pipe) nextUntil(ctx context.Context, deadline func() time.Time, beforeRead func() error) (*codec.Frame, error) {
	f, err := p.next(func() error {
		if err := beforeRead(); err != nil {
			return err
		}
		if err := p.SetReadDeadline(deadline()); err != nil {
			return err
		}
		return ctx.Err() // the new deadline may have replaced that of an interruption
	})
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, ctx.Err()
	case err == nil && f.Op == codec.OpErr:
		return nil, refusal(f.Arg)
	}
	return f, err
}

func isMessage(f *codec.Frame) bool { return f != nil && (f.Op == codec.OpMsg || f.Op == codec.OpHMsg) }
