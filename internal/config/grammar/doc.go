// Package grammar reads the configuration language of nats-server into a tree.
//
// # Words
//
// A file is a sequence of keys with values. A value is a string, a bool, an
// integer, a float, a time, a list or a map; a map has keys with values again. A
// reference is a value of the form $NAME. It stands for the value of an earlier key
// of the enclosing maps, innermost map first; without such a key it stands for a
// variable of the environment, whose text is read as a value. The statement
// "include FILE" inserts the keys of another file. Advice is a message about
// something that the language allows and the writer probably does not mean, such as
// a block that a later one replaces.
//
// # Encoding
//
// Files are UTF-8, or UTF-16 as Windows saves it; byte order marks are skipped.
// Blanks that are not ASCII, such as the no-break spaces of web pages, separate like
// other blanks, and stay when they are within a value.
//
// # Ownership
//
// The package keeps no reference to a tree that Parse returns. References share the
// lists and maps that they stand for, so callers must not change a tree.
//
// # Invariants
//
//	I1 Every value has the file, line and column that nats-server names for it:
//	   those of its key in a map, its own in a list.
//	I2 The same bytes, files and variables give the same tree, in file order.
//	I3 Whatever the bytes are, Parse ends with a tree or an error, within Limits.
//	I4 Digest depends on keys and values alone, and equals that of nats-server.
//
// # Positions
//
// Lines count from 1. Columns count bytes, from 0 on the first line and from 1 on
// the others. A list or map inside a list has the place behind its closing
// bracket, a quoted string the place behind its opening quote. The column of a string
// with escapes is wrong by the number of bytes that the escapes save. nats-server
// reports the same places, and scripts read them.
//
// # Oddities kept
//
// Every file that nats-server accepts must have the same meaning here, so the grammar
// copies the behaviour of its lexer, surprises included:
//
//   - a number with a suffix directly before "]" is a string
//   - "key }" inside a map gives the key the map itself as value
//   - a NUL byte ends the file at some places and a value at others
//   - a quote at the very end of a file is ignored
//   - a single "/" before a key of a map or behind a value is ignored
//
// Two oddities would lose a value, and are not kept: nats-server skips a number with an unknown suffix, such as 1kbb, and lets a
// size wrap around. The first is a string here, and the second an error. A list may also end with an integer, which nats-server refuses.
//
// # Failure
//
// Errors are *Error, with the text of nats-server and the place. Files that include
// themselves, and files beyond Limits, are errors here only; nats-server reads them
// until its memory is full.
//
// # Sources
//
// The running nats-server 2.15.4, compared value by value and error by error on
// the corpus in internal/config/testdata and on random input.
package grammar
