// Package fields encodes and decodes the varints and byte strings of which most stored and transmitted records consist.
//
// A Reader accepts any input. It never panics and never allocates, and its first error is final. So a caller reads all fields of a
// record, each with its own upper bound, and checks for an error once at the end.
package fields
