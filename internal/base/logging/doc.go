// Package logging writes the server's log in the line format that operators of
// nats-server already parse, without ever making a caller wait for the sink.
//
// # Words
//
//   - line: one call's text with its prefix, `[pid] date time [LVL] text`, or the
//     same as a JSON object.
//   - sink: the file, stream or syslog that receives lines.
//   - queue: finished lines that wait for the sink, bounded in bytes.
//   - repeat: a line whose text and level were logged a moment ago.
//   - rotation: renaming a log file to a dated name once it has passed its size
//     limit, and starting a new file.
//
// # Ownership
//
// A Logger may be shared by any goroutine. The sink belongs to one writer
// goroutine, started by Open or New and ended by Close; nobody else writes to
// it, renames it or closes it. The mutex guards the queue and the table of
// repeats, and is never held during formatting or I/O.
//
// # Invariants
//
//   - I1 One call is one line: control bytes inside the text are escaped, so text
//     from a client can neither forge a line nor control a terminal.
//   - I2 A call never waits for the sink. A full queue drops the line and counts
//     it; the count is logged, once, as soon as there is room again.
//   - I3 Lines reach the sink in the order they were queued, and a line is
//     written whole or not at all while the sink accepts writes.
//   - I4 Flush, Reopen, Close and Fatalf offer all lines queued before them to the
//     sink. They wait for at most flushPatience.
//   - I5 A level that is off costs one atomic load (plus the caller's boxing of
//     arguments: hot paths check their own copy of the level first).
//   - I6 A line that repeats more than repeatBurst times in repeatWindow is left
//     out. When the window ends, a line tells how many were left out. Fatal, debug
//     and trace lines are never left out.
//   - I7 Every line ends in the sink that was in use when it was queued: a change
//     of options separates lines, it does not mix their forms.
//   - I8 Rotation happens between lines, loses none, and never leaves the logger
//     without an open file.
//
// # Form
//
// Text is the reference's form to the byte; the lines that a rotation itself
// writes end in CR LF there, so they do here. JSON lines are objects with time
// (RFC 3339, microseconds), level, pid and message. A syslog server receives the
// text alone, or the object, behind the prefix "<priority>time host program[pid]: ".
// That is the older form of syslog (RFC 3164), except for the time, which is that of
// RFC 3339; it is not the form of RFC 5424. nats-server sends the same.
//
// # Failure
//
// A write that fails is counted and its lines are lost; the next batch is tried as
// usual. If a log file cannot be opened again or renamed, the old file stays in use;
// the next rotation is tried at twice the size.
//
// # Sources
//
// The running nats-server 2.15.4 for forms, names and rotation; package log/syslog
// for the prefix.
package logging
