package logging

import (
	"io"
	"os"
)

// keptQueueMax is the size up to which a written queue buffer is kept for
// reuse.
const keptQueueMax = 256 << 10

// write is the writer goroutine. It takes the whole queue, writes it with one
// call, and then runs the controls that were queued after it.
func (l *Logger) write() {
	defer close(l.done)
	var spare []byte
	for range l.doorbell {
		for {
			l.mu.Lock()
			batch, change, controls, closing := l.queue, l.change, l.controls, l.closing
			l.queue, l.change, l.controls = spare[:0], nil, nil
			l.mu.Unlock()

			if change != nil {
				l.switchTo(change)
			}
			l.offer(l.appendDropNotice(batch))
			for _, run := range controls {
				run()
			}
			if spare = batch; cap(spare) > keptQueueMax {
				spare = nil
			}
			if len(batch) == 0 && len(controls) == 0 && change == nil {
				if closing {
					l.closeSink()
					return
				}
				break
			}
		}
	}
}

// switchTo writes the lines queued for the old sink, closes it and uses the new
// one.
func (l *Logger) switchTo(c *change) {
	l.offer(l.appendDropNotice(c.before))
	l.closeSink()
	l.dest = c.dest
	l.rotateFull()
	close(c.done)
}

// appendDropNotice appends a line about the lines that were dropped since the
// last notice.
func (l *Logger) appendDropNotice(batch []byte) []byte {
	total := l.dropped.Load()
	if total == l.reported {
		return batch
	}
	n := total - l.reported
	l.reported = total
	batch, _ = l.dest.layout.appendLine(batch, levelWarn, "Log sink too slow, %d lines dropped (%d in total)", []any{n, total})
	return batch
}

func (l *Logger) offer(batch []byte) {
	if len(batch) == 0 {
		return
	}
	if _, err := l.dest.sink.Write(batch); err != nil {
		l.failed.Add(1)
	}
}

// rotateFull rotates a log file that is already beyond its limit when it is
// opened. The line about the rotation triggers it. rotateFull runs on the
// writer, or before the writer has started.
func (l *Logger) rotateFull() {
	if f := l.dest.file; f != nil && f.isFull() {
		line, _ := l.dest.layout.appendLine(nil, levelNotice, "Rotating logfile...", nil)
		l.offer(line)
	}
}

// swapFile opens the log file again. It runs on the writer.
func (l *Logger) swapFile() error {
	if l.dest.file == nil {
		return nil // another sink came into use since Reopen checked
	}
	if err := l.dest.file.reopen(); err != nil {
		return err
	}
	l.rotateFull()
	return nil
}

func (l *Logger) closeSink() {
	if err := l.dest.close(); err != nil {
		l.failed.Add(1)
	}
}

// close closes a sink that this package has opened. Other streams belong to
// their owners.
func (d destination) close() error {
	if c, ok := d.sink.(io.Closer); ok && d.owned {
		return c.Close()
	}
	return nil
}

// isTerminal reports whether f is a character device. nats-server uses the same
// test before it colours labels.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
