package config

import (
	"math"
	"time"
)

// limitOptions are the limits on clients.
var limitOptions = []entry[*Options]{
	checked(size("max_control_line", func(o *Options) *int32 { return &o.MaxControlLine },
		Spec{Default: "4096", Range: "up to 2147483647 bytes", Reload: Live, Log: "max_control_line = %d", Varz: "max_control_line",
			Doc: "Maximum length of a protocol line, excluding the payload."}), tooBig),
	checked(size("max_connect_line", func(o *Options) *int32 { return &o.MaxConnectLine },
		Spec{Unset: "`max_control_line`; with operators, ML-DSA keys, an auth callout or `oidc` at least 64KB, " +
			"unless `max_control_line` is below its default",
			Range: "up to 2147483647 bytes", Reload: Live, Log: "max_connect_line = %d", Varz: "max_connect_line",
			Doc: "Maximum length of a client's CONNECT line."}), lineLength),
	checked(size("max_payload", func(o *Options) *int32 { return &o.MaxPayload },
		Spec{Default: "1MB", Range: "up to 2147483647 bytes and `max_pending`", Reload: Live, Log: "max_payload = %d", Varz: "max_payload",
			Doc: "Maximum message size, including headers."}), tooBig),
	size("max_pending", func(o *Options) *int64 { return &o.MaxPending },
		Spec{Default: "64MB", Range: "`max_payload` or more bytes", Varz: "max_pending",
			Doc: "Maximum bytes buffered for a client before it is disconnected as a slow consumer."}),
	then(integer("max_connections", func(o *Options) *int { return &o.MaxConn },
		Spec{Aliases: []string{"max_conn"}, Default: "65536", Range: "0 or less rejects everything", Reload: Live, Log: "max_connections = %v", Varz: "max_connections",
			Doc: "Maximum number of client connections. If a reload lowers it, the newest connections are closed."}),
		func(_ *reader, _ key, o *Options) {
			// Zero connections is a limit, unlike an option that is not set.
			if o.MaxConn == 0 {
				o.MaxConn = -1
			}
		}),
	integer("max_subscriptions", func(o *Options) *int { return &o.MaxSubs },
		Spec{Aliases: []string{"max_subs"}, Unset: "unlimited", Range: "0 is unlimited", Varz: "max_subscriptions",
			Doc: "Maximum subscriptions per connection."}),
	checked(integer("max_sub_tokens", func(o *Options) *uint8 { return &o.MaxSubTokens },
		Spec{Aliases: []string{"max_subscription_tokens"}, Unset: "unlimited", Range: "1 to 255",
			Doc: "Maximum tokens in a subscription subject."}), tokenCount),
	integer("max_closed_clients", func(o *Options) *int { return &o.MaxClosedClients },
		Spec{Default: "10000", Range: "0 or more",
			Doc: "Number of closed connections to keep for monitoring."}),
	duration("ping_interval", "", func(o *Options) *time.Duration { return &o.PingInterval },
		Spec{Default: `"2m"`, Reload: Live, Log: "ping_interval = %s", Varz: "ping_interval",
			Doc: "Ping interval."}),
	integer("ping_max", func(o *Options) *int { return &o.MaxPingsOut },
		Spec{Default: "2", Range: "1 or more", Reload: Live, Log: "ping_max = %d", Varz: "ping_max",
			Doc: "Unanswered pings allowed before the connection is closed."}),
	duration("write_deadline", "", func(o *Options) *time.Duration { return &o.WriteDeadline },
		Spec{Default: `"10s"`, Reload: Live, Log: "write_deadline = %s", Varz: "write_deadline",
			Doc: "Socket write timeout."}),
	writeTimeout(func(o *Options) *WriteTimeout { return &o.WriteTimeout }, Spec{Varz: "write_timeout", Use: "WriteTimeout"}),
	boolean("no_fast_producer_stall", func(o *Options) *bool { return &o.NoFastProducerStall },
		Spec{Reload: Live, Doc: "Disable backpressure on publishers from slow subscribers."}),
	custom("lame_duck_duration", kindDuration, func(r *reader, k key, o *Options) {
		if d, ok := r.lameDuck(k); ok && d < 30*time.Second {
			r.errorf(k.Value, "invalid lame_duck_duration of %v, minimum is 30 seconds", d)
		} else if ok {
			o.LameDuckDuration = d
		}
	}, func(o *Options) any { return o.LameDuckDuration },
		Spec{Default: `"2m"`, Range: "30s or more, above `lame_duck_grace_period`",
			Use: "LameDuckDuration", Doc: "Period over which lame duck mode disconnects clients."}),
	custom("lame_duck_grace_period", kindDuration, func(r *reader, k key, o *Options) {
		if d, ok := r.lameDuck(k); ok && d < 0 {
			r.errorf(k.Value, "invalid lame_duck_grace_period, needs to be positive")
		} else if ok {
			o.LameDuckGracePeriod = d
		}
	}, func(o *Options) any { return o.LameDuckGracePeriod },
		Spec{Default: `"10s"`, Range: "0s or more",
			Use: "LameDuckGracePeriod", Doc: "Delay before lame duck mode disconnects the first client."}),
}

// lameDuck reads a duration of lame duck mode. Other types are an error.
func (r *reader) lameDuck(k key) (time.Duration, bool) {
	text, ok := r.str(k.Value)
	if !ok {
		return 0, false
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		r.errorf(k.Value, "error parsing %s: %v", k.name, err)
		return 0, false
	}
	return d, true
}

// checked returns e, an integer option, with an additional check: wrong returns
// the error for a value, or "".
func checked[T any](e entry[T], wrong func(int64) string) entry[T] {
	read := e.read
	e.read = func(r *reader, k key, into any) {
		if n, ok := r.integer(k.Value); ok {
			if why := wrong(n); why != "" {
				r.errorf(k.Value, "%s value %s", k.name, why)
				return
			}
			read(r, k, into)
		}
	}
	return e
}

func tooBig(n int64) string {
	if n > math.MaxInt32 {
		return "is too big"
	}
	return ""
}

func lineLength(n int64) string {
	if n < 0 {
		return "cannot be negative"
	}
	return tooBig(n)
}

func tokenCount(n int64) string {
	switch {
	case n > math.MaxUint8:
		return "is too big"
	case n <= 0:
		return "can not be negative"
	}
	return ""
}

// limits are the rules between options, in the order in which a start checks them.
var limits = []limit{
	{"lame_duck_grace_period", "lame_duck_duration", true,
		"lame duck grace period (%v) should be strictly lower than lame duck duration (%v)"},
	{"max_payload", "max_pending", false, "max_payload (%v) cannot be higher than max_pending (%v)"},
}

// checkLimits returns an error for the first of these rules that is broken.
func (o *Options) checkLimits() error {
	return checkLimits(func(path string) any {
		value, _ := optionAt(path).Get(o)
		return value
	})
}
