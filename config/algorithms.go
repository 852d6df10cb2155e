package config

import (
	"slices"
	"strings"

	"peregrine/config/grammar"
	"peregrine/internal/base/postquantum"
)

// The names of Ed25519 in the headers of tokens. In allowed_algorithms, the first one stands for both.
const (
	algorithmVersion1 = "ed25519"
	algorithmVersion2 = "ed25519-nkey"
)

func readAllowedAlgorithms(r *reader, k key, o *Options) {
	names, ok := r.texts(k.Value, "allowed_algorithms")
	if !ok {
		return
	}
	if len(names) == 0 {
		r.errorf(k.Value, "allowed_algorithms cannot be empty")
		return
	}
	o.AllowedAlgorithms = nil
	for _, name := range names {
		switch lower := strings.ToLower(name); {
		case lower == algorithmVersion1:
			o.AllowedAlgorithms = append(o.AllowedAlgorithms, algorithmVersion1, algorithmVersion2)
		case lower == algorithmVersion2:
			o.AllowedAlgorithms = append(o.AllowedAlgorithms, algorithmVersion2)
		case postquantum.IsAlgorithm(name):
			o.advise(k.Pos, name+" has no effect: "+postquantum.Err.Error())
		default:
			r.errorf(k.Value, "unsupported algorithm %q in allowed_algorithms", name)
			return
		}
	}
	if o.AllowedAlgorithms == nil {
		r.errorf(k.Value, "allowed_algorithms lacks %q: %v", algorithmVersion2, postquantum.Err)
	}
	slices.Sort(o.AllowedAlgorithms)
	o.AllowedAlgorithms = slices.Compact(o.AllowedAlgorithms)
	r.later = append(r.later, func() {
		for _, one := range o.Operators {
			if !o.AllowsVersion1() && one.version1 {
				r.errorf(k.Value, "operator %s uses disallowed JWT algorithm %q", one.Subject, algorithmVersion1)
			}
		}
	})
}

// AllowsVersion1 reports whether tokens may have the algorithm "ed25519" of version 1.
func (o *Options) AllowsVersion1() bool {
	return o.AllowedAlgorithms == nil || slices.Contains(o.AllowedAlgorithms, algorithmVersion1)
}

// refusePostQuantum reports each post-quantum key or token in v, wherever it is: the nkeys library would take
// some of them for Ed25519 keys.
func (r *reader) refusePostQuantum(v *grammar.Value) {
	switch v.Kind {
	case grammar.String:
		if postquantum.IsKey(v.Str) || postquantum.IsToken(v.Str) {
			r.errorAt(v.Pos, "%v", postquantum.Err)
		}
	case grammar.List:
		for _, item := range v.List {
			r.refusePostQuantum(item)
		}
	case grammar.Map:
		for _, item := range v.Map.All() {
			r.refusePostQuantum(item)
		}
	}
}
