// Package compress negotiates the compression of a link, and implements the S2 stream format as a loop.Framing.
//
// The loop of the link owns a Framing. Any goroutine may read its level.
package compress
