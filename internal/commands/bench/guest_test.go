package bench

import (
	"encoding/json"
	"testing"
)

func TestRoomInQuota(t *testing.T) {
	for answer, want := range map[string]int64{
		`{"storage":900,"limits":{"max_storage":-1,"storage_max_stream_bytes":-1}}`:                        guestBytesMax,
		`{"storage":600,"reserved_storage":100,"limits":{"max_storage":1000}}`:                             100,
		`{"storage":100,"reserved_storage":600,"limits":{"max_storage":1000}}`:                             100,
		`{"storage":600,"reserved_storage":18446744073709551615,"limits":{"max_storage":1000}}`:            100,
		`{"limits":{"max_storage":1000,"storage_max_stream_bytes":7}}`:                                     7,
		`{"limits":{},"tiers":{"R1":{"limits":{"max_storage":400}},"R3":{"limits":{"max_storage":9000}}}}`: 100,
		`{"limits":{"max_storage":0}}`: 0,
	} {
		var q quota
		if err := json.Unmarshal([]byte(answer), &q); err != nil || q.room() != want {
			t.Errorf("%s: %d bytes, %v, want %d", answer, q.room(), err, want)
		}
	}
}
