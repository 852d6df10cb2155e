package queues

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// Clients drop an unknown field when they write a configuration back, but they keep its metadata. So answers show
// max_ack_pending_per_subject also as the metadata OrderLimits, and requests may have either. Only the field is stored.

const limitsExample = `for example "` + OrderLimits + `": "[{\"filter_subject\": \"orders.*\", \"max_ack_pending\": 1}]"`

// limitsOf returns the field of a configuration, or else the entries in its metadata.
func limitsOf(c *api.ConsumerConfig) (entries []api.SubjectLimit, err *api.Error) {
	text := c.Metadata[OrderLimits]
	if text == "" || c.MaxAckPendingPerSubject != nil {
		return c.MaxAckPendingPerSubject, nil
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields() // a mistyped member would give other keys
	if !json.Valid([]byte(text)) || decoder.Decode(&entries) != nil {
		return nil, api.ErrConsumerSubjectLimitInvalid.With(fmt.Sprintf("metadata %s is %.80q, but must be a list in JSON; %s",
			OrderLimits, text, limitsExample))
	}
	return entries, nil
}

// ShowLimits returns a configuration for an answer. It does not change c.
func ShowLimits(c *api.ConsumerConfig) *api.ConsumerConfig {
	if len(c.MaxAckPendingPerSubject) == 0 {
		return c
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)                  // filters have >
	_ = encoder.Encode(c.MaxAckPendingPerSubject) // it has only strings and numbers
	shown := *c
	shown.Metadata = map[string]string{}
	maps.Copy(shown.Metadata, c.Metadata)
	shown.Metadata[OrderLimits] = strings.TrimSpace(text.String())
	return &shown
}

// Idle describes the settings of a consumer that can never apply.
func (s *Settings) Idle(stream *api.StreamConfig, c *api.ConsumerConfig) (reasons []string) {
	misses := func(subjects []string, filter string) bool {
		return len(subjects) > 0 && !slices.ContainsFunc(subjects, func(other string) bool { return sublist.SubjectsCollide(other, filter) })
	}
	for _, l := range s.Keys {
		switch {
		case misses(storedSubjects(stream), l.Filter):
			reasons = append(reasons, fmt.Sprintf("the filter %.80q of the keys matches no subject of the stream", l.Filter))
		case misses(c.Filters(), l.Filter):
			reasons = append(reasons, fmt.Sprintf("the filter %.80q of the keys matches no subject of the consumer", l.Filter))
		case l.Max > c.MaxAckPending:
			reasons = append(reasons, fmt.Sprintf("the limit of the keys of %.80q is above max_ack_pending", l.Filter))
		}
	}
	if (s.NakDelay > 0 || s.NakBackoff) && c.MaxDeliver == 1 {
		reasons = append(reasons, NakDelay+" needs a second delivery, but max_deliver is 1")
	}
	return reasons[:min(len(reasons), keysLogged)]
}

// storedSubjects returns filters that match all subjects of a stream's new messages, or nil if those are unknown.
func storedSubjects(c *api.StreamConfig) []string {
	if c.Mirror != nil || len(c.Sources) > 0 {
		return nil
	}
	t := c.SubjectTransform
	if t == nil {
		return c.Subjects
	}
	literal, _, computed := strings.Cut(strings.ReplaceAll(t.Destination, "$", "{"), "{") // a function may yield several tokens
	if computed {
		literal = t.Destination[:strings.LastIndexByte(literal, '.')+1] + ">"
	}
	if t.Source == "" || Widens(c.Subjects, []string{t.Source}) {
		return []string{literal}
	}
	return append(slices.Clone(c.Subjects), literal)
}

// IdleOfStream describes a setting of a stream that can never apply, or returns "".
func IdleOfStream(c *api.StreamConfig) string {
	if c.Metadata[Reads] != "" && !c.AllowDirect {
		return Reads + " is for direct gets, but allow_direct is off"
	}
	return ""
}
