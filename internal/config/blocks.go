package config

import (
	"reflect"

	"peregrine/account"
	"peregrine/internal/config/grammar"
)

// blockList makes a live option for a list of blocks. One block without brackets counts as a list. check runs for each block that
// was read without errors, with the blocks before it.
func blockList[T, B any](name string, at func(T) *[]B, b *block[B], check func(r *reader, v *grammar.Value, item B, earlier []B),
	s Spec) entry[T] {
	s.Reload = Live
	read := func(r *reader, k key, into T) {
		items := k.List
		if k.Kind != grammar.List {
			items = []*grammar.Value{k.Value}
		}
		*at(into) = nil
		for _, v := range items {
			if v.Kind != grammar.Map {
				r.errorf(v, "%s is a list of blocks, such as [ { … } ], and has no %s", name, v.Kind)
				continue
			}
			item := reflect.New(b.keys().owner).Interface().(B)
			before := len(r.Errors)
			b.read(r, v.Map, "", item)
			if len(r.Errors) == before {
				b.keys().complete(r, "", item)
				check(r, v, item, *at(into))
			}
			*at(into) = append(*at(into), item)
		}
	}
	e := custom(name, kindBlocks, read, func(t T) any { return *at(t) }, ranged(used(s, at), "see the keys below"))
	return listed(e, b, func(t T) []B { return *at(t) })
}

// onByDefault makes a boolean option for a block in a list, where a default cannot be told from a written false. off returns the
// field with the inverse of the option.
func onByDefault[T any](name string, off func(T) *bool, s Spec) entry[T] {
	s.Unset, s.Range = "true", "true or false"
	return custom(name, kindBool, func(r *reader, k key, into T) {
		if on, ok := r.boolean(k.Value); ok {
			*off(into) = !on
		}
	}, func(t T) any { return !*off(t) }, used(s, off))
}

// accountKey makes the option that names the account of a block. A public key counts as its id.
func accountKey[T any](at func(T) *string, doc string) entry[T] {
	return asKeyID(text("account", at, Spec{Default: `"$G"`, Range: "a name; with operators a public key", Reload: Live, Doc: doc}), at)
}

// asKeyID makes e replace a post-quantum public key with its id, by which the server knows it.
func asKeyID[T any](e entry[T], at func(T) *string) entry[T] {
	return then(e, func(_ *reader, _ key, into T) { *at(into) = account.KeyID(*at(into)) })
}

// needAccount reports an error at v after the whole file is read, unless clients can be in the account.
// Operators may add an account with any key later.
func (r *reader) needAccount(v *grammar.Value, name string) {
	r.later = append(r.later, func() {
		switch o := r.opts; {
		case o.hasOperators() && !isAccountID(name):
			r.errorf(v, "account %q has no clients, because operators name accounts by their keys: set account to a public key", name)
		case !o.hasOperators() && name != GlobalAccount && (name != o.systemAccount() || o.NoSystemAccount) && o.account(name) == nil:
			r.errorf(v, "account %q is not in the block accounts", name)
		case o.missesClients(v):
			r.errorf(v, "this entry has no account, so it would apply to %q, which has no users: set account", name)
		}
	})
}

func (o *Options) hasOperators() bool { return len(o.Operators) > 0 || len(o.TrustedKeys) > 0 }
