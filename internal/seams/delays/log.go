package delays

import (
	"fmt"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/seams/survey"
)

// logEvery is the time between two lines about one cause. A delay of twice the length does not wait, because the process may be
// killed soon afterwards.
const logEvery = time.Minute

// eventLog writes the delays to the log, which outlasts a restart (I3).
type eventLog struct {
	to     logging.NoticeLog
	causes map[survey.Cause]*unlogged
}

// unlogged has the delays of one cause since its last line.
type unlogged struct {
	worst report
	count int

	logged     time.Duration // the delay in the last line
	quietUntil time.Time
}

func (l *eventLog) add(r report) {
	if l.causes == nil {
		l.causes = map[survey.Cause]*unlogged{}
	}
	u := l.causes[r.Cause]
	if u == nil {
		u = new(unlogged)
		l.causes[r.Cause] = u
	}
	if u.count == 0 || r.Took > u.worst.Took {
		u.worst = r
	}
	u.count++
}

// write logs the lines that are due.
func (l *eventLog) write(now time.Time) {
	for _, u := range l.causes {
		if u.count > 0 && (!now.Before(u.quietUntil) || u.worst.Took >= 2*u.logged) {
			u.quietUntil = now.Add(logEvery)
			l.writeLine(u)
		}
	}
}

// flush logs all delays that wait.
func (l *eventLog) flush() {
	for _, u := range l.causes {
		if u.count > 0 {
			l.writeLine(u)
		}
	}
}

func (l *eventLog) writeLine(u *unlogged) {
	others := ""
	if u.count > 1 {
		others = fmt.Sprintf(", the longest of %d", u.count)
	}
	l.to.Warnf("Slow event (%s) at %s%s: %s See docs/monitoring.md#why-was-it-slow", u.worst.Cause,
		u.worst.from.UTC().Format("15:04:05.000 MST"), others, u.worst.Text)
	u.logged = u.worst.Took
	u.count = 0
}
