package bench

import (
	"slices"
	"testing"
)

// TestFreePortsDiffer: the listeners of one run never get the same port.
func TestFreePortsDiffer(t *testing.T) {
	var ports []int
	for i := range 10_000 {
		port, err := freePort()
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(ports[max(i-8, 0):], port) {
			t.Fatalf("call %d returns port %d again", i, port)
		}
		ports = append(ports, port)
	}
}
