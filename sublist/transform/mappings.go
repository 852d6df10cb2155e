package transform

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"peregrine/sublist"
)

// Destination is one of the subjects to which a mapping may lead.
type Destination struct {
	Subject string
	Weight  uint8  // percent
	Cluster string // the destination is used only in this cluster; "": in clusters without destinations of their own
}

// Mappings is an account's list of subject mappings. The first mapping whose
// source matches decides. The zero value is empty. Add must not be
// called after it is shared.
type Mappings struct {
	list   []*mapping
	index  sublist.Patterns // of the sources in list
	prefix string           // that all sources have
}

type mapping struct {
	source   string
	wild     bool
	local    []choice            // for clusters that are not in clusters
	clusters map[string][]choice // by cluster name
}

// choice is a destination with the sum of weights up to and including its own.
type choice struct {
	transform *Transform
	weight    uint8
	below     uint8 // chosen for a random number from 0 to 99 below this one
}

// Sources returns the subjects that have a mapping, with wildcards. m may be nil.
func (m *Mappings) Sources() (all []string) {
	if m != nil {
		for _, one := range m.list {
			all = append(all, one.source)
		}
	}
	return all
}

// Add maps source to destinations by weight. It replaces an existing mapping of
// the same source. If the weights for a cluster do not add up to 100, the
// remaining messages keep their subject, or are dropped if source itself is
// among the destinations.
//
// Errors: ErrBadSubject, ErrWeight, ErrTotalWeight, a duplicate destination, and
// those of Validate.
func (ms *Mappings) Add(source string, destinations ...Destination) error {
	if !sublist.IsValidSubject(source) {
		return ErrBadSubject
	}
	m := &mapping{source: source, wild: sublist.HasWildcard(source)}
	seen := make(map[string]bool)
	weights := make(map[string]int)
	for _, d := range destinations {
		if seen[d.Subject] {
			return fmt.Errorf("duplicate entry for %q", d.Subject)
		}
		seen[d.Subject] = true
		if d.Weight > 100 {
			return ErrWeight
		}
		if weights[d.Cluster] += int(d.Weight); weights[d.Cluster] > 100 {
			return ErrTotalWeight
		}
		if err := Validate(source, d.Subject); err != nil {
			return err
		}
		t, err := New(source, d.Subject)
		if err != nil {
			return err
		}
		m.put(d, t)
	}
	if err := m.settle(!seen[source]); err != nil {
		return err
	}
	ms.share(source)
	if i := ms.index.Index(source); i >= 0 {
		ms.list[i] = m
		return nil
	}
	ms.list = append(ms.list, m)
	ms.index.Add(source)
	return nil
}

// share shortens the common prefix to what source has of it.
func (ms *Mappings) share(source string) {
	literal := source
	if i := strings.IndexAny(source, "*>"); i >= 0 {
		literal = source[:i]
	}
	if len(ms.list) == 0 {
		ms.prefix = literal
		return
	}
	n := 0
	for n < min(len(literal), len(ms.prefix)) && literal[n] == ms.prefix[n] {
		n++
	}
	ms.prefix = ms.prefix[:n]
}

// Concerns reports whether subject may be mapped. It is quick, and not always right when it
// says so. ms may be nil.
func (ms *Mappings) Concerns(subject []byte) bool {
	return ms != nil && len(subject) >= len(ms.prefix) && string(subject[:len(ms.prefix)]) == ms.prefix
}

func (m *mapping) put(d Destination, t *Transform) {
	c := choice{transform: t, weight: d.Weight}
	if d.Cluster == "" {
		m.local = append(m.local, c)
		return
	}
	if m.clusters == nil {
		m.clusters = make(map[string][]choice)
	}
	m.clusters[d.Cluster] = append(m.clusters[d.Cluster], c)
}

// settle completes all lists of choices. With keep, messages keep their subject
// if the weights do not add up to 100.
func (m *mapping) settle(keep bool) (err error) {
	original := m.source
	if m.wild {
		original = WithPlaceholders(original)
	}
	same, err := New(m.source, original)
	if err != nil {
		return err
	}
	m.local = settled(m.local, same, keep)
	for cluster, choices := range m.clusters {
		m.clusters[cluster] = settled(choices, same, keep)
	}
	return nil
}

func settled(choices []choice, same *Transform, keep bool) []choice {
	total := uint8(0)
	for _, c := range choices {
		total += c.weight
	}
	if total != 100 && keep {
		choices = append(choices, choice{transform: same, weight: 100 - total})
	}
	slices.SortStableFunc(choices, func(a, b choice) int { return cmp.Compare(a.weight, b.weight) })
	sum := uint8(0)
	for i := range choices {
		sum += choices[i].weight
		choices[i].below = sum
	}
	return choices
}

// Len returns the number of sources.
func (ms *Mappings) Len() int { return len(ms.list) }

// Choices calls f for every destination, in the order in which sources and
// destinations are tried. The Weight that f receives is the sum up to and
// including that destination.
func (ms *Mappings) Choices(f func(source string, d Destination)) {
	for _, m := range ms.list {
		for _, c := range m.local {
			f(m.source, Destination{Subject: c.transform.Destination(), Weight: c.below})
		}
		for _, cluster := range slices.Sorted(maps.Keys(m.clusters)) {
			for _, c := range m.clusters[cluster] {
				f(m.source, Destination{Subject: c.transform.Destination(), Weight: c.below, Cluster: cluster})
			}
		}
	}
}

// Map appends the subject to which the mappings lead from subject, and returns
// the extended slice. subject is borrowed. cluster is the name of the server's
// cluster, or "". If no source matches, mapped is false and dst is unchanged.
// If a mapping drops the message, mapped is true and nothing is appended.
func (ms *Mappings) Map(dst, subject []byte, cluster string, random Random) (_ []byte, mapped bool) {
	if !ms.Concerns(subject) {
		return dst, false
	}
	i := sublist.FirstCovering(&ms.index, subject)
	if i < 0 {
		return dst, false
	}
	m, whole := ms.list[i], subject
	if i == 0 && !m.wild {
		// In this case nats-server has not split the subject into tokens yet, and hashes an empty subject. Partitions must be the same here.
		whole = nil
	}
	if t := m.choose(cluster, random); t != nil {
		dst = t.apply(dst, subject, whole, random)
	}
	return dst, true
}

// choose returns a destination by weight, or nil if the message is dropped.
func (m *mapping) choose(cluster string, random Random) *Transform {
	choices := m.local
	if len(m.clusters) > 0 {
		if own := m.clusters[cluster]; own != nil {
			choices = own
		}
	}
	if len(choices) == 1 && choices[0].below == 100 {
		return choices[0].transform
	}
	if random == nil {
		random = rand.Uint32N
	}
	n := uint8(random(100))
	for i := range choices {
		if n < choices[i].below {
			return choices[i].transform
		}
	}
	return nil
}
