package api

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// streamCheck completes and checks the configuration of a stream.
type streamCheck struct {
	*Rules
	c        *StreamConfig
	old      *StreamConfig // nil unless c is an update
	pedantic bool
}

// CheckStream completes c, which is owned, and refuses it if no stream can have it. With pedantic,
// it refuses values instead of correcting them.
func (r *Rules) CheckStream(c *StreamConfig, pedantic bool) *Error {
	return r.checkStream(c, nil, pedantic)
}

func (r *Rules) checkStream(c, old *StreamConfig, pedantic bool) *Error {
	k := streamCheck{r, c, old, pedantic}
	// The first refusal is the answer, so the order matters.
	for _, step := range []func() *Error{
		k.names, k.enums, k.numbers, k.age, k.duplicates, k.counters, k.discard, k.markers, k.schedules,
		k.persistence, k.mirror, k.sources, k.prefixes, k.cycles, k.subjects, k.bytes, k.transform, k.republish, k.placement,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (k *streamCheck) names() *Error {
	c := k.c
	return judge(
		rule{!ValidName(c.Name), ErrStreamInvalidConfig, `stream name is required and can not contain '.', '*', '>', '\', '/'`},
		rule{len(c.Name) > MaxNameLen, ErrStreamInvalidConfig, "stream name is too long, maximum allowed is 255"},
		rule{len(c.Description) > MaxDescriptionLen, ErrStreamInvalidConfig, "stream description is too long, maximum allowed is 4096"},
		rule{metadataLen(c.Metadata) > MaxMetadataLen, ErrStreamInvalidConfig, "stream metadata exceeds maximum size of 131072 bytes"},
	)
}

// enums checks values that JSON cannot have.
func (k *streamCheck) enums() *Error {
	c := k.c
	if c.Storage == storageUnset {
		c.Storage = StorageFile
	}
	return judge(
		rule{!known(retentionWords, c.Retention), ErrStreamInvalidConfig, "invalid retention"},
		rule{!known(discardWords, c.Discard), ErrStreamInvalidConfig, "invalid discard policy"},
		rule{!known(compressionWords, c.Compression), ErrStreamInvalidConfig, "invalid compression"},
		rule{!known(storageWords, c.Storage), ErrStreamInvalidConfig, "invalid storage type"},
	)
}

func (k *streamCheck) numbers() *Error {
	c := k.c
	if c.Replicas == 0 {
		c.Replicas = 1
	}
	if err := judge(
		rule{c.Replicas > MaxReplicas, ErrStreamInvalidConfig, "maximum replicas is " + strconv.Itoa(MaxReplicas)},
		rule{c.Replicas < 0, ErrReplicasCountCannotBeNegative, ""},
		rule{c.FirstSeq >= 1<<63, ErrStreamInvalidConfig, "first sequence must be less than 2^63"},
	); err != nil {
		return err
	}
	for _, err := range []*Error{
		unlimited(&c.MaxMsgs, "max_msgs", k.pedantic),
		unlimited(&c.MaxMsgsPerSubject, "max_msgs_per_subject", k.pedantic),
		unlimited(&c.MaxBytes, "max_bytes", k.pedantic),
		unlimited(&c.MaxMsgSize, "max_msg_size", k.pedantic),
		unlimited(&c.MaxConsumers, "max_consumers", k.pedantic),
	} {
		if err != nil {
			return err
		}
	}
	return nil
}

// unlimited replaces 0 and negative numbers by -1. If pedantic, it refuses numbers below -1.
func unlimited[N int | int32 | int64](n *N, name string, pedantic bool) *Error {
	if *n < -1 && pedantic {
		return ErrPedantic.With(name + " must be set to -1")
	}
	if *n <= 0 {
		*n = -1
	}
	return nil
}

const shortestAge = 100 * time.Millisecond

func (k *streamCheck) age() *Error {
	return judge(
		rule{k.c.MaxAge < 0, ErrStreamInvalidConfig, "max age can not be negative"},
		rule{k.c.MaxAge != 0 && k.c.MaxAge < shortestAge, ErrStreamInvalidConfig, "max age needs to be >= 100ms"},
	)
}

func (k *streamCheck) duplicates() *Error {
	c := k.c
	limit := k.Server.DuplicateWindow
	if c.DuplicateWindow == 0 && c.Mirror == nil {
		pedantic := k.pedantic && len(c.Sources) == 0 // nats-server has no default with sources, and so refuses nothing
		window := DefaultDuplicateWindow
		if limit > 0 && limit < window {
			if pedantic {
				return ErrPedantic.With("duplicate window limits are higher than current limits")
			}
			window = limit
		}
		if c.MaxAge != 0 && c.MaxAge < window {
			if pedantic {
				return ErrPedantic.With("duplicate window cannot be bigger than max age")
			}
			window = c.MaxAge
		}
		c.DuplicateWindow = window
	}
	w := c.DuplicateWindow
	return judge(
		rule{w < 0, ErrStreamInvalidConfig, "duplicates window can not be negative"},
		rule{c.MaxAge != 0 && w > c.MaxAge, ErrStreamInvalidConfig, "duplicates window can not be larger then max age"},
		rule{limit > 0 && w > limit, ErrStreamInvalidConfig, "duplicates window can not be larger then server limit of " + limit.String()},
		rule{w > 0 && w < shortestAge, ErrStreamInvalidConfig, "duplicates window needs to be >= 100ms"},
		rule{c.DenyPurge && c.AllowRollup, ErrStreamInvalidConfig, "roll-ups require the purge permission"},
	)
}

func (k *streamCheck) counters() *Error {
	c := k.c
	if !c.AllowMsgCounter {
		return nil
	}
	hadTTLs := k.old != nil && k.old.AllowMsgCounter && k.old.AllowMsgTTL // markers turn them on after this check
	return judge(
		rule{k.choosesDiscardNew(), ErrStreamInvalidConfig, "counter stream cannot use discard new"},
		rule{c.AllowMsgTTL && !hadTTLs, ErrStreamInvalidConfig, "counter stream cannot use message TTLs"},
		rule{c.AllowMsgSchedules, ErrStreamInvalidConfig, "counter stream cannot use message schedules"},
		rule{c.Retention != RetentionLimits, ErrStreamInvalidConfig, "counter stream can only use limits retention"},
	)
}

// sealed reports whether c may have the values that sealing has set: discard new, deny purge, and no rollups.
func (k *streamCheck) sealed() bool { return k.c.Sealed && (k.old == nil || k.old.Sealed) }

func (k *streamCheck) choosesDiscardNew() bool { return k.c.Discard == DiscardNew && !k.sealed() }

func (k *streamCheck) lacksRollup() bool { return !k.c.AllowRollup && !k.sealed() }

func (k *streamCheck) discard() *Error {
	c := k.c
	if !c.DiscardNewPerSubject {
		return nil
	}
	return judge(
		rule{c.Discard != DiscardNew, ErrStreamInvalidConfig, "discard new per subject requires discard new policy to be set"},
		rule{c.MaxMsgsPerSubject <= 0, ErrStreamInvalidConfig, "discard new per subject requires max msgs per subject > 0"},
	)
}

func (k *streamCheck) markers() *Error {
	c := k.c
	if c.SubjectDeleteMarkerTTL == 0 {
		return nil
	}
	if err := judge(
		rule{c.SubjectDeleteMarkerTTL < 0, ErrStreamInvalidConfig, "subject delete marker TTL must not be negative"},
		rule{c.SubjectDeleteMarkerTTL < time.Second, ErrStreamInvalidConfig, "subject delete marker TTL must be at least 1 second"},
		rule{!c.AllowMsgTTL && k.pedantic, ErrStreamInvalidConfig, "subject delete marker cannot be set if message TTLs are disabled"},
		rule{k.lacksRollup() && k.pedantic, ErrStreamInvalidConfig, "subject delete marker cannot be set if roll-ups are disabled"},
	); err != nil {
		return err
	}
	c.AllowMsgTTL = true
	k.needsRollup()
	return nil
}

// needsRollup turns on rollups: markers and schedules replace messages with them.
func (k *streamCheck) needsRollup() {
	if k.lacksRollup() {
		k.c.AllowRollup, k.c.DenyPurge = true, false
	}
}

func (k *streamCheck) schedules() *Error {
	c := k.c
	if !c.AllowMsgSchedules {
		return nil
	}
	if err := judge(
		rule{k.choosesDiscardNew(), ErrStreamInvalidConfig, "message scheduling cannot use discard new"},
		rule{k.lacksRollup() && k.pedantic, ErrStreamInvalidConfig, "message scheduling cannot be set if roll-ups are disabled"},
	); err != nil {
		return err
	}
	k.needsRollup()
	return nil
}

func (k *streamCheck) persistence() *Error {
	c := k.c
	if c.PersistMode != PersistAsync {
		return nil
	}
	return judge(
		rule{c.Storage != StorageFile, ErrStreamInvalidConfig, "async persist mode is only supported on file storage"},
		rule{c.Replicas > 1, ErrStreamInvalidConfig, "async persist mode is not supported on replicated streams"},
		rule{c.AllowAtomic, ErrStreamInvalidConfig, "async persist mode is not supported with atomic batch publish"},
	)
}

// reservedSpaces are subjects of the server. Only a stream without acknowledgements may capture
// them, except for the free part.
var reservedSpaces = []struct{ all, free, name string }{
	{"$JS.>", "$JS.EVENT.>", "jetstream"},
	{"$JSC.>", "$JS.EVENT.>", "jetstream"},
	{"$NRG.>", "$JS.EVENT.>", "jetstream"},
	{"$SYS.>", "$SYS.ACCOUNT.>", "system"},
}

func (k *streamCheck) subjects() *Error {
	c := k.c
	if len(c.Subjects) == 0 {
		if c.Mirror == nil && len(c.Sources) == 0 {
			c.Subjects = []string{c.Name}
		}
		return nil
	}
	overlap, with := firstOverlap(c.Subjects)
	for i, s := range c.Subjects {
		if err := judge(
			rule{!sublist.IsValidSubject(s), ErrStreamInvalidConfig, "invalid subject"},
			rule{s == ">" && !c.NoAck, ErrStreamInvalidConfig, "capturing all subjects requires no-ack to be true"},
			rule{s == ">" && c.Replicas != 1, ErrStreamInvalidConfig, "capturing all subjects requires replicas of 1"},
		); err != nil {
			return err
		}
		for _, space := range reservedSpaces {
			if !c.NoAck && sublist.SubjectsCollide(s, space.all) && !sublist.SubsetMatch(s, space.free) {
				return invalid("subjects that overlap with " + space.name + " api require no-ack to be true")
			}
		}
		if i == overlap && with < 0 {
			return invalid("subjects have too many wildcards to be compared")
		}
		if i == overlap {
			return invalid(fmt.Sprintf("subject %q overlaps with %q", s, c.Subjects[with]))
		}
	}
	return nil
}

func (k *streamCheck) bytes() *Error {
	c := k.c
	l, _, ok := k.limits(c.Replicas)
	if !ok {
		return nil
	}
	limit := l.StorageMaxStreamBytes
	if c.Storage == StorageMemory {
		limit = l.MemoryMaxStreamBytes
	}
	return judge(
		rule{l.MaxBytesRequired && c.MaxBytes <= 0, ErrStreamMaxBytesRequired, ""},
		rule{limit > 0 && c.MaxBytes > limit, ErrStreamMaxStreamBytesExceeded, ""},
	)
}

func (k *streamCheck) transform() *Error {
	t := k.c.SubjectTransform
	if t == nil {
		return nil
	}
	return checkTransform(t, ErrStreamTransformInvalidSource, ErrStreamTransformInvalidDestination)
}

// checkTransform refuses a transform with the code source or destination.
func checkTransform(t *SubjectTransform, source, destination Code) *Error {
	if t.Source != "" && !sublist.IsValidSubject(t.Source) {
		return source.With("invalid subject " + t.Source)
	}
	if err := transform.Validate(t.Source, t.Destination); err != nil {
		return destination.With(err.Error())
	}
	return nil
}

const republishCycle = "stream configuration for republish destination forms a cycle"

func (k *streamCheck) republish() *Error {
	c := k.c
	p := k.c.Republish
	if p == nil {
		return nil
	}
	if p.Source == "" {
		if k.pedantic {
			return ErrPedantic.With("republish source can not be empty")
		}
		p.Source = ">"
	}
	// From everything to everything means the subjects that the stream's transform makes, if that
	// transform covers the whole stream.
	if t := c.SubjectTransform; t != nil && p.Source == ">" && p.Destination == ">" && slices.Equal(c.Subjects, []string{t.Source}) {
		if k.pedantic {
			return ErrPedantic.With("implicit republish based on subject transform")
		}
		p.Source, p.Destination = t.Destination, t.Destination
	}
	if slices.ContainsFunc(c.Subjects, func(s string) bool { return sublist.SubjectsCollide(p.Destination, s) }) {
		return invalid(republishCycle)
	}
	if p.Destination == "" {
		return nil // nothing is republished
	}
	if _, err := transform.New(p.Source, p.Destination); err != nil {
		return invalid(fmt.Sprintf("stream configuration for republish with transform from '%s' to '%s' not valid", p.Source, p.Destination))
	}
	return nil
}

func (k *streamCheck) placement() *Error {
	p := k.c.Placement
	if p == nil {
		return nil
	}
	if p.Cluster == "" && p.Preferred == "" && p.Tags == nil {
		k.c.Placement = nil
	}
	return judge(rule{p.Preferred != "", ErrStreamInvalidConfig, "preferred server not permitted in placement"})
}
