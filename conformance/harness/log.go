package harness

import (
	"bufio"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// logLinesMax limits how many lines of one server's log are kept.
const logLinesMax = 200_000

// Log collects a server's output, line by line.
type Log struct {
	mu      sync.Mutex
	lines   []string
	dropped int // number of lines that are no longer kept
	closed  bool
	changed chan struct{} // closed and replaced on every change
}

func newLog() *Log { return &Log{changed: make(chan struct{})} }

// consume reads r to its end.
func (l *Log) consume(r io.Reader) {
	in := bufio.NewReaderSize(r, 64<<10)
	for {
		line, err := in.ReadString('\n')
		if line != "" {
			l.append(strings.TrimRight(line, "\r\n"))
		}
		if err != nil {
			break
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.announce()
}

func (l *Log) append(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) == logLinesMax {
		half := logLinesMax / 2
		l.lines = append(l.lines[:0], l.lines[half:]...)
		l.dropped += half
	}
	l.lines = append(l.lines, line)
	l.announce()
}

// announce wakes all callers of Await. The caller holds mu.
func (l *Log) announce() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// stalled matches the warnings that any server may log when the machine stalls.
var stalled = regexp.MustCompile(`\[WRN\] .*(was busy for .* with one event|took too long|Readloop processing time|Slow event \()`)

// Lines returns a copy of the lines kept so far, without the warnings of a stalled machine.
func (l *Log) Lines() []string {
	return slices.DeleteFunc(l.all(), func(line string) bool { return strings.Contains(line, "[WRN]") && stalled.MatchString(line) })
}

func (l *Log) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.lines...)
}

// Count returns how many of the kept lines match pattern.
func (l *Log) Count(pattern string) int {
	re := regexp.MustCompile(pattern)
	n := 0
	for _, line := range l.Lines() {
		if re.MatchString(line) {
			n++
		}
	}
	return n
}

// Await returns the submatches of the first line that matches pattern. ok is
// false if the log ended or limit passed before there was such a line.
func (l *Log) Await(pattern string, limit time.Duration) (match []string, ok bool) {
	re := regexp.MustCompile(pattern)
	timer := time.NewTimer(limit)
	defer timer.Stop()
	next := 0 // counted from the beginning of the log, including dropped lines
	for {
		l.mu.Lock()
		fresh := l.lines[max(0, next-l.dropped):]
		next = l.dropped + len(l.lines)
		for _, line := range fresh {
			if match := re.FindStringSubmatch(line); match != nil {
				l.mu.Unlock()
				return match, true
			}
		}
		closed, changed := l.closed, l.changed
		l.mu.Unlock()
		if closed {
			return nil, false
		}
		select {
		case <-changed:
		case <-timer.C:
			return nil, false
		}
	}
}

// Tail returns the newest lines, at most n, as one text.
func (l *Log) Tail(n int) string {
	lines := l.all()
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Changed returns a channel that is closed when the log grows or ends.
func (l *Log) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}
