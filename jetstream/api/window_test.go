package api

import (
	"testing"
	"time"
)

// Release 0.4.0 has stored such a stream without a duplicate window.
func TestStoredStreamWithSourcesHasTheDefaultWindow(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{0: DefaultDuplicateWindow, time.Second: time.Second} {
		request := func() *StreamConfigRequest {
			return &StreamConfigRequest{StreamConfig: StreamConfig{Name: "S", MaxAge: age, Sources: []*StreamSource{{Name: "O"}}}}
		}
		streams := new(StreamSet)
		rules := Rules{Streams: streams, Account: map[string]AccountLimits{"": {MaxMemory: -1, MaxStorage: -1}}}
		stored := &request().StreamConfig
		if err := rules.CheckStream(stored, false); err != nil {
			t.Fatal(err)
		}
		stored.DuplicateWindow = 0
		streams.Put(stored, time.Time{}, "")
		if _, exists, err := rules.AddStream(&request().StreamConfig, false); !exists || stored.Window() != want {
			t.Errorf("the repeated creation ends with %v, and the window is %v", err, stored.Window())
		}
	}
}
