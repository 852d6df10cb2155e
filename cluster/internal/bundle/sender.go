package bundle

import (
	"sync"
	"sync/atomic"
)

// Sender numbers the lines of the control connection, and tells the loops which marks their messages need.
type Sender struct {
	loops     []senderLoop
	dataConns int
	wake      func()

	newest atomic.Uint64 // number of the last line; written under mu

	mu    sync.Mutex // guards the rest
	lines []byte     // not taken yet, with the marks of barriers
	conns Conns      // the barriers in lines wait for these
	open  bool
	due   bool // Take has something to return, and wake is called or waits for Open
}

// senderLoop is the state of one loop, which owns it.
type senderLoop struct {
	conn   int
	marked uint64 // number of the loop's last mark
	used   bool   // a message follows the loop's last DrainFlushed
	_      [64]byte
}

// NewSender returns a sender for so many loops and data connections. wake makes the loop of the control connection call Take. It must
// not wait.
//
// The first number stands for the earlier output of the control connection, so all messages wait for Open.
func NewSender(loops, conns int, wake func()) *Sender {
	s := &Sender{loops: make([]senderLoop, loops), dataConns: conns, wake: wake, due: true}
	for i := range s.loops {
		s.loops[i].conn = i % conns
	}
	s.newest.Store(1)
	return s
}

// AvoidOwners gives a loop another connection if it owns its own. Its marks would overtake the messages of other loops that wait in
// its mailbox, and so end a barrier early. AvoidOwners precedes the first Message.
func (s *Sender) AvoidOwners(owner func(conn int) (loop int)) {
	for i := range s.loops {
		l := &s.loops[i]
		for left := s.dataConns; left > 0 && owner(l.conn) == i; left-- {
			l.conn = (l.conn + 1) % s.dataConns
		}
	}
}

// Open is called when the queue of the control connection has all output that loops have sent there directly.
func (s *Sender) Open() {
	s.mu.Lock()
	s.open = true
	s.mu.Unlock()
	s.wake()
}

// Message returns the data connection for the next message of a loop, on that loop. If after is not 0, a mark with that number
// must precede the message.
func (s *Sender) Message(loop int) (conn int, after uint64) {
	l := &s.loops[loop]
	l.used = true
	if newest := s.newest.Load(); newest != l.marked {
		l.marked, after = newest, newest
	}
	return l.conn, after
}

// Line adds the line that appendLine appends. Any goroutine may call it. appendLine runs under the lock.
func (s *Sender) Line(appendLine func(dst []byte) []byte) {
	s.mu.Lock()
	s.lines = appendLine(s.lines)
	s.newest.Add(1)
	s.unlockAndWake()
}

// Barrier adds a line, which may be empty, as a barrier for some connections. Any goroutine may call it.
func (s *Sender) Barrier(conns Conns, line []byte) {
	s.mu.Lock()
	s.lines = append(Mark{s.newest.Add(1), conns}.Append(s.lines), line...)
	s.conns |= conns
	s.unlockAndWake()
}

// Drain puts the flushed messages of a loop ahead of the later ones of all loops. It runs on that loop. Its barrier can overtake
// messages that the loop has not flushed yet, which may also be from earlier turns.
func (s *Sender) Drain(loop int) {
	if l := &s.loops[loop]; l.used {
		s.Barrier(1<<l.conn, nil)
	}
}

// DrainFlushed is Drain for a loop that has flushed all its messages.
func (s *Sender) DrainFlushed(loop int) {
	s.Drain(loop)
	s.loops[loop].used = false
}

// Undrained reports whether a loop has sent a message since its last DrainFlushed. It runs on that loop.
func (s *Sender) Undrained(loop int) bool { return s.loops[loop].used }

func (s *Sender) unlockAndWake() {
	wake := !s.due
	s.due = true
	s.mu.Unlock()
	if wake {
		s.wake()
	}
}

// Take returns the next bytes for the control connection, or nil. Each connection in conns must get a mark with the number after.
// The caller owns control. spare is the result of an earlier call, or nil.
func (s *Sender) Take(spare []byte) (control []byte, conns Conns, after uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.open || !s.due {
		return nil, 0, 0
	}
	after = s.newest.Load()
	control = Mark{Number: after}.Append(s.lines)
	conns = s.conns
	s.lines = spare[:0]
	s.conns = 0
	s.due = false
	return control, conns, after
}
