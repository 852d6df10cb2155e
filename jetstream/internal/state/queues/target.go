package queues

import (
	"fmt"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// Takes reports whether a stream takes all dead letters of a consumer of origin.
func Takes(target, origin *api.StreamConfig, c *api.ConsumerConfig) bool {
	prefix := Prefix(origin.Name, c.Name)
	covers := func(filter string) bool {
		return slices.ContainsFunc(target.Subjects, func(s string) bool { return sublist.SubsetMatch(prefix+filter, s) })
	}
	if covers(">") {
		return true
	}
	filters := c.Filters()
	if len(filters) == 0 && origin.Mirror == nil && len(origin.Sources) == 0 && origin.SubjectTransform == nil {
		filters = origin.Subjects
	}
	return len(filters) > 0 && !slices.ContainsFunc(filters, func(filter string) bool { return !covers(filter) })
}

// NoTarget returns the reason for a consumer whose dead letters no stream takes.
func NoTarget(prefix string) string {
	return fmt.Sprintf("no stream takes the subject %s>. Make one: nats stream add DLQ --subjects '%s>' --discard new --defaults",
		prefix, Space)
}

// Unsuitable returns the reason why a target could lose the dead letters that begin with prefix, or "".
func Unsuitable(target *api.StreamConfig, prefix string) string {
	reason := ""
	switch t := target.SubjectTransform; {
	case target.NoAck:
		reason = "sends no acknowledgements: turn no_ack off"
	case target.Retention == api.RetentionInterest:
		reason = `drops messages that no consumer wants: use "retention": "limits"`
	case t != nil && (t.Source == "" || sublist.SubjectsCollide(t.Source, prefix+">")):
		reason = "changes the subjects of dead letters: remove its subject_transform"
	default:
		return ""
	}
	return fmt.Sprintf("stream %q %s", target.Name, reason)
}

// Evicts reports whether a full target removes old dead letters for new ones.
func Evicts(target *api.StreamConfig) bool {
	return (target.Discard != api.DiscardNew && (target.MaxMsgs > 0 || target.MaxBytes > 0)) ||
		(target.MaxMsgsPerSubject > 0 && !target.DiscardNewPerSubject)
}

// TakesDeadLetters reports whether some subjects of a stream begin with Space, and whether all do.
func TakesDeadLetters(c *api.StreamConfig) (some, only bool) {
	some = slices.ContainsFunc(c.Subjects, func(s string) bool { return strings.HasPrefix(s, Space) })
	return some, some && !slices.ContainsFunc(c.Subjects, func(s string) bool { return !strings.HasPrefix(s, Space) })
}

// Risk says how the limits of a target end dead letters, or returns "".
func Risk(target *api.StreamConfig) string {
	switch {
	case target.MaxMsgsPerSubject > 0 && !target.DiscardNewPerSubject:
		return `removes old dead letters when a subject is full. With "discard": "new" and "discard_new_per_subject" they wait instead`
	case Evicts(target):
		return `removes old dead letters when it is full. With "discard": "new" they wait instead`
	case target.MaxAge > 0:
		return fmt.Sprintf("removes dead letters after its max_age of %v", target.MaxAge)
	}
	return ""
}

// Outlives reports whether a target keeps its messages through a restart that a consumer of origin does not survive.
func Outlives(target, origin *api.StreamConfig, c *api.ConsumerConfig) bool {
	inMemory := c.MemoryStorage || origin.Storage == api.StorageMemory
	return inMemory && (target.Storage != api.StorageMemory || (target.Replicas > 1 && origin.Replicas <= 1))
}

// Widens reports whether filters match all that the old ones have matched. An empty list matches all.
func Widens(old, filters []string) bool {
	if len(old) == 0 {
		old = []string{">"}
	}
	return len(filters) == 0 || !slices.ContainsFunc(old, func(was string) bool {
		return !slices.ContainsFunc(filters, func(filter string) bool { return sublist.SubsetMatch(was, filter) })
	})
}

// Circles reports whether a message of holder is a dead letter whose own dead letter would go to holder, or that has been in holder before.
// prefix is that of its consumer.
func Circles(holder *api.StreamConfig, prefix, subject string) bool {
	if !strings.HasPrefix(subject, Space) {
		return false
	}
	for rest := subject; strings.HasPrefix(rest, Space); {
		tokens := strings.SplitN(rest, ".", 4)
		if len(tokens) < 4 {
			break
		}
		rest = tokens[3]
		if tokens[1] == holder.Name {
			return true
		}
	}
	return slices.ContainsFunc(holder.Subjects, func(s string) bool { return sublist.SubsetMatch(prefix+subject, s) })
}
