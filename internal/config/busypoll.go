package config

import (
	"fmt"
	"math"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// pollAlways is the value of Peregrine.BusyPoll for "always".
const pollAlways = time.Duration(math.MaxInt64)

var busyPollOption = custom("busy_poll", "duration or `always`", readBusyPoll, func(p *Peregrine) any { return p.BusyPoll },
	Spec{Unset: "a short poll between requests", Range: "a duration or `always`; 0 is `no_busy_poll`",
		Use:  "BusyPoll",
		Flag: commandFlag(LoopFlags, "busy-poll", "<time>", "Poll instead of sleeping after traffic, e.g. 500us, or always"),
		Doc:  "How long an event loop or pinned shard busy-polls after traffic, using a full CPU. See [tuning.md](tuning.md)."})

func readBusyPoll(r *reader, k key, p *Peregrine) {
	text := k.Str
	switch {
	case k.Kind == grammar.Int && k.Int == 0:
		text = "0"
	case k.Kind != grammar.String:
		r.errorf(k.Value, `busy_poll: expected a duration such as "500us", or "always", got %s`, k.Kind)
		return
	}
	d, err := parseBusyPoll(text)
	if err != nil {
		r.errorf(k.Value, "busy_poll: %v", err)
		return
	}
	p.BusyPoll = d
	p.NoBusyPoll = p.NoBusyPoll || d == 0
}

// setBusyPoll applies the flag, which replaces both busy_poll and no_busy_poll of the file.
func setBusyPoll(o *Options, text string) error {
	d, err := parseBusyPoll(text)
	if err != nil {
		return fmt.Errorf("busy-poll: %w", err)
	}
	p := o.peregrine()
	p.BusyPoll = d
	p.NoBusyPoll = d == 0
	return nil
}

func parseBusyPoll(text string) (time.Duration, error) {
	if strings.EqualFold(text, "always") {
		return pollAlways, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf(`%q is neither a duration such as "500us" nor "always"`, text)
	}
	return d, nil
}
