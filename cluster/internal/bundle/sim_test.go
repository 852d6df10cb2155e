package bundle

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
)

// The simulation runs one direction of a route. Loops publish, subscribe and flush in random steps, one connection is much slower than
// the others, and what the receiving loops handle takes effect only when they flush. A history checks I1 to I5.

// event is a message or a line. On a connection it is 'e' and its index, u32.
type event struct {
	kind  string
	loop  int
	needs []int // these events must take effect first
	done  bool
}

const eventBytes = 5

// simLoop is a loop of the sending server.
type simLoop struct {
	buffered map[int][]byte // output of this turn, by connection
	messages []int          // of this turn
	flushed  []int          // messages of earlier turns
	last     int            // its last message, or -1
	settled  bool           // it has finished a turn since the start of the bundle
	redrain  bool
}

// simConn is a connection with its loop on the receiving server.
type simConn struct {
	bytes   []byte
	held    bool
	handled []int    // in this turn
	flushed []func() // run after this turn
}

// fault takes one rule out.
type fault string

const (
	noFault       fault = ""
	noMarks       fault = "messages do not wait for lines"
	noBarriers    fault = "barriers do not wait for messages"
	noDrain       fault = "a publisher changes its loop at once"
	earlyOpen     fault = "data connections do not wait for the earlier messages"
	earlyComplete fault = "lines count before the flush of their loop"
	earlyWait     fault = "messages count before the flush of their loop"
	noAffinity    fault = "a loop changes its connection"
)

type sim struct {
	rng      *rand.Rand
	fault    fault
	sender   *Sender
	receiver *Receiver
	loops    []simLoop
	conns    map[int]*simConn
	slow     int
	started  bool
	opened   bool
	due      bool
	events   []event
	ordered  []int // events that all later messages need: the last line, and the messages of drained loops
	lastLine int
	err      error
}

func newSim(seed uint64, f fault) *sim {
	s := &sim{rng: rand.New(rand.NewPCG(seed, 0)), fault: f, conns: map[int]*simConn{Control: {}}, lastLine: -1}
	n := 2 + s.rng.IntN(3)
	s.loops, s.slow = make([]simLoop, 2+s.rng.IntN(6)), s.rng.IntN(n+1)-1
	for i := range s.loops {
		s.loops[i] = simLoop{buffered: map[int][]byte{}, last: -1}
	}
	for i := range n {
		s.conns[i] = new(simConn)
	}
	s.sender = NewSender(len(s.loops), n, func() { s.due = true })
	s.receiver = NewReceiver(n, func(conn int) {
		if !s.conns[conn].held {
			s.err = fmt.Errorf("connection %d is woken twice", conn)
		}
		s.conns[conn].held = false
	})
	return s
}

func (s *sim) add(e event) (index int, encoded []byte) {
	e.needs = slices.DeleteFunc(e.needs, func(i int) bool { return i < 0 || s.events[i].done })
	s.events = append(s.events, e)
	return len(s.events) - 1, binary.LittleEndian.AppendUint32([]byte{'e'}, uint32(len(s.events)-1))
}

func (s *sim) publish(loop int) {
	l := &s.loops[loop]
	index, b := s.add(event{kind: "message", loop: loop, needs: append([]int{l.last, s.lastLine}, s.ordered...)})
	conn := Control
	if s.started {
		var after uint64
		conn, after = s.sender.Message(loop)
		if s.fault == noAffinity {
			conn, after = s.rng.IntN(len(s.conns)-1), s.sender.newest.Load()
		}
		if after != 0 && s.fault != noMarks {
			b = append(Mark{Number: after}.Append(nil), b...)
		}
	}
	l.buffered[conn], l.messages, l.last = append(l.buffered[conn], b...), append(l.messages, index), index
}

func (s *sim) subscribe() {
	index, b := s.add(event{kind: "interest", needs: []int{s.lastLine}})
	s.sender.Line(func(dst []byte) []byte { return append(dst, b...) })
	s.lastLine = index
}

// ping stands for all lines of round trips and fences, in both roles.
func (s *sim) ping() {
	needs := []int{s.lastLine}
	for i := range s.loops {
		needs = append(needs, s.loops[i].flushed...)
	}
	index, b := s.add(event{kind: "ping", needs: needs})
	s.sender.Barrier(All, b)
	s.lastLine = index
}

// drain is the end of a publisher whose next connection may be on any loop.
func (s *sim) drain(loop int) {
	l := &s.loops[loop]
	s.orderFlushed(l)
	if s.fault != noDrain {
		s.sender.Drain(loop)
		l.redrain = true
	}
}

// orderFlushed requires the flushed messages of a loop to precede all later messages.
func (s *sim) orderFlushed(l *simLoop) {
	s.ordered = slices.DeleteFunc(append(s.ordered, l.flushed...), func(i int) bool { return s.events[i].done })
}

func (s *sim) flushLoop(loop int) {
	l := &s.loops[loop]
	for conn, b := range l.buffered {
		s.conns[conn].bytes = append(s.conns[conn].bytes, b...)
	}
	clear(l.buffered)
	l.flushed = slices.DeleteFunc(append(l.flushed, l.messages...), func(i int) bool { return s.events[i].done })
	l.messages, l.settled = nil, s.started
	if l.redrain {
		s.orderFlushed(l)
		s.sender.DrainFlushed(loop)
		l.redrain = false
	}
}

// flushControl is a turn of the control connection's loop on the sending server.
func (s *sim) flushControl() {
	if s.started && !s.opened && (s.fault == earlyOpen || !slices.ContainsFunc(s.loops, func(l simLoop) bool { return !l.settled })) {
		s.opened = true
		s.sender.Open()
	}
	if !s.due {
		return
	}
	s.due = false
	b, conns, after := s.sender.Take(nil)
	for i, c := range s.conns {
		if i == Control {
			c.bytes = append(c.bytes, b...)
		} else if conns.Has(i) {
			c.bytes = Mark{Number: after}.Append(c.bytes)
		}
	}
}

// read handles the next event or mark of a connection.
func (s *sim) read(conn int) {
	c := s.conns[conn]
	if c.held || len(c.bytes) == 0 {
		return
	}
	if c.bytes[0] != MarkByte {
		c.handled, c.bytes = append(c.handled, int(binary.LittleEndian.Uint32(c.bytes[1:]))), c.bytes[eventBytes:]
		return
	}
	later := func(early fault, f func()) {
		if s.fault == early {
			f()
		} else {
			c.flushed = append(c.flushed, f)
		}
	}
	switch m := ParseMark(c.bytes); {
	case conn != Control && !s.receiver.Passes(m):
		c.held = true
		later(earlyWait, func() { s.receiver.Wait(conn, m) })
		return
	case conn != Control:
	case m.Conns == 0:
		later(earlyComplete, func() { s.receiver.Complete(m.Number) })
	case !s.receiver.Drained(m) && s.fault != noBarriers:
		c.held = true
		later(earlyComplete, func() { s.receiver.WaitControl(m) })
		return
	}
	c.bytes = c.bytes[MarkBytes:]
}

// flushConn ends a turn on the receiving server.
func (s *sim) flushConn(conn int) {
	c := s.conns[conn]
	for _, index := range c.handled {
		e := &s.events[index]
		for _, need := range e.needs {
			if n := &s.events[need]; !n.done && s.err == nil {
				s.err = fmt.Errorf("%s %d of loop %d overtakes %s %d of loop %d", e.kind, index, e.loop, n.kind, need, n.loop)
			}
		}
		e.done = true
	}
	flushed := c.flushed
	c.handled, c.flushed = nil, nil
	for _, f := range flushed {
		f()
	}
}

// carry takes one step of the servers that causes no new event.
func (s *sim) carry() {
	switch conn := s.rng.IntN(len(s.conns)) - 1; s.rng.IntN(8) {
	case 0:
		s.flushLoop(s.rng.IntN(len(s.loops)))
	case 1:
		s.flushControl()
	case 2, 3:
		s.flushConn(conn)
	default:
		if conn != s.slow || s.rng.IntN(10) == 0 {
			for range 1 + s.rng.IntN(6) {
				s.read(conn)
			}
		}
	}
}

func (s *sim) run() error {
	pings := s.rng.IntN(3) // barriers hide the lack of other rules
	for step := range 600 {
		s.started = step >= 40
		switch loop, n := s.rng.IntN(len(s.loops)), s.rng.IntN(100); {
		case n < 20:
			s.publish(loop)
		case n >= 30 || !s.started:
			s.carry()
		case n < 24:
			s.subscribe()
		case n < 24+pings:
			s.ping()
		case n == 29:
			s.drain(loop)
		}
	}
	s.slow = Control - 1
	for range 100_000 {
		s.carry()
		if s.err != nil || !slices.ContainsFunc(s.events, func(e event) bool { return !e.done }) {
			return s.err
		}
	}
	return fmt.Errorf("the connections wait for each other: %+v", s.receiver.waiting)
}

func TestOrderWithOneSlowConnection(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](100, 2000), func(t *testing.T, seed uint64) {
		if err := newSim(seed, noFault).run(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSimulationNeedsEachRule(t *testing.T) {
	for _, f := range []fault{noMarks, noBarriers, noDrain, earlyOpen, earlyComplete, earlyWait, noAffinity} {
		var err error
		for seed := uint64(1); seed <= 200 && err == nil; seed++ {
			err = newSim(seed, f).run()
		}
		t.Logf("%s: %v", f, err)
		if err == nil {
			t.Errorf("not noticed: %s", f)
		}
	}
}
