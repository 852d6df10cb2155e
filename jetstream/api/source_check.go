package api

import (
	"fmt"
	"slices"
	"strings"

	"peregrine/sublist"
)

func (k *streamCheck) mirror() *Error {
	c := k.c
	m := k.c.Mirror
	if m == nil {
		return nil
	}
	if err := judge(
		rule{c.FirstSeq > 0, ErrMirrorWithFirstSeq, ""},
		rule{len(c.Subjects) > 0, ErrMirrorWithSubjects, ""},
		rule{len(c.Sources) > 0, ErrMirrorWithSources, ""},
		rule{c.AllowMsgCounter, ErrMirrorWithCounters, ""},
		rule{c.AllowAtomic, ErrMirrorWithAtomicPublish, ""},
		rule{c.AllowBatched, ErrMirrorWithBatchPublish, ""},
		rule{c.AllowMsgSchedules, ErrMirrorWithMsgSchedules, ""},
		rule{!validSourceConsumer(m), ErrMirrorDurableConsumerCfgInvalid, ""},
		rule{m.FilterSubject != "" && len(m.SubjectTransforms) != 0, ErrMirrorMultipleFiltersNotAllowed, ""},
		rule{c.SubjectDeleteMarkerTTL > 0, ErrStreamInvalidConfig, "subject delete markers forbidden on mirrors"},
	); err != nil {
		return err
	}
	overlap, _ := firstOverlap(sourcesOf(m.SubjectTransforms))
	for i := range m.SubjectTransforms {
		if err := checkTransform(&m.SubjectTransforms[i], ErrMirrorInvalidSubjectFilter, ErrMirrorInvalidTransformDestination); err != nil {
			return err
		}
		if i == overlap {
			return ErrMirrorOverlappingSubjectFilters.Err()
		}
	}
	if m.External != nil {
		return nil
	}
	if !ValidName(m.Name) {
		return ErrMirrorInvalidStreamName.Err()
	}
	origin := k.Streams.Stream(m.Name)
	if origin == nil {
		return nil // the origin may be created later
	}
	if smaller(c, origin) {
		return ErrMirrorMaxMessageSizeTooBig.Err()
	}
	if k.pedantic && c.MirrorDirect != origin.AllowDirect {
		return ErrPedantic.With("origin stream has direct get set, mirror has it disabled")
	}
	c.MirrorDirect = origin.AllowDirect
	return nil
}

// smaller reports whether some message of origin does not fit into c.
func smaller(c, origin *StreamConfig) bool {
	return c.MaxMsgSize > 0 && origin.MaxMsgSize > 0 && c.MaxMsgSize < origin.MaxMsgSize
}

func sourcesOf(transforms []SubjectTransform) []string {
	s := make([]string, len(transforms))
	for i := range transforms {
		s[i] = transforms[i].Source
	}
	return s
}

// validSourceConsumer reports whether s names no consumer, or one that it can copy through. Such a
// consumer has a start and a filter of its own.
func validSourceConsumer(s *StreamSource) bool {
	c := s.Consumer
	return c == nil || (ValidName(c.Name) && sublist.IsValidPublishSubject(c.DeliverSubject) &&
		s.OptStartSeq == 0 && s.OptStartTime == nil && s.FilterSubject == "")
}

func (k *streamCheck) sources() *Error {
	c := k.c
	if len(c.Sources) > 0 && c.AllowMsgSchedules {
		return ErrSourceWithMsgSchedules.Err()
	}
	seen, consumers := map[string]bool{}, map[string]bool{}
	for _, s := range c.Sources {
		if s == nil || !ValidName(s.Name) {
			return ErrSourceInvalidStreamName.Err()
		}
		id := s.Identity()
		if seen[id] {
			return ErrSourceDuplicateDetected.Err()
		}
		seen[id] = true
		if err := k.source(s, consumers); err != nil {
			return err
		}
	}
	return nil
}

// source checks one source. consumers contains the named consumers of earlier sources.
func (k *streamCheck) source(s *StreamSource, consumers map[string]bool) *Error {
	if s.FilterSubject != "" && len(s.SubjectTransforms) != 0 {
		return ErrSourceMultipleFiltersNotAllowed.Err()
	}
	for i := range s.SubjectTransforms {
		if err := checkTransform(&s.SubjectTransforms[i], ErrSourceInvalidSubjectFilter, ErrSourceInvalidTransformDestination); err != nil {
			return err
		}
	}
	if anyWithin(sourcesOf(s.SubjectTransforms)) {
		return ErrSourceOverlappingSubjectFilters.Err()
	}
	if !validSourceConsumer(s) {
		return ErrSourceDurableConsumerCfgInvalid.Err()
	}
	if s.Consumer != nil {
		id := s.originName() + " " + s.Consumer.Name
		if consumers[id] {
			return ErrSourceDurableConsumerDuplicateDetected.Err()
		}
		consumers[id] = true
	}
	if s.External == nil {
		if origin := k.Streams.Stream(s.Name); origin != nil && smaller(k.c, origin) {
			return ErrSourceMaxMessageSizeTooBig.Err()
		}
	}
	return nil
}

// anyWithin reports whether one of patterns is covered by another.
func anyWithin(patterns []string) bool {
	// Usually no two patterns share a subject, and so none covers another.
	if overlap, _ := firstOverlap(patterns); overlap < 0 {
		return false
	}
	if len(patterns) > maxOverlapping {
		return true
	}
	for i, p := range patterns {
		if within(p, i, patterns) {
			return true
		}
	}
	return false
}

// within reports whether pattern, which is patterns[i], is covered by another of them.
func within(pattern string, i int, patterns []string) bool {
	for j, other := range patterns {
		if i != j && sublist.SubsetMatch(pattern, other) {
			return true
		}
	}
	return false
}

// maxOverlapping is the length of the longest list that is compared pattern by pattern.
const maxOverlapping = 4096

// originName returns the name of the stream, with a hash of the API prefix if it has one.
func (s *StreamSource) originName() string {
	if s.External == nil {
		return s.Name
	}
	return s.Name + ":" + Hash(s.External.APIPrefix)
}

// Identity returns a text that differs between the sources of a stream: place, filter and
// destination. HeaderStreamSource of a copied message contains it.
func (s *StreamSource) Identity() string {
	originName := s.originName()
	if s.Consumer != nil {
		originName += ":C=" + Hash(s.Consumer.Name)
	}
	if len(s.SubjectTransforms) == 0 {
		return originName + " " + orAll(s.FilterSubject) + " >"
	}
	var from, to []string
	for _, t := range s.SubjectTransforms {
		from = append(from, orAll(t.Source))
		to = append(to, orAll(t.Destination))
	}
	return originName + " " + strings.Join(from, "\f") + " " + strings.Join(to, "\f")
}

func orAll(subject string) string {
	if subject == "" {
		return ">"
	}
	return subject
}

// prefixes checks the subject prefixes of streams in other accounts and domains.
func (k *streamCheck) prefixes() *Error {
	sources := k.c.Sources
	if k.c.Mirror != nil {
		sources = []*StreamSource{k.c.Mirror}
	}
	var deliver, apis, subjects []string
	seen := map[string]bool{}
	add := func(list *[]string, kind, value string) {
		if value != "" && !seen[kind+value] {
			seen[kind+value] = true
			*list = append(*list, value)
		}
	}
	for _, s := range sources {
		if s.External != nil {
			add(&deliver, "d", s.External.DeliverPrefix)
			add(&apis, "a", s.External.APIPrefix)
		} else if origin := k.Streams.Stream(s.Name); origin != nil && !seen["s"+s.Name] {
			seen["s"+s.Name] = true
			for _, subject := range origin.Subjects {
				// Other subjects do not match a longer one.
				if strings.HasSuffix(subject, ">") {
					add(&subjects, "", subject)
				}
			}
		}
	}
	if len(deliver)*len(subjects) > 1<<22 {
		return invalid("sources with external delivery prefixes are too many to be checked")
	}
	for _, prefix := range deliver {
		if !sublist.IsValidPublishSubject(prefix) {
			return ErrStreamInvalidExternalDeliverySubj.With(prefix)
		}
		for _, s := range subjects {
			if sublist.SubjectsCollide(s, prefix+"."+s) {
				return ErrStreamExternalDelPrefixOverlaps.With(prefix, s)
			}
		}
	}
	for _, prefix := range apis {
		if !sublist.IsValidPublishSubject(prefix) {
			return invalid(fmt.Sprintf("stream external api prefix %q must be a valid subject without wildcards", prefix))
		}
		if prefix == Prefix {
			return ErrStreamExternalApiOverlap.With(prefix, Prefix)
		}
	}
	return nil
}

// exactVisits is the number of streams that the search for cycles visits without leaving out
// repetitions.
const exactVisits = 4096

// cycles follows the streams that c copies from, as nats-server does: it also refuses a stream that
// it meets on two ways, if it has visited that one before.
func (k *streamCheck) cycles() *Error {
	if k.c.Mirror == nil && len(k.c.Sources) == 0 {
		return nil
	}
	visited, queued := map[string]bool{}, map[string]bool{}
	queue := []*StreamConfig{k.c}
	visits := 0
	visit := func(name string) {
		if visits >= exactVisits && queued[name] {
			return
		}
		visits++
		queued[name] = true
		if c := k.Streams.Stream(name); c != nil {
			queue = append(queue, c)
		}
	}
	for len(queue) > 0 {
		c := queue[0]
		queue = queue[1:]
		visited[c.Name] = true
		listens := collider(c.Subjects)
		for _, s := range c.Sources {
			if s.External != nil {
				continue
			}
			if !visited[s.Name] {
				visit(s.Name)
			} else if s.FilterSubject == "" || listens(s.FilterSubject) {
				return invalid("detected cycle")
			}
		}
		if m := c.Mirror; m != nil && m.External == nil {
			if visited[m.Name] {
				return invalid("detected cycle")
			}
			visit(m.Name)
		}
	}
	return nil
}

// checkFilters refuses filters that are no subjects. nats-server checks them after the limits, and
// only for new streams.
func checkFilters(c *StreamConfig) *Error {
	if m := c.Mirror; m != nil && !validFilter(m) {
		return ErrStreamCreate.With(fmt.Sprintf("subject filter '%s' for the mirror invalid subject", m.FilterSubject))
	}
	if i := slices.IndexFunc(c.Sources, func(s *StreamSource) bool { return !validFilter(s) }); i >= 0 {
		return ErrStreamCreate.With(fmt.Sprintf("subject filter '%s' for the source: invalid subject", c.Sources[i].FilterSubject))
	}
	return nil
}

// checkChangedFilters is checkFilters for an update, which has another error and cannot change a mirror.
func checkChangedFilters(c *StreamConfig) *Error {
	if i := slices.IndexFunc(c.Sources, func(s *StreamSource) bool { return !validFilter(s) }); i >= 0 {
		return ErrSourceInvalidSubjectFilter.With("invalid subject " + c.Sources[i].FilterSubject)
	}
	return nil
}

func validFilter(s *StreamSource) bool {
	return s.FilterSubject == "" || sublist.IsValidSubject(s.FilterSubject)
}
