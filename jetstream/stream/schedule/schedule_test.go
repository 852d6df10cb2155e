package schedule

import (
	"testing"
	"time"
)

func parse(t *testing.T, pattern, zone string) Schedule {
	t.Helper()
	z := &zone
	if zone == "" {
		z = nil
	}
	s, err := Parse(pattern, z)
	if err != nil {
		t.Fatalf("%q in %q: %v", pattern, zone, err)
	}
	return s
}

// due checks when a schedule is due after a time, several times in a row.
func due(t *testing.T, pattern, zone, from string, want ...string) {
	t.Helper()
	s := parse(t, pattern, zone)
	last, err := time.Parse(time.RFC3339, from)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range want {
		next, ok := s.Next(last, last)
		if got := next.Format(time.RFC3339); !ok || got != w {
			t.Fatalf("%q after %s: %s, %v, want %s", pattern, last.Format(time.RFC3339), got, ok, w)
		}
		last = next
	}
}

func TestNext(t *testing.T) {
	due(t, "@at 2026-12-24T18:00:00Z", "", "2026-01-01T00:00:00Z", "2026-12-24T18:00:00Z", "2026-12-24T18:00:00Z")
	due(t, "@every 90s", "", "2026-01-01T00:00:00Z", "2026-01-01T00:01:30Z", "2026-01-01T00:03:00Z")
	due(t, "@hourly", "", "2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z")
	due(t, "@yearly", "", "2026-01-01T00:00:00Z", "2027-01-01T00:00:00Z")
	due(t, "@weekly", "", "2026-12-18T16:00:00Z", "2026-12-20T00:00:00Z", "2026-12-27T00:00:00Z")
	due(t, "0 30 8 * * mon-fri", "", "2026-12-18T09:00:00Z", "2026-12-21T08:30:00Z", "2026-12-22T08:30:00Z")
	due(t, "*/20 5-6 23 31 DEC ?", "", "2026-12-18T09:00:00Z", "2026-12-31T23:05:00Z", "2026-12-31T23:05:20Z",
		"2026-12-31T23:05:40Z", "2026-12-31T23:06:00Z", "2026-12-31T23:06:20Z", "2026-12-31T23:06:40Z", "2027-12-31T23:05:00Z")
	due(t, "0 0 0 13 * fri", "", "2026-12-05T00:00:00Z", "2026-12-11T00:00:00Z", "2026-12-13T00:00:00Z", "2026-12-18T00:00:00Z")
	due(t, "0 0 0 29 2 *", "", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z")
	due(t, "50/5 0 0 1 1 *", "", "2026-01-01T00:00:50Z", "2026-01-01T00:00:55Z", "2027-01-01T00:00:50Z")
}

func TestZones(t *testing.T) {
	due(t, "0 0 8 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-29T08:00:00+02:00", "2026-03-30T08:00:00+02:00")
	// Half past two does not exist on that day.
	due(t, "0 30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-30T02:30:00+02:00")
	// Every hour, also of the two that have the same name.
	due(t, "@hourly", "Europe/Berlin", "2026-10-24T23:30:00Z", "2026-10-25T02:00:00+02:00", "2026-10-25T02:00:00+01:00",
		"2026-10-25T03:00:00+01:00")
	// The clocks change by half an hour.
	due(t, "0 0 3 * * *", "Australia/Lord_Howe", "2026-04-04T00:00:00Z", "2026-04-05T03:00:00+10:30")
}

func TestMissed(t *testing.T) {
	last := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	now := last.Add(1000*time.Hour + 5*time.Second)
	for pattern, want := range map[string]time.Time{
		"@every 1m":   now.Add(time.Minute),
		"@hourly":     last.Add(1001 * time.Hour),
		"0 0 0 * * *": time.Date(2026, 2, 12, 0, 0, 0, 0, time.UTC),
	} {
		s := parse(t, pattern, "")
		if next, ok := s.Next(last, now); !ok || !next.Equal(want) {
			t.Errorf("%s: %v, want %v", pattern, next, want)
		}
	}
}

func TestBad(t *testing.T) {
	for _, pattern := range []string{
		"", "x", "@at", "@at now", "@every 999ms", "@every x", "@every -5s", "* * * * *", "* * * * * * *", "60 * * * * *",
		"* * 24 * * *", "* * * 0 * *", "* * * 32 * *", "* * * * 13 *", "* * * * * 7", "5-1 * * * * *", "*/0 * * * * *",
		"1-2-3 * * * * *", "1/2/3 * * * * *", "-1 * * * * *", "* * * * janfeb *", "* * * * anf *", "*/x * * * * *",
	} {
		if _, err := Parse(pattern, nil); err != ErrPattern {
			t.Errorf("%q: %v", pattern, err)
		}
	}
	berlin, nowhere, none := "Europe/Berlin", "Nowhere", ""
	if _, err := Parse("@every 5s", &berlin); err != ErrPattern {
		t.Error("a zone for an interval:", err)
	}
	for _, zone := range []*string{&nowhere, &none} {
		if _, err := Parse("@daily", zone); err != ErrZone {
			t.Errorf("%q: %v", *zone, err)
		}
	}
	s := parse(t, "0 0 0 30 2 *", "")
	if next, ok := s.Next(time.Now(), time.Now()); ok {
		t.Error("30 February is", next)
	}
	s = parse(t, ", * * * * *", "") // an empty list matches nothing
	if _, ok := s.Next(time.Now(), time.Now()); ok {
		t.Error("an empty field matches")
	}
}

func FuzzParse(f *testing.F) {
	f.Add("0 30 8 * * mon-fri")
	f.Add("*/7,3-5 59 0/5 ? feb,mar 0")
	from := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, pattern string) {
		s, err := Parse(pattern, nil)
		if err != nil {
			return
		}
		if next, ok := s.Next(from, from); ok && s.Repeats() && !next.After(from) {
			t.Errorf("%q: %v is not behind %v", pattern, next, from)
		}
	})
}
