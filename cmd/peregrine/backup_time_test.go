package main

import (
	"strings"
	"testing"
	"time"
)

func TestBackupTimes(t *testing.T) {
	now := time.Date(2026, 5, 4, 17, 0, 0, 0, time.FixedZone("", 2*3600))
	f := func(want string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			at, err := parseMoment(text, now)
			got := at.UTC().Format("02. 15:04:05")
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%q gives %s, not %s", text, got, want)
			}
		}
	}
	f("04. 13:00:00", "2h", "2h ago", "2026-05-04T13:00:00Z", "2026-05-04t13:00z", "2026-05-04 15:00:00+02:00", "2026-05-04T13:00:00+0000",
		"2026-05-04 15:00", "2026/05/04 15:00:00.123456", "2026-05-04 13:00:00 UTC", "2026-05-04 13:00:00 +0000 UTC", "2026-05-04 08:00 -05")
	f("03. 22:00:00", "2026-05-04")
	f("in the future", "2026-05-04T16:59:00Z", "2026-05-05")
	f("must be", "noon", "-2h", "2026-05-04 13:00 CEST", "2026-05-04-13", "0001-01-01T00:00:00Z")
}
