package leader

import (
	"bytes"
	"strconv"
	"sync"
	"time"

	"peregrine/jetstream/internal/base/port"
)

// exchange sends requests of a leader to other streams, in rounds, and collects their answers. The requests leave when the
// changes of their turn are safe. One round or one wait is in progress at a time.
type exchange struct {
	stream  *Stream
	keep    func(answer []byte) []byte // maps a borrowed message to the value for done, or to nil if it is not an answer; runs on loops
	inbox   string
	reply   []byte // memory for a reply subject
	leave   func() // ends the subscription; nil before the first round
	stop    func() // stops the timer; may be nil
	done    func(answers [][]byte)
	waiting int // consecutive rounds without an answer

	mu      sync.Mutex // guards the rest, which loops write
	round   []byte     // prefix of this round's reply subjects; nil if there is no round
	answers [][]byte
	missing int

	number uint64 // of the round or wait; owned by the shard
}

// answerTime is the initial timeout of a round. It doubles, at most twice, while rounds get no answer.
const answerTime = 2 * time.Second

// busy reports whether a round or a wait is in progress.
func (e *exchange) busy() bool { return e.done != nil }

// begin starts a round of n requests, which the caller then sends. done runs as a task, and gets nil for each missing answer.
func (e *exchange) begin(n int, done func(answers [][]byte)) {
	if e.leave == nil {
		e.inbox = "$JSC.R." + e.stream.env.NewID()[:12] + "."
		e.leave, _ = e.stream.handle.Account.Namespace.Join(e.inbox+"*", e) // after an error the round gets no answer
	}
	e.arm(answerTime<<min(e.waiting, 2), done)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.round = append(strconv.AppendUint([]byte(e.inbox), e.number, 10), '-')
	e.answers = make([][]byte, n)
	e.missing = n
}

// send sends request i of the round. m is borrowed. safe means that the request depends on no change that a crash could undo.
func (e *exchange) send(i int, m *port.Outgoing, safe bool) {
	e.reply = strconv.AppendInt(append(e.reply[:0], e.round...), int64(i), 10)
	m.Namespace = e.stream.handle.Account.Namespace
	m.Reply = e.reply
	if safe {
		e.stream.out.Overtake(e.stream.loop, m)
	} else {
		e.stream.out.Add(e.stream.loop, m)
	}
}

// wait runs f as a task after d, unless a round begins first.
func (e *exchange) wait(d time.Duration, f func()) { e.arm(d, func([][]byte) { f() }) }

func (e *exchange) arm(d time.Duration, done func([][]byte)) {
	e.cancel()
	number := e.number
	e.done, e.stop = done, e.stream.env.After(d, func() { e.finishLater(number) })
}

// Take implements port.Receiver.
func (e *exchange) Take(in *port.Incoming) port.Verdict {
	e.mu.Lock()
	defer e.mu.Unlock()
	index, ok := bytes.CutPrefix(in.Subject, e.round)
	i, err := strconv.Atoi(string(index))
	if !ok || err != nil || i < 0 || i >= len(e.answers) || e.answers[i] != nil {
		return port.Taken
	}
	if e.answers[i] = e.keep(in.Payload); e.answers[i] == nil {
		return port.Taken
	}
	if e.missing--; e.missing == 0 {
		number, _ := strconv.ParseUint(string(e.round[len(e.inbox):len(e.round)-1]), 10, 64)
		e.finishLater(number)
	}
	return port.Taken
}

// finishLater ends a round or a wait, unless it has ended. Any goroutine may call it.
func (e *exchange) finishLater(number uint64) {
	e.stream.host.Do(func() {
		if number != e.number || e.stream.gone {
			return
		}
		done := e.done
		answers, missing := e.cancel()
		if len(answers) > missing {
			e.waiting = 0
		} else if missing > 0 {
			e.waiting++
		}
		done(answers)
	})
}

// cancel ends the round or the wait without calling done.
func (e *exchange) cancel() (answers [][]byte, missing int) {
	if e.stop != nil {
		e.stop()
	}
	e.number++
	e.done = nil
	e.stop = nil
	e.mu.Lock()
	defer e.mu.Unlock()
	answers = e.answers
	missing = e.missing
	e.round = nil
	e.answers = nil
	e.missing = 0
	return answers, missing
}

func (e *exchange) close() {
	e.cancel()
	if e.leave != nil {
		e.leave()
		e.leave = nil
	}
}
