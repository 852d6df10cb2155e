// Package wire has the JSON of the INFO and CONNECT lines that several kinds of links share. It has no state and does no I/O.
package wire
