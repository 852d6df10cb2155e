package main

import (
	"testing"

	"peregrine/internal/config"
)

// Each option that the program itself puts into effect has a taker, and each taker
// an option.
func TestTakers(t *testing.T) {
	known := make(map[string]bool)
	for _, row := range config.Table() {
		if row.Taken != config.ByProgram {
			continue
		}
		known[row.Path] = true
		if takers[row.Path] == nil {
			t.Errorf("%s has no taker", row.Path)
		}
	}
	for path := range takers {
		if !known[path] {
			t.Errorf("no option %s is taken by the program", path)
		}
	}
}
