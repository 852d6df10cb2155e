package uring

import (
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/park"
	"peregrine/loop"
	"peregrine/loop/internal/table"
)

const (
	requestsMax = 1024
	resultsMax  = 4096

	// looks is the number of looks at the ring's memory after which the engine waits.
	looks = 50
	// busyBytes is the size of a read or write that indicates load. busyWaits is the
	// number of waits for which the engine stays busy after it. busyWait limits a wait
	// that the scheduler does not know about.
	busyBytes = 16 << 10
	busyWaits = 64
	busyWait  = time.Millisecond
)

// Engine implements loop.Engine.
type Engine struct {
	ring    *ring
	pool    *pool
	bell    int // eventfd; it is never read
	ev      loop.Events
	poller  loop.Poller       // ev, if it is one
	due     func() bool       // look, allocated once
	socks   table.Table[sock] // by descriptor
	unknown sock              // stays zero, and stands for descriptors that are not known
	added   uint32            // number of calls of Add
	kept    map[int]*leftover // by descriptor
	results []result          // in the order in which they came
	others  []result          // scratch of WriteBatch
	offers  []int             // descriptors whose data the loop did not take
	spare   []int             // for the next offers
	hurry   bool              // offers must not wait for an event
	more    bool              // the next result is a receive, too
	busy    int               // number of waits until the engine is no longer busy
	batch   batch
	tick    waitArg
	until   timespec
}

// sock is the state of a descriptor.
type sock struct {
	gen      uint32 // changes when the descriptor gets another meaning
	known    bool
	read     bool  // the loop wants data
	room     bool  // a poll for room is under way
	receive  bool  // a multishot receive is under way
	ending   bool  // the receive was cancelled, but its last result has not come
	readable bool  // a poll for data is under way
	much     bool  // data is read with read(2), because there may be much or none
	small    uint8 // number of small reads since the last large one
	offered  bool  // it is in Engine.offers
}

// sock returns the state of fd, which is valid until the next Add or Remove. It is the zero value if fd is not known.
func (e *Engine) sock(fd int) *sock {
	if s := e.socks.Ref(fd); s != nil {
		return s
	}
	e.unknown = sock{}
	return &e.unknown
}

// These are the kinds of requests.
const (
	kindBell = iota + 1
	kindReceive
	kindReadable
	kindRoom
	kindCancel
	kindWrite
)

// userData makes the number by which results name their request:
// kind u8 | generation u24 | descriptor u32.
func userData(kind uint8, gen uint32, fd int) uint64 {
	return uint64(kind)<<56 | uint64(gen&genMask)<<32 | uint64(uint32(fd))
}

func (r result) kind() uint8 { return uint8(r.userData >> 56) }

const genMask = 1<<24 - 1

// New returns an engine. The error tells why io_uring cannot be used here.
func New() (loop.Engine, error) {
	if park.Enabled() {
		return newSharing()
	}
	r, err := openRing(requestsMax, resultsMax, oneThread)
	if err != nil {
		return nil, err
	}
	p, err := newPool(r)
	if err != nil {
		r.close()
		return nil, err
	}
	bell, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		r.close()
		p.close()
		return nil, os.NewSyscallError("eventfd", err)
	}
	e := &Engine{ring: r, pool: p, bell: bell, kept: make(map[int]*leftover), until: timespec{nsec: int64(busyWait)}}
	e.tick.until = uint64(uintptr(unsafe.Pointer(&e.until)))
	e.listenBell()
	return e, nil
}

// Run implements loop.Engine. The kernel takes requests only of the thread that has enabled
// the ring, so the goroutine keeps its thread.
func (e *Engine) Run(ev loop.Events) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	e.ev = ev
	e.poller, _ = ev.(loop.Poller)
	e.due = e.look
	if err := e.ring.enable(); err != nil {
		return err
	}
	defer e.ring.stop()
	for {
		e.wait()
		if e.ring.err != nil {
			return e.ring.err
		}
		if err := e.handle(); err != nil {
			return err
		}
	}
}

// listenBell asks for a result at each ring of the bell.
func (e *Engine) listenBell() {
	q := e.ring.next()
	q.poll(e.bell, unix.POLLIN)
	q.len = pollMultishot
	q.userData = userData(kindBell, 0, 0)
}

// wait returns when there are results, or when data must be offered again. Package epoll
// explains why a busy engine does not tell the scheduler that it waits.
func (e *Engine) wait() {
	r := e.ring
	ready := e.hurry || len(e.results) > 0 // WriteBatch may have taken results
	for i := 0; i < looks && !ready; i++ {
		ready = r.due()
	}
	if ready || (e.poller != nil && e.poller.Poll(e.due)) {
		e.hurry = false
		r.enter(0, enterGetEvents, nil)
		e.collect()
		return
	}
	if e.busy > 0 {
		e.busy--
		r.enter(1, enterGetEvents, &e.tick)
		if e.collect() {
			return
		}
		e.busy = 0
	}
	for {
		r.sleep()
		if e.collect() {
			return
		}
	}
}

// look reports whether Run has something to do. It first hands over the requests that wait,
// because they have no results before that.
func (e *Engine) look() bool {
	r := e.ring
	if r.waiting() > 0 {
		r.enter(0, 0, nil)
	}
	return r.due() || r.err != nil
}

// collect takes the results that are there. It reports whether Run has something to do.
func (e *Engine) collect() bool {
	e.results = e.ring.take(e.results)
	return len(e.results) > 0 || e.ring.err != nil
}

// handle acts on the results. WriteBatch may add others behind them.
func (e *Engine) handle() error {
	woken, joined := false, false
	for i := 0; i < len(e.results); i++ {
		r := e.results[i]
		e.more = i+1 < len(e.results) && r.kind() == kindReceive && e.results[i+1].kind() == kindReceive
		joined = joined || e.more
		fd := int(uint32(r.userData))
		gen := uint32(r.userData>>32) & genMask
		switch kind := r.kind(); {
		case kind == kindBell:
			woken = true
			if r.flags&resultMoreFollow == 0 {
				e.listenBell()
			}
		case kind == kindCancel:
		case !e.socks.Get(fd).known || e.socks.Get(fd).gen&genMask != gen: // removed (I2)
			if r.flags&resultHasBuffer != 0 {
				e.pool.put(uint16(r.flags >> resultBufferShift))
			}
		case kind == kindReceive:
			e.received(fd, r)
		case kind == kindReadable:
			e.sock(fd).readable = false
			e.readMuch(fd)
		case kind == kindRoom:
			e.sock(fd).room = false
			e.ev.Writable(fd)
		}
	}
	e.results = e.results[:0]
	e.more = false
	if joined {
		e.ev.EndEvents()
	}
	if woken {
		if err := e.ev.Woken(); err != nil {
			return err
		}
	}
	e.offerAll()
	return nil
}

// note records that a read or write had n bytes.
func (e *Engine) note(n int) {
	if n >= busyBytes {
		e.busy = busyWaits
	}
}

// Wake implements loop.Engine. Any goroutine.
func (e *Engine) Wake() error {
	one := uint64(1)
	for {
		_, _, errno := unix.RawSyscall(unix.SYS_WRITE, uintptr(e.bell), uintptr(unsafe.Pointer(&one)), 8)
		switch errno {
		case 0, unix.EAGAIN: // if the counter is full, the bell has already rung
			return nil
		case unix.EINTR:
		default:
			return os.NewSyscallError("write", errno)
		}
	}
}

// Add implements loop.Engine.
func (e *Engine) Add(fd int) error {
	e.added++
	e.socks.Put(fd, sock{gen: e.added, known: true, read: true, much: true})
	e.listen(fd)
	return nil
}

// Remove implements loop.Engine. A request that is under way holds the socket, and so would
// delay the end that the peer sees after close(2). That is why Remove waits until the
// kernel has cancelled all requests.
func (e *Engine) Remove(fd int) error {
	s := e.socks.Get(fd)
	e.socks.Delete(fd)
	delete(e.kept, fd)
	if s.receive && !s.ending {
		e.cancel(kindReceive, s.gen, fd)
	}
	if s.readable {
		e.cancel(kindReadable, s.gen, fd)
	}
	if s.room {
		e.cancel(kindRoom, s.gen, fd)
	}
	if s.receive || s.readable || s.room {
		e.ring.submit(enterGetEvents) // I3
	}
	return nil
}

// cancel ends a request.
func (e *Engine) cancel(kind uint8, gen uint32, fd int) {
	q := e.ring.next()
	q.op = opAsyncCancel
	q.fd = -1
	q.addr = userData(kind, gen, fd)
	q.userData = userData(kindCancel, 0, 0)
}

// Pause implements loop.Engine. Data that is received nevertheless is kept.
func (e *Engine) Pause(fd int) error {
	e.sock(fd).read = false
	e.endReceive(fd)
	return nil
}

// Resume implements loop.Engine.
func (e *Engine) Resume(fd int) error {
	e.sock(fd).read = true
	if e.kept[fd] != nil {
		e.offerLater(fd)
		e.hurry = true
		return nil
	}
	e.listen(fd)
	return nil
}

// Close implements loop.Engine.
func (e *Engine) Close() error {
	e.ring.close()
	e.pool.close()
	return unix.Close(e.bell)
}

// Bell implements loop.Engine.
func (*Engine) Bell() *park.Bell { return nil }
