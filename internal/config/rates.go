package config

import (
	"slices"
	"time"

	"peregrine/internal/config/grammar"
)

// RateLimit limits the clients of an account on one server. A value of 0 is no limit.
type RateLimit struct {
	Account     string
	User        string // "": all clients of the account together; "*": each user
	Msgs, Bytes int64  // in a second
	Burst       time.Duration
	Connections int
}

// Bounds of a RateLimit.
const (
	burstMin, burstMax = 10 * time.Millisecond, 24 * time.Hour
	msgRateMax         = 100_000_000
	byteRateMax        = 1 << 40
)

var rateLimitsOption = blockList("rate_limits", func(p *Peregrine) *[]*RateLimit { return &p.RateLimits }, &rateLimitBlock, checkRateLimit,
	Spec{Unset: "none", Log: "rate_limits", Doc: "Publish rate limits for clients. See [security.md](security.md#rate-limits)."})

var rateLimitBlock = block[*RateLimit]{entries: []entry[*RateLimit]{
	accountKey(func(l *RateLimit) *string { return &l.Account }, "Account whose clients are limited."),
	asKeyID(text("user", func(l *RateLimit) *string { return &l.User },
		Spec{Unset: "all clients of the account share the limit", Range: "a user's name or public key, or `\"*\"`", Reload: Live,
			Doc: "User whose connections share the limit. `\"*\"` applies it separately to each user that has no entry."}),
		func(l *RateLimit) *string { return &l.User }),
	bounded(integer("msgs", func(l *RateLimit) *int64 { return &l.Msgs },
		Spec{Unset: "unlimited", Range: "1 to 100000000", Reload: Live, Doc: "Maximum messages published per second."}), 1, msgRateMax),
	bounded(size("bytes", func(l *RateLimit) *int64 { return &l.Bytes },
		Spec{Unset: "unlimited", Range: "1 to 1TB", Reload: Live,
			Doc: "Maximum bytes published per second, including headers."}), 1, byteRateMax),
	duration("burst", "", func(l *RateLimit) *time.Duration { return &l.Burst },
		Spec{Default: `"1s"`, Range: `"10ms" to "24h"`, Reload: Live,
			Doc: "Burst allowance: how much unused time an idle client can accumulate."}),
	bounded(integer("connections", func(l *RateLimit) *int { return &l.Connections },
		Spec{Unset: "unlimited", Range: "1 or more", Reload: Live, Doc: "Maximum concurrent connections."}), 1, 1<<30),
}}

func checkRateLimit(r *reader, v *grammar.Value, l *RateLimit, earlier []*RateLimit) {
	switch {
	case l.Msgs == 0 && l.Bytes == 0 && l.Connections == 0:
		r.errorf(v, "this entry of rate_limits limits nothing: add msgs, bytes or connections")
	case l.Burst < burstMin || l.Burst > burstMax:
		r.errorf(v, `burst must be between "10ms" and "24h", not %q (a minute is "1m" with the quotes)`, l.Burst)
	case slices.ContainsFunc(earlier, func(e *RateLimit) bool { return e.Account == l.Account && e.User == l.User }):
		r.errorf(v, "rate_limits has two entries for account %q and user %q", l.Account, l.User)
	}
	r.needAccount(v, l.Account)
	r.later = append(r.later, func() {
		if l.Account == r.opts.systemAccount() && !r.opts.NoSystemAccount {
			r.opts.advise(v.Pos, "this entry of rate_limits has no effect: the system account has no limit")
		}
	})
}
