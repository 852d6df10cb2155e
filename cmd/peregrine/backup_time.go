package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"peregrine/internal/config"
)

// clockSlack is the time by which the clock that has given a time may be ahead of this machine's.
const clockSlack = time.Minute

// parseMoment parses the value of --at. A time without a zone is in the zone of now, like those in the server's log.
func parseMoment(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	if ago, ok := config.ParsePeriod(strings.TrimSuffix(text, " ago")); ok {
		return now.Add(-ago), nil
	}
	text = strings.ReplaceAll(strings.ToUpper(text), "/", "-")
	text = strings.NewReplacer("+0000 UTC", "Z", "UTC", "Z", "GMT", "Z").Replace(text)
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04", ""} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07"} {
			if clock == "" && strings.HasPrefix(zone, "Z") { // 2026-05-04-13 is no date with an offset
				continue
			}
			at, err := time.ParseInLocation("2006-01-02"+clock+zone, text, now.Location())
			switch {
			case err != nil || at.IsZero():
			case at.After(now.Add(clockSlack)):
				return at, fmt.Errorf("--at is in the future: it is now %s. Check the time zone, or leave --at out for the newest restore point",
					now.In(at.Location()).Format(time.RFC3339))
			default:
				return at, nil
			}
		}
	}
	return time.Time{}, errors.New(`--at must be a time such as 2026-05-04T13:00:00Z or "2026-05-04 15:00", or a duration such as 2h`)
}
