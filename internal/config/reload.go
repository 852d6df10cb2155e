package config

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// Change is one change that a reload makes.
type Change struct {
	Path  string // of the option; "" for a line that is logged although nothing has changed
	Log   string // log line, such as "Reloaded: trace = true"; "" for none
	Taken Taker
}

// Changes are all changes of a reload, in the order of the table.
type Changes []Change

// Need reports whether taker has to apply any of the changes.
func (c Changes) Need(taker Taker) bool {
	return slices.ContainsFunc(c, func(one Change) bool { return one.Taken == taker })
}

// Diff compares two complete configurations. It returns the changes, or an error for the
// first option that cannot change while the server runs. The error begins like the text that
// nats-server logs after "Failed to reload server configuration: ", and names the key. In place of a port
// of -1, both must have the port in use.
func Diff(old, new *Options) (Changes, error) {
	d := &differ{old: old, new: new, rows: Table()}
	for i := 0; i < len(d.rows); i++ {
		row := &d.rows[i]
		i += row.keys
		compare := d.plain
		if rule := reloadRules[row.Path]; rule != nil {
			compare = func(*Option) error { return rule(d) }
		}
		if err := compare(row); err != nil {
			return nil, err
		}
	}
	return d.changes, nil
}

// reloadRules are functions for options that need more than the property
// Reload.
var reloadRules = map[string]func(*differ) error{
	"authorization":          (*differ).authorization,
	"accounts":               (*differ).accounts,
	"mappings":               func(*differ) error { return nil }, // part of the changes of accounts
	"no_auth_user":           (*differ).noAuthUser,
	"system_account":         (*differ).systemAccount,
	"tls":                    (*differ).tls,
	"operator":               (*differ).operators,
	"trusted_keys":           (*differ).trustedKeys,
	"resolver":               (*differ).resolver,
	"proxies":                (*differ).proxies,
	"no_fast_producer_stall": (*differ).stall,
	"feature_flags":          (*differ).featureFlags,
	"cluster":                (*differ).cluster,
	"gateway":                (*differ).gateway,
	"leafnodes":              (*differ).leafNode,
	"jetstream":              (*differ).jetStream,
	"store_dir":              (*differ).storeDir,
	"websocket":              func(d *differ) error { return d.inside("websocket", unsupported) },
	"mqtt":                   func(d *differ) error { return d.inside("mqtt", unsupported) },
	"peregrine":              func(d *differ) error { return d.inside("peregrine", unsupported) },
}

type differ struct {
	old, new *Options
	rows     []Option
	changes  Changes
}

// add records a change. log may have a verb for value.
func (d *differ) add(path, log string, value any) {
	if strings.Contains(log, "%") {
		log = fmt.Sprintf(log, value)
	}
	switch {
	case log == "":
	case path == "client_advertise":
		log = "Reload: " + log
	case path == "ocsp_cache":
		log = "Reloaded " + log
	default:
		log = "Reloaded: " + log
	}
	change := Change{Path: path, Log: log}
	if row := slices.IndexFunc(d.rows, func(row Option) bool { return row.Path == path }); row >= 0 {
		change.Taken = d.rows[row].Taken
	}
	d.changes = append(d.changes, change)
}

// unsupported returns the error for a changed option that a reload cannot
// change.
func unsupported(row *Option, old, new any) error { return refuse(row.Path, old, new) }

func refuse(path string, old, new any) error {
	return fmt.Errorf("config reload not supported for %s: old=%v, new=%v", path, plainValue(old), plainValue(new))
}

// redacted replaces secrets in messages.
const redacted = "[REDACTED]"

// values returns the old and the new value of row, and whether they differ.
func (d *differ) values(row *Option) (old, new any, differ bool) {
	old, _ = row.Get(d.old)
	new, _ = row.Get(d.new)
	if was, ok := old.([]*User); ok {
		if is, _ := new.([]*User); sameUsers(was, is) {
			return nil, nil, false
		}
	}
	if row.Ignored != "" || reflect.DeepEqual(old, new) || isEmpty(old) && isEmpty(new) ||
		old == nil && isDefault(row, new) || new == nil && isDefault(row, old) {
		return nil, nil, false
	}
	if row.Secret {
		return redacted, redacted, true
	}
	return orEmpty(old), orEmpty(new), true
}

// isEmpty reports whether v is not set, or is a list or map without content.
func isEmpty(v any) bool {
	if v == nil {
		return true
	}
	r := reflect.ValueOf(v)
	return (r.Kind() == reflect.Slice || r.Kind() == reflect.Map) && r.Len() == 0
}

func orEmpty(v any) any {
	if v == nil {
		return ""
	}
	return v
}

// plain compares an option without a function in reloadRules.
func (d *differ) plain(row *Option) error {
	old, new, changed := d.values(row)
	switch {
	case !changed:
	case row.Reload == Restart:
		return unsupported(row, old, new)
	default:
		d.add(row.Path, row.Log, new)
	}
	return nil
}

// featureFlags logs each flag whose effective value changes.
func (d *differ) featureFlags() error {
	if maps.Equal(d.old.FeatureFlags, d.new.FeatureFlags) {
		return nil
	}
	before, old, new := len(d.changes), d.old.Features(), d.new.Features()
	for _, name := range slices.Sorted(maps.Keys(new)) {
		if old[name] != new[name] {
			d.add("feature_flags", "feature_flags "+name+" = %v", new[name])
		}
	}
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(d.new.FeatureFlags)), func(name string) bool { _, known := new[name]; return known })
	if len(unknown) > 0 {
		d.add("feature_flags", "feature_flags, unsupported: %s", strings.Join(unknown, ", "))
	}
	if len(d.changes) == before {
		d.add("feature_flags", "feature_flags", nil)
	}
	return nil
}

// inside compares the options in a block. fixed returns the error for an option
// that a reload cannot change.
func (d *differ) inside(path string, fixed func(row *Option, old, new any) error) error {
	for i := range d.rows {
		row := &d.rows[i]
		rest, ok := strings.CutPrefix(row.Path, path+".")
		if !ok || row.get == nil || strings.Contains("."+rest, ".tls.") || row.Name() != "tls" && told(d.rows, i) {
			continue
		}
		old, new, changed := d.values(row)
		switch {
		case !changed:
		case row.Reload == Restart:
			if err := fixed(row, old, new); err != nil {
				return err
			}
		default:
			d.add(row.Path, row.Log, new)
		}
	}
	return nil
}

// told reports whether options inside row i have the same values as row i, so
// that row i itself need not be compared.
func told(rows []Option, i int) bool {
	return slices.ContainsFunc(rows[i+1:i+1+rows[i].keys], func(o Option) bool { return o.get != nil })
}

func (d *differ) gateway() error {
	return d.inside("gateway", func(row *Option, old, new any) error {
		if row.Path == "gateway.gateways" && sameGateways(d.old.Gateway, d.new.Gateway) {
			d.add("gateway.gateways", "", nil)
			return nil
		}
		return unsupported(row, old, new)
	})
}

// plainValue returns v without secrets, for a message. Blocks and lists of
// blocks may contain secrets.
func plainValue(v any) any {
	if urls, ok := v.([]*url.URL); ok {
		var all []string
		for _, u := range urls {
			all = append(all, redactURL(u))
		}
		return all
	}
	switch r := reflect.ValueOf(v); r.Kind() {
	case reflect.Struct, reflect.Pointer:
		if r.IsZero() {
			return ""
		}
		return redacted
	case reflect.Slice:
		if k := r.Type().Elem().Kind(); k == reflect.Pointer || k == reflect.Struct {
			return fmt.Sprintf("%d entries", r.Len())
		}
	}
	return v
}

// sameGateways reports whether the other clusters differ at most in their TLS
// blocks.
func sameGateways(a, b *Gateway) bool {
	if a == nil || b == nil || len(a.Gateways) != len(b.Gateways) {
		return false
	}
	for i := range a.Gateways {
		x, y := *a.Gateways[i], *b.Gateways[i]
		x.TLS, y.TLS = nil, nil
		if !reflect.DeepEqual(x, y) {
			return false
		}
	}
	return true
}

func (d *differ) authorization() error {
	old, new := Authorization{}, Authorization{}
	if d.old.Authorization != nil {
		old = *d.old.Authorization
	}
	if d.new.Authorization != nil {
		new = *d.new.Authorization
	}
	if !reflect.DeepEqual(old.Callout, new.Callout) {
		return refuse("authorization.auth_callout", old.Callout, new.Callout)
	}
	if old.ProxyRequired != new.ProxyRequired {
		return refuse("authorization.proxy_required", old.ProxyRequired, new.ProxyRequired)
	}
	if old.User != new.User {
		d.add("authorization.user", "authorization username", nil)
	}
	if old.Password != new.Password {
		d.add("authorization.password", "authorization password", nil)
	}
	if old.Token != new.Token {
		d.add("authorization.token", "authorization token", nil)
	}
	// The default timeout depends on TLS, with an authorization block or
	// without.
	orDuration(&old.Timeout, authTimeoutFor(d.old.TLS))
	orDuration(&new.Timeout, authTimeoutFor(d.new.TLS))
	if old.Timeout != new.Timeout {
		d.add("authorization.timeout", "authorization timeout = %v", new.Timeout.Seconds())
	}
	// nats-server logs users and accounts at every reload, whether they have
	// changed or not.
	path := ""
	if !sameUsers(old.Users, new.Users) || !reflect.DeepEqual(old.DefaultPermissions, new.DefaultPermissions) {
		path = "authorization.users"
	}
	if nkeyUsersDiffer(d.old, d.new) {
		d.add(path, "authorization nkey users", nil)
	}
	d.add(path, "authorization users", nil)
	return nil
}

// nkeyUsersDiffer reports whether nats-server would log changed users with nkeys. It
// takes users of accounts for new ones at every reload.
func nkeyUsersDiffer(a, b *Options) bool {
	with := func(o *Options) (users []*User, ofAccount bool) {
		for _, u := range o.AllUsers() {
			if u.Nkey != "" {
				users, ofAccount = append(users, u), ofAccount || u.Account != ""
			}
		}
		return users, ofAccount
	}
	old, fresh := with(a)
	new, again := with(b)
	return fresh || again || !sameUsers(old, new)
}

// sameUsers compares users without their places in the file.
func sameUsers(a, b []*User) bool {
	return slices.EqualFunc(a, b, func(x, y *User) bool {
		u, v := *x, *y
		u.Pos, v.Pos = noPos, noPos
		return reflect.DeepEqual(u, v)
	})
}

func (d *differ) accounts() error {
	if d.new.open() && !d.old.open() && d.new.firstSet("accounts") != "" {
		return d.new.problemAt("accounts", "without its last user, the server would admit everybody: keep a user, or restart it")
	}
	same := slices.EqualFunc(d.old.Accounts, d.new.Accounts, sameAccount) && reflect.DeepEqual(d.old.Mappings, d.new.Mappings)
	path := "accounts"
	if same {
		path = ""
	}
	d.add(path, "accounts", nil)
	return nil
}

// sameAccount compares accounts without their places in the file.
func sameAccount(a, b *Account) bool {
	x, y := *a, *b
	if !sameUsers(x.Users, y.Users) ||
		!slices.EqualFunc(x.Exports, y.Exports, func(a, b *Export) bool {
			u, v := *a, *b
			u.Pos, v.Pos = noPos, noPos
			return reflect.DeepEqual(u, v)
		}) ||
		!slices.EqualFunc(x.Imports, y.Imports, func(a, b *Import) bool {
			u, v := *a, *b
			u.Pos, v.Pos = noPos, noPos
			return u == v
		}) {
		return false
	}
	x.Pos, x.Users, x.Exports, x.Imports = y.Pos, y.Users, y.Exports, y.Imports
	return reflect.DeepEqual(x, y)
}

func (d *differ) noAuthUser() error {
	old, new := d.old.NoAuthUser, d.new.NoAuthUser
	if old == new {
		return nil
	}
	stays := slices.ContainsFunc(d.new.AllUsers(), func(u *User) bool { return u.ID() == old })
	if new != "" || stays {
		return refuse("no_auth_user", old, new)
	}
	d.add("no_auth_user", "", nil)
	return nil
}

func (d *differ) systemAccount() error {
	old, new := d.old.SystemAccount, d.new.SystemAccount
	if old != new && (old != SystemAccount || new != "") {
		return refuse("system_account", old, new)
	}
	return nil
}

// operators accepts new tokens of the same operators.
func (d *differ) operators() error {
	const refused = "config reload not supported for operator: "
	if len(d.old.Operators) != len(d.new.Operators) {
		return errors.New(refused + "operator count changed")
	}
	if slices.Equal(operatorIDs(d.old.Operators), operatorIDs(d.new.Operators)) {
		return nil
	}
	rest := slices.Clone(d.new.Operators)
	for _, was := range d.old.Operators {
		i := slices.IndexFunc(rest, func(o *OperatorJWT) bool { return o.Subject == was.Subject })
		switch {
		case i < 0:
			return fmt.Errorf(refused+"operator subject change from %q requires a server restart", was.Subject)
		case rest[i].SystemAccount != was.SystemAccount:
			return fmt.Errorf(refused+"system_account changed for operator %q", was.Subject)
		case rest[i].Token != was.Token && rest[i].issuer != was.Subject:
			return fmt.Errorf(refused+"updated operator %q must be self-signed", was.Subject)
		}
		rest = slices.Delete(rest, i, i+1)
	}
	d.add("operator", "trusted operators", nil)
	return nil
}

// trustedKeys passes over keys that follow from the operators.
func (d *differ) trustedKeys() error {
	if len(d.new.Operators) > 0 || slices.Equal(d.old.TrustedKeys, d.new.TrustedKeys) {
		return nil
	}
	return refuse("trusted_keys", d.old.TrustedKeys, d.new.TrustedKeys)
}

func (d *differ) resolver() error {
	old, new := d.old.Resolver, d.new.Resolver
	if (old == nil) != (new == nil) {
		return errors.New("config reload not supported for moving to or from an account resolver")
	}
	if !reflect.DeepEqual(old, new) {
		d.add("resolver", "accounts", nil)
	}
	return nil
}

func (d *differ) proxies() error {
	keys := func(p *Proxies) (all []string) {
		if p != nil {
			for _, one := range p.Trusted {
				all = append(all, one.Key)
			}
		}
		return all
	}
	old, new := keys(d.old.Proxies), keys(d.new.Proxies)
	without := func(list, others []string) (rest []string) {
		for _, key := range list {
			if !contains(others, key) {
				rest = append(rest, key)
			}
		}
		return rest
	}
	if gone := without(old, new); len(gone) > 0 {
		d.add("proxies", "proxies trusted keys %q were removed", gone)
	}
	if came := without(new, old); len(came) > 0 {
		d.add("proxies", "proxies trusted keys %q were added", came)
	}
	return nil
}

func (d *differ) stall() error {
	if d.old.NoFastProducerStall != d.new.NoFastProducerStall {
		not := ""
		if d.new.NoFastProducerStall {
			not = "not "
		}
		d.add("no_fast_producer_stall", "fast producers will %sbe stalled", not)
	}
	return nil
}
