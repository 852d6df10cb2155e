// Package smoke checks in a few seconds that the program serves the official Go client. It needs no nats-server, and
// make quick runs it.
package smoke
