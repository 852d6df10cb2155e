package main

import (
	"fmt"
	"io"

	"peregrine/internal/assembly"
	"peregrine/server"
)

// printVersion prints the version. Scripts parse this line, so its first two
// words are nats-server's.
func printVersion(w io.Writer) int {
	fmt.Fprintf(w, "%s: v%s (peregrine %s)\n", programName, server.Version, assembly.Version())
	return 0
}
