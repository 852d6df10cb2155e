package server

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"peregrine/jetstream"
)

// noticeHook is a log that calls a function at each notice, while the caller waits.
type noticeHook struct {
	quietLog
	notice func(line string)
}

func (l *noticeHook) Noticef(format string, args ...any) { l.notice(fmt.Sprintf(format, args...)) }

func TestClientPortOpensLast(t *testing.T) {
	// The port stays occupied until the other parts have theirs, so an earlier attempt to open it fails the start.
	holder, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close()
	o := DefaultOptions()
	o.Host, o.Port, o.Loops, o.NewEngine = "127.0.0.1", holder.Addr().(*net.TCPAddr).Port, 1, newEngine
	o.JetStream = &jetstream.Options{Dir: t.TempDir()}
	o.WebSocket = &WebSocketOptions{Host: "127.0.0.1", Port: -1}
	var s *Server
	log := &noticeHook{notice: func(line string) {
		if strings.HasPrefix(line, "Listening for websocket") {
			if s.Ready() || s.jetStream.Load() == nil {
				t.Errorf("ready: %v, JetStream: %v", s.Ready(), s.jetStream.Load())
			}
			_ = holder.Close()
		}
	}}
	if s, err = New(o, log); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown()
	connect(t, s)
	if !s.Ready() || s.info.Load().Port != o.Port {
		t.Errorf("ready: %v, port in INFO: %d", s.Ready(), s.info.Load().Port)
	}
}
