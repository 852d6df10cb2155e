// Package fifo is a first-in, first-out queue that reuses its memory. It is not safe for concurrent use.
package fifo
