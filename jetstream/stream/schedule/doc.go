// Package schedule computes the times of scheduled messages.
//
// A pattern is one of
//
//	@at 2026-12-24T18:00:00Z      once
//	@every 90s                    at least a second, rounded to seconds
//	0 30 8 * * mon-fri            second, minute, hour, day of month, month, day of week
//	@hourly @daily @midnight @weekly @monthly @yearly @annually
//
// A field has numbers, names of months and days, `*` or `?`, ranges and steps, separated by commas. If neither day of month
// nor day of week is `*`, one of them has to match. The package has no clock: callers pass the time.
//
// Behaviour: nats-server 2.15.4.
package schedule
