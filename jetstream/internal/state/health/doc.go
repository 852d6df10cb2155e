// Package health records the streams and consumers that cannot be served normally. It logs each
// such error and keeps it for health checks. Any goroutine may use a Registry.
package health
