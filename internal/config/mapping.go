package config

import (
	"fmt"
	"strconv"
	"strings"

	"peregrine/internal/config/grammar"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Mapping changes the subject of published messages.
type Mapping struct {
	Source string
	Dests  []MapDest
}

// MapDest is a destination of a mapping.
type MapDest struct {
	Subject string
	Weight  uint8  // percent
	Cluster string // the mapping applies only in this cluster; "": in all
}

const mappingRange = "for each source subject, a subject or blocks as in `accounts[].mappings`"

// mappings reads a map from subjects to destinations for the given account.
func (r *reader) mappings(v *grammar.Value, account string) []Mapping {
	t, ok := r.table(v)
	if !ok {
		return nil
	}
	var all []Mapping
	for source, e := range t.All() {
		if !sublist.IsValidSubject(source) {
			r.errorf(v, "Subject %q is not a valid subject", source)
			continue
		}
		m := Mapping{Source: source}
		before := len(r.Errors)
		switch e.Kind {
		case grammar.String:
			m.Dests = []MapDest{{Subject: e.Str, Weight: 100}}
			if err := checkMapping(&m, account); err != nil {
				r.errorf(e, "Error adding mapping for %q to %q : %v", source, e.Str, err)
			}
		case grammar.List:
			for _, item := range e.List {
				if d, ok := r.mapDest(item); ok {
					m.Dests = append(m.Dests, d)
				}
			}
			if err := checkMapping(&m, account); err != nil {
				r.errorf(e, "Error adding mapping for %q : %v", source, err)
			}
		default:
			d, ok := r.mapDest(e)
			if !ok {
				continue
			}
			m.Dests = []MapDest{d}
			if err := checkMapping(&m, account); err != nil {
				r.errorf(e, "Error adding mapping for %q : %v", source, err)
			}
		}
		if len(r.Errors) == before {
			all = append(all, m)
		}
	}
	return all
}

// mapDest reads one destination.
func (r *reader) mapDest(v *grammar.Value) (MapDest, bool) {
	if v.Kind != grammar.Map {
		r.errorf(v, "Expected an entry for the mapping destination")
		return MapDest{}, false
	}
	d := destination{}
	before := len(r.Errors)
	r.blaming(v, func() { destinationBlock.read(r, v.Map, "", &d) })
	if len(r.Errors) > before {
		return MapDest{}, false
	}
	if !d.weighted {
		r.errorf(v, "Missing weight for mapping destination %q", d.Subject)
		return MapDest{}, false
	}
	return d.MapDest, true
}

// destination is a destination while it is being read.
type destination struct {
	MapDest
	weighted bool
}

var destinationBlock = block[*destination]{
	unknown: "Unknown field %q for mapping destination", strict: true,
	entries: []entry[*destination]{
		text("destination", func(d *destination) *string { return &d.Subject },
			Spec{Aliases: []string{"dest"}, Unset: "required", Range: "a subject, optionally with $1 or functions such as {{wildcard(1)}}", Reload: Live, Use: "Subject", Doc: "Subject to map messages to."}),
		custom("weight", "integer or percentage", func(r *reader, k key, d *destination) {
			var n int64
			switch k.Kind {
			case grammar.Int:
				n = k.Int
			case grammar.String:
				digits := strings.TrimSuffix(k.Str, "%")
				parsed, err := strconv.Atoi(digits)
				if err != nil {
					r.errorf(k.Value, "Invalid weight %q for mapping destination", digits)
					return
				}
				n = int64(parsed)
			default:
				r.errorf(k.Value, "Unknown entry type for weight of %v\n", k.Value)
				return
			}
			if n < 0 || n > 100 {
				r.errorf(k.Value, "Invalid weight %d for mapping destination", n)
				return
			}
			d.Weight, d.weighted = uint8(n), true
		}, nil, Spec{Unset: "required", Range: `0 to 100, or "0%" to "100%"; together up to 100`, Reload: Live, Use: "Weight", Doc: "Percentage of messages sent to this destination."}),
		text("cluster", func(d *destination) *string { return &d.Cluster },
			Spec{Unset: "all clusters", Range: "a cluster name", Reload: Live, Use: "Cluster", Doc: "Cluster in which this destination applies."}),
	},
}

// checkMapping returns an error if the parts of a mapping contradict each other. It
// also replaces functions that stand for the account's name.
func checkMapping(m *Mapping, account string) error {
	accounts := transform.Accounts{Own: account}
	if err := accounts.FillAll(&m.Source); err != nil {
		return err
	}
	for i := range m.Dests {
		if err := accounts.FillAll(&m.Dests[i].Subject); err != nil {
			return err
		}
	}
	seen := make(map[string]bool)
	total := make(map[string]int)
	for _, d := range m.Dests {
		if seen[d.Subject] {
			return fmt.Errorf("duplicate entry for %q", d.Subject)
		}
		seen[d.Subject] = true
		if total[d.Cluster] += int(d.Weight); total[d.Cluster] > 100 {
			return transform.ErrTotalWeight
		}
		if err := transform.Validate(m.Source, d.Subject); err != nil {
			return err
		}
	}
	return nil
}
