// Package gzipped compresses HTTP responses at a low cost in CPU time.
//
// The handler of the Prometheus library compresses at the default level of the standard
// library, which takes longer than collecting the metrics.
package gzipped
