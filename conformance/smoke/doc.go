// Package smoke checks in a few seconds that the binary serves the official Go client: core NATS, JetStream, authentication
// and a cluster. It needs only Go, and make test runs it.
package smoke
