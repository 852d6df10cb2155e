package harness

import (
	"os"
	"regexp"
	"slices"
)

// engineFlags returns the flags for the environment variables ENGINE and LOOPS. Without them, Peregrine chooses itself.
// args are the server's other arguments: a test that sets the number of loops keeps it.
func engineFlags(seat Seat, args []string) (flags []string) {
	if seat != Peregrine {
		return nil
	}
	if name := os.Getenv("ENGINE"); name != "" {
		flags = append(flags, "--engine", name)
	}
	if loops := os.Getenv("LOOPS"); loops != "" && !setsLoops(args) {
		flags = append(flags, "--loops", loops)
	}
	return flags
}

var loopsKey = regexp.MustCompile(`\bloops *[:=]`)

func setsLoops(args []string) bool {
	var config []byte
	if i := slices.Index(args, "-c"); i >= 0 && i+1 < len(args) {
		config, _ = os.ReadFile(args[i+1]) // the server reports an unreadable file
	}
	return slices.Contains(args, "--loops") || loopsKey.Match(config)
}
