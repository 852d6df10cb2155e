package loop

import (
	"bytes"
	"crypto/tls"
	"reflect"
	"time"
	"unsafe"
)

// A tls.Conn keeps two buffers for its whole life: one of the size of the peer's
// hello, and one of the size of the largest record received so far. On an idle
// connection they take 3.5 KiB of 9 KiB; after a record of full size they take 18
// KiB more. crypto/tls never frees them, so the loop does: immediately while a
// connection receives little, and after a pause when it has received much.
// Buffers are never passed to another connection, because they contain decrypted
// data.
// The buffers are found by the name and type of their fields. If a version of Go
// has different fields, the memory is not freed, and TestTLSIdleKeepsNothing
// fails.
var (
	handshakeBuffer = fieldOfConn[bytes.Buffer]("hand")
	recordBuffer    = fieldOfConn[bytes.Buffer]("rawInput")
	plaintextReader = fieldOfConn[bytes.Reader]("input") // uses the memory of the record buffer
)

const (
	// restAfter is the length of the silence after which a connection's buffers are
	// freed. The loop notices the silence after at most twice this time.
	restAfter = time.Second
	// muchSaid is the number of reads without such a silence after which a connection
	// keeps its buffers.
	muchSaid = 8
)

// fieldOfConn returns the offset of the field with that name and type in a
// tls.Conn, or 0 if there is none. Fields of embedded structs are ignored,
// because their offset is relative to the embedded struct.
func fieldOfConn[T any](name string) uintptr {
	f, ok := reflect.TypeFor[tls.Conn]().FieldByName(name)
	if !ok || len(f.Index) != 1 || f.Type != reflect.TypeFor[T]() {
		return 0
	}
	return f.Offset
}

// letGo clears a field of a tls.Conn that no other goroutine uses, if the field
// contains no data. The field is then in the same state as in a new tls.Conn.
func letGo[T any, P interface {
	*T
	Len() int
}](conn *tls.Conn, offset uintptr) {
	if offset == 0 {
		return
	}
	if f := P(unsafe.Add(unsafe.Pointer(conn), offset)); f.Len() == 0 {
		var none T
		*f = none
	}
}

// heard is called after all input of a read was decrypted.
func (s *secure) heard(l *Loop) {
	if s.conn == nil {
		return
	}
	if s.said++; s.said < muchSaid {
		s.forget()
		return
	}
	if s.rest == nil {
		s.rest = new(Timer)
	}
	if !s.rest.Armed() && !s.c.closing {
		l.AfterFunc(s.rest, restAfter, s.doze)
	}
}

// doze frees the buffers if no input has arrived since the last call.
func (s *secure) doze() {
	if s.said > muchSaid {
		s.said = muchSaid
		s.c.loop.AfterFunc(s.rest, restAfter, s.doze)
		return
	}
	s.said = 0
	s.forget()
	s.countInput()
}

func (s *secure) forget() {
	letGo[bytes.Buffer](s.conn, handshakeBuffer)
	letGo[bytes.Buffer](s.conn, recordBuffer)
	letGo[bytes.Reader](s.conn, plaintextReader)
}
