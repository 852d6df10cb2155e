package server

import (
	"encoding/json"
	"testing"
)

// TestInfoLeavesNoGarbage: a loop encodes each INFO in the same memory, and the line is that of json.Marshal.
func TestInfoLeavesNoGarbage(t *testing.T) {
	var s infoScratch
	for _, info := range []Info{{Host: "a long name with <signs> & more", ClientID: 1}, {ClientID: 2}} {
		text, _ := json.Marshal(info)
		if line, err := s.encode(info); err != nil || string(line) != "INFO "+string(text)+" \r\n" {
			t.Errorf("%q, %v; want that of %s", line, err, text)
		}
	}
	if n := testing.AllocsPerRun(100, func() { _, _ = s.encode(Info{ClientID: 3}) }); n > 0 && !raceEnabled {
		t.Errorf("%v allocations for a line", n)
	}
}
