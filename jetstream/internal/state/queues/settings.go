package queues

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/sublist"
)

// These are the keys of the metadata.
const (
	OrderBy     = "peregrine.order_by"
	OrderLimits = "peregrine.order_limits"
	DeadLetters = "peregrine.dead_letters"
	NakDelay    = "peregrine.nak_delay"
	Reads       = "peregrine.reads"
	Backup      = "peregrine.backup"

	ownPrefix  = "peregrine."
	mqttPrefix = "peregrine.mqtt." // keys of the MQTT broker

	mqttLayout   = mqttPrefix + "layout" // marks the streams of sessions
	mqttRetained = "$MQTT.rmsgs.>"       // the subjects of retained messages, whose stream nats-server may have made
)

// keyLimitsMax bounds the entries of max_ack_pending_per_subject. Each message is compared with all of them.
const keyLimitsMax = 256

// keysLogged bounds the keys or filters in one line of the log.
const keysLogged = 8

// Settings are the settings of one consumer.
type Settings struct {
	Keys        []consumer.KeyLimit
	DeadLetters bool
	Off         bool // the metadata says "false" for DeadLetters, and does not only leave it out
	NakDelay    time.Duration
	NakBackoff  bool
}

// Feature names the first setting that is in use, or returns "".
func (s *Settings) Feature() string {
	switch {
	case len(s.Keys) > 0:
		return "order by key"
	case s.DeadLetters:
		return DeadLetters
	case s.NakDelay > 0 || s.NakBackoff:
		return NakDelay
	}
	return ""
}

// Parse reads the settings of a consumer whose defaults are filled in.
func Parse(c *api.ConsumerConfig) (s Settings, err *api.Error) {
	if s.Keys, err = parseKeys(c); err != nil {
		return Settings{}, err
	}
	for _, parse := range []func(*api.ConsumerConfig) string{s.parseDeadLetters, s.parseNakDelay} {
		if reason := parse(c); reason != "" {
			return Settings{}, api.ErrConsumerCreate.With(reason)
		}
	}
	return s, nil
}

func (s *Settings) parseDeadLetters(c *api.ConsumerConfig) (reason string) {
	value := c.Metadata[DeadLetters]
	switch s.DeadLetters, s.Off = value == "true", value == "false"; {
	case value != "" && value != "true" && value != "false":
		return fmt.Sprintf(`metadata %s is %.80q, but must be "true" or "false"`, DeadLetters, value)
	case s.DeadLetters && c.AckPolicy != api.AckExplicit:
		return fmt.Sprintf(`metadata %s needs "ack_policy": "explicit"`, DeadLetters)
	}
	return ""
}

func (s *Settings) parseNakDelay(c *api.ConsumerConfig) (reason string) {
	value := c.Metadata[NakDelay]
	if value == "" {
		return ""
	}
	delay, err := time.ParseDuration(value)
	switch s.NakDelay, s.NakBackoff = delay, value == "backoff"; {
	case !s.NakBackoff && (err != nil || delay < 0):
		return fmt.Sprintf(`metadata %s is %.80q, but must be a duration such as "5s", or "backoff"`, NakDelay, value)
	case s.NakBackoff && len(c.Backoff) == 0:
		return fmt.Sprintf(`metadata %s is "backoff", but the consumer has no backoff list: add one, or use a duration such as "5s"`, NakDelay)
	case c.AckPolicy != api.AckExplicit && c.AckPolicy != api.AckAll:
		return fmt.Sprintf(`metadata %s needs acknowledgements, such as "ack_policy": "explicit"`, NakDelay)
	}
	return ""
}

// These show a right value in the errors about keys.
const (
	fieldExample = `for example "max_ack_pending_per_subject": [{"filter_subject": "orders.*.>", "wildcards": [1], "max_ack_pending": 1}]`
	shortExample = `for example "` + OrderBy + `": "orders.*.>"`
)

func parseKeys(c *api.ConsumerConfig) ([]consumer.KeyLimit, *api.Error) {
	entries, err := limitsOf(c)
	if err != nil {
		return nil, err
	}
	example := fieldExample
	invalid := func(format string, args ...any) *api.Error {
		return api.ErrConsumerSubjectLimitInvalid.With(fmt.Sprintf(format, args...))
	}
	if text := c.Metadata[OrderBy]; text != "" {
		if len(entries) > 0 {
			return nil, invalid("use either the field or the metadata, %s", shortExample)
		}
		entries = shortEntries(text)
		example = shortExample
		if entries == nil {
			return nil, invalid("%s has an empty filter; %s", OrderBy, example)
		}
	}
	switch {
	case len(entries) == 0:
		return nil, nil
	case c.AckPolicy != api.AckExplicit:
		return nil, api.ErrConsumerSubjectLimitRequiresAck.Err()
	case c.MaxAckPending <= 0:
		return nil, invalid(`the consumer needs a positive max_ack_pending, for example "max_ack_pending": 1000`)
	case len(entries) > keyLimitsMax:
		return nil, invalid("it has more than %d filters; %s", keyLimitsMax, example)
	}
	var limits []consumer.KeyLimit
	for _, e := range entries {
		limit, reason := keyLimit(e)
		for _, other := range limits {
			if reason == "" && sublist.SubjectsCollide(other.Filter, limit.Filter) {
				reason = fmt.Sprintf("overlaps with %.80q", other.Filter)
			}
		}
		if reason != "" {
			return nil, invalid("filter %.80q %s; %s", limit.Filter, reason, example)
		}
		limits = append(limits, limit)
	}
	return limits, nil
}

// shortEntries converts the value of OrderBy. It returns nil if a filter is empty.
func shortEntries(text string) (entries []api.SubjectLimit) {
	for _, filter := range strings.SplitN(text, ",", keyLimitsMax+1) {
		e := api.SubjectLimit{FilterSubject: strings.TrimSpace(filter), MaxAckPending: 1}
		if e.FilterSubject == "" {
			return nil
		}
		for i := range starsOf(e.FilterSubject) {
			e.Wildcards = append(e.Wildcards, i+1)
		}
		entries = append(entries, e)
	}
	return entries
}

// starsOf returns the positions of the tokens `*`.
func starsOf(filter string) (stars []int) {
	for at, token := range strings.Split(filter, ".") {
		if token == "*" {
			stars = append(stars, at)
		}
	}
	return stars
}

func keyLimit(e api.SubjectLimit) (l consumer.KeyLimit, reason string) {
	l.Filter = e.FilterSubject
	l.Max = e.MaxAckPending
	l.Filter = cmp.Or(l.Filter, ">")
	switch {
	case !sublist.IsValidSubject(l.Filter):
		return l, "is not a valid subject"
	case l.Max < 1:
		return l, "needs a max_ack_pending of at least 1"
	}
	stars := starsOf(l.Filter)
	sorted := slices.Sorted(slices.Values(e.Wildcards))
	for i, n := range sorted {
		switch {
		case n < 1 || n > len(stars):
			return l, fmt.Sprintf("has no wildcard %d: they count from 1, and it has %d", n, len(stars))
		case i > 0 && n == sorted[i-1]:
			return l, fmt.Sprintf("names wildcard %d twice", n)
		}
		l.Tokens = append(l.Tokens, stars[n-1])
	}
	if len(l.Tokens) == len(stars) && sublist.Token(l.Filter, sublist.NumTokens(l.Filter)) != ">" {
		l.Tokens = nil // the key is the whole subject
	}
	return l, ""
}

// CheckStream refuses a bad value in the metadata of a stream.
func CheckStream(c *api.StreamConfig) *api.Error {
	if value := c.Metadata[Reads]; value != "" && value != "strong" {
		return api.ErrStreamInvalidConfig.With(fmt.Sprintf(`metadata %s is %.80q, but must be "strong", or "" to end the setting`, Reads, value))
	}
	if value := c.Metadata[Backup]; value != "" && value != "true" && value != "false" {
		return api.ErrStreamInvalidConfig.With(fmt.Sprintf(`metadata %s is %.80q, but must be "false" or "true"`, Backup, value))
	}
	return nil
}

// StrongReads reports whether only the leader answers the direct gets of a stream, after a quorum has confirmed it.
func StrongReads(c *api.StreamConfig) bool { return c.Metadata[Reads] == "strong" || AlwaysStrong(c) }

// AlwaysStrong reports whether a stream has one of the stored formats of MQTT. All releases read these strongly without the
// setting, and their brokers rely on that, also those of leaf nodes, whose release no feature level tells.
func AlwaysStrong(c *api.StreamConfig) bool {
	return c.Metadata[mqttLayout] != "" || (len(c.Subjects) > 0 && c.Subjects[0] == mqttRetained)
}
