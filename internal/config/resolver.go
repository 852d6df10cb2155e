package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
	"peregrine/internal/config/grammar"
)

// Resolver has the options of the account resolver, which finds the JWTs of
// accounts.
type Resolver struct {
	Type        string // "memory", "url", "full" or "cache"
	URL         string // ends with a slash
	Dir         string
	Limit       int64         // JWTs; 0 is the default of the type
	TTL         time.Duration // of the cache
	Interval    time.Duration // between exchanges with other servers
	Timeout     time.Duration // of a fetch
	AllowDelete bool
	HardDelete  bool // delete files instead of renaming them
}

// id returns the value that a reload compares; nil without a resolver.
func (v *Resolver) id() any { return deref(v) }

var (
	memoryResolver = pattern(`(?i)mem`)
	urlResolver    = pattern(`(?i)url(?:\(\s*"?([^\s"]*)"?\s*\))?`)
)

const noResolver = `error parsing account resolver, should be MEM or  URL("url") or a map containing dir and type state=[FULL|CACHE])`

func readResolver(r *reader, k key, o *Options) {
	switch k.Kind {
	case grammar.String:
		o.Resolver = nil
		if memoryResolver().MatchString(k.Str) {
			o.Resolver = &Resolver{Type: "memory"}
		} else if found := urlResolver().FindStringSubmatch(k.Str); found != nil {
			if _, err := parseURL(found[1], "account resolver"); err != nil {
				r.errorf(k.Value, "%v", err)
				return
			}
			o.Resolver = &Resolver{Type: "url", URL: strings.TrimSuffix(found[1], "/") + "/"}
		}
	case grammar.Map:
		before := len(r.Errors)
		v := resolverReading{Resolver: new(Resolver)}
		v.read(r, k)
		if len(r.Errors) > before {
			return
		}
		o.Resolver = v.Resolver
	default:
		r.errorf(k.Value, "error parsing operator resolver, wrong type %s", k.Kind)
		return
	}
	if o.Resolver == nil {
		r.errorf(k.Value, noResolver)
	}
}

// resolverReading is a resolver while it is being read.
type resolverReading struct {
	*Resolver
	kind    string
	hardSet bool
}

// read reads the block of a resolver. Its keys must be in small letters.
// Unknown keys are ignored.
func (v *resolverReading) read(r *reader, k key) {
	before := len(r.Errors)
	for i := range resolverBlock.entries {
		e := &resolverBlock.entries[i]
		value := k.Map.Get(e.name)
		if value == nil {
			continue
		}
		// Errors about durations are reported at the block.
		at := *value
		if e.kind == kindDuration && value.Kind == grammar.String {
			at.Pos = k.Pos
		}
		e.readKey(r, key{name: e.name, Value: &at}, v)
	}
	if len(r.Errors) > before {
		return
	}
	switch strings.ToUpper(v.kind) {
	case "CACHE":
		v.Type = "cache"
		v.checkDir(r, k)
		v.checkTimeout(r, k)
		if v.Interval != 0 {
			r.errorf(k.Value, "CACHE does not accept sync")
		}
		if v.AllowDelete {
			r.errorf(k.Value, "CACHE does not accept allow_delete")
		}
		if v.hardSet {
			r.errorf(k.Value, "CACHE does not accept hard_delete")
		}
	case "FULL":
		v.Type = "full"
		v.checkDir(r, k)
		v.checkTimeout(r, k)
		if v.TTL != 0 {
			r.errorf(k.Value, "FULL does not accept ttl")
		}
		if v.hardSet && !v.AllowDelete {
			r.errorf(k.Value, "hard_delete has no effect without delete")
		}
	case "MEM", "MEMORY":
		v.Type = "memory"
	default:
		v.Resolver = nil
	}
}

// checkTimeout reports a timeout that is too short for any fetch.
func (v *resolverReading) checkTimeout(r *reader, k key) {
	if k.Map.Get("timeout") != nil && v.Timeout <= 0 {
		r.errorf(k.Value, "Fetch timeout %v is too smal", v.Timeout)
	}
}

// checkDir reports a resolver folder that cannot be used. A missing folder is
// no error; it is created later.
func (v *resolverReading) checkDir(r *reader, k key) {
	if v.Dir == "" {
		r.errorf(k.Value, "dir has no value and needs to point to a directory")
		return
	}
	if info, err := os.Stat(v.Dir); err == nil && (!info.IsDir() || info.Mode().Perm()&0o200 == 0) {
		r.errorf(k.Value, "dir needs to point to an accessible directory")
	}
}

func resolverKey(name, kind string, read func(*reader, key, *resolverReading), s Spec) entry[*resolverReading] {
	return custom(name, kind, read, nil, s)
}

func resolverTime(name string, at func(*resolverReading) *time.Duration, s Spec) entry[*resolverReading] {
	s.Range = `a string such as "10s"`
	return resolverKey(name, kindDuration, func(r *reader, k key, v *resolverReading) {
		text, ok := r.str(k.Value)
		if !ok {
			return
		}
		d, err := time.ParseDuration(text)
		if err != nil {
			r.errorf(k.Value, "%v", err)
			return
		}
		*at(v) = d
	}, s)
}

var resolverBlock = block[*resolverReading]{entries: []entry[*resolverReading]{
	resolverKey("type", kindText, func(r *reader, k key, v *resolverReading) { v.kind, _ = r.str(k.Value) },
		Spec{Unset: "required", Range: "`full`, `cache` or `memory`, in any case", Use: "Resolver.Type", Doc: "Whether to store all JWTs, only those in use, or only those in `resolver_preload`."}),
	resolverKey("dir", kindPath, func(r *reader, k key, v *resolverReading) { v.Dir, _ = r.str(k.Value) },
		Spec{Unset: "required for full and cache", Range: "a folder", Use: "Resolver.Dir", Doc: "Directory for account JWTs."}),
	resolverKey("limit", kindInt, func(r *reader, k key, v *resolverReading) { v.Limit, _ = r.integer(k.Value) },
		Spec{Unset: "no limit for full, 1000 for cache", Range: "0 or more", Use: "Resolver.Limit", Doc: "Maximum number of JWTs to store."}),
	resolverTime("ttl", func(v *resolverReading) *time.Duration { return &v.TTL },
		Spec{Unset: "for ever", Use: "Resolver.TTL", Doc: "How long a cache stores a JWT."}),
	resolverTime("interval", func(v *resolverReading) *time.Duration { return &v.Interval },
		Spec{Unset: "1 minute", Use: "Resolver.Interval", Doc: "Interval for synchronizing JWTs with other servers."}),
	resolverTime("timeout", func(v *resolverReading) *time.Duration { return &v.Timeout },
		Spec{Unset: "2 seconds", Use: "Resolver.Timeout", Doc: "Account lookup timeout."}),
	resolverKey("allow_delete", kindBool, func(r *reader, k key, v *resolverReading) { v.AllowDelete, _ = r.boolean(k.Value) },
		Spec{Default: "false", Range: "not for cache", Use: "Resolver.AllowDelete", Doc: "Allow the deletion of accounts."}),
	resolverKey("hard_delete", kindBool, func(r *reader, k key, v *resolverReading) {
		v.HardDelete, v.hardSet = k.Bool, true
		r.boolean(k.Value)
	}, Spec{Default: "false", Range: "only with `allow_delete`", Use: "Resolver.HardDelete", Doc: "Remove the files of deleted accounts instead of renaming them."}),
}}

func operatorIDs(all []*OperatorJWT) []string {
	var ids []string
	for _, o := range all {
		ids = append(ids, o.Token)
	}
	return ids
}

func readOperators(r *reader, k key, o *Options) {
	var texts []string
	switch k.Kind {
	case grammar.String:
		texts = []string{k.Str}
	case grammar.List:
		for _, e := range k.List {
			if e.Kind != grammar.String {
				r.errorf(k.Value, "error parsing operators: unsupported type %s where string is expected", e.Kind)
				break
			}
			texts = append(texts, e.Str)
		}
	default:
		r.errorf(k.Value, "error parsing operators: unsupported type %s", k.Kind)
	}
	o.Operators = nil
	for _, text := range texts {
		operator, err := r.env.operatorJWT(text)
		if err != nil {
			r.errorf(k.Value, "error parsing operator JWT: %v", err)
			continue
		}
		o.Operators = append(o.Operators, operator)
	}
	// The key operator may replace two other keys, which may come after it, so
	// the check comes last.
	r.later = append(r.later, func() {
		if len(o.Operators) == 1 && o.Resolver == nil && len(r.Errors) == 0 {
			o.Resolver = &Resolver{Type: "url", URL: strings.TrimSuffix(o.Operators[0].AccountServerURL, "/") + "/accounts/"}
		}
		for _, one := range o.Operators {
			o.SystemAccount = cmp.Or(o.SystemAccount, one.SystemAccount)
		}
	})
}

func readPreload(r *reader, k key, o *Options) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "preload should be a map of account_public_key:account_jwt")
		return
	}
	o.Preload = make(map[string]string, k.Map.Len())
	for name, v := range k.Map.All() {
		if v.Kind != grammar.String {
			r.errorf(v, "preload map value should be a string JWT")
			continue
		}
		if _, err := decodeJWT[*jwt.AccountClaims](v.Str, "account"); err != nil {
			r.errorf(v, "invalid account JWT")
			continue
		}
		o.Preload[account.KeyID(name)] = v.Str
	}
}

func readPinnedAccounts(r *reader, k key, o *Options) {
	if isEmptyList(k.Value) {
		r.refuseEmpty(k)
	}
	if keys, ok := r.texts(k.Value, "resolver_pinned_accounts"); ok {
		o.PinnedAccounts = keys
	}
}

func readTrustedKeys(r *reader, k key, o *Options) {
	keys, _ := r.texts(k.Value, "trusted")
	o.TrustedKeys = keys
	// nats-server reports the error at the last value that it read.
	at := k.Value
	if k.Kind == grammar.List && len(k.List) > 0 {
		at = k.List[len(k.List)-1]
	}
	for _, key := range keys {
		if !isKey(nkeyOperator, key) {
			r.errorf(at, "trust key %q required to be a valid public operator nkey", key)
		}
	}
}

// checkOperators returns an error if the options of operator mode contradict
// each other. It also sets the trusted keys to those of the operators.
func (o *Options) checkOperators() error {
	if len(o.Operators) == 0 {
		if o.DefaultSentinel != "" {
			return errors.New("default sentinel requires operators and accounts")
		}
		return nil
	}
	if err := checkSentinel(o.DefaultSentinel); err != nil {
		return err
	}
	switch {
	case o.Resolver == nil:
		return errors.New("operators require an account resolver to be configured")
	case len(o.Accounts) > 0 || len(o.Mappings) > 0:
		return errors.New("operators do not allow Accounts to be configured directly")
	case len(o.AllUsers()) > 0:
		return errors.New("operators do not allow users to be configured directly")
	case len(o.TrustedKeys) > 0:
		return errors.New("conflicting options for 'trusted_keys' and 'operator'")
	}
	if err := o.checkOperatorSystem(); err != nil {
		return err
	}
	for _, op := range o.Operators {
		if op.problem != "" {
			return fmt.Errorf("operator %s is not valid: %s", op.Subject, op.problem)
		}
		if err := op.checkVersion(); err != nil {
			return err
		}
		if !op.StrictSigning {
			o.TrustedKeys = append(o.TrustedKeys, op.key)
		}
		for _, key := range op.SigningKeys {
			if key != op.key || !op.StrictSigning { // a strict operator's own key signs nothing, even if it is listed
				o.TrustedKeys = append(o.TrustedKeys, key)
			}
		}
	}
	if len(o.TrustedKeys) == 0 {
		return errors.New("trusted operators produced no usable signing keys")
	}
	for _, key := range o.PinnedAccounts {
		if !isAccountID(key) {
			return fmt.Errorf("pinned account key %q is not a valid account ID", key)
		}
	}
	if len(o.PinnedAccounts) > 0 && o.SystemAccount != "" && !contains(o.PinnedAccounts, o.SystemAccount) {
		o.PinnedAccounts = append(o.PinnedAccounts, o.SystemAccount)
	}
	if o.Authorization != nil && o.Authorization.Callout != nil {
		return errors.New("operators do not allow authorization callouts to be configured directly")
	}
	return nil
}

// checkSentinel returns an error if a user JWT cannot be the default for
// clients without a token. It cannot judge a user of a scoped signing key,
// whose JWT has no permissions; that happens later.
func checkSentinel(token string) error {
	if token == "" {
		return nil
	}
	c, err := decodeJWT[*jwt.UserClaims](token, "user")
	if err != nil {
		return errors.New("default sentinel JWT not valid")
	}
	if !c.BearerToken && c.IssuerAccount == "" {
		return errors.New("default sentinel must be a bearer token")
	}
	return nil
}

func (o *Options) checkOperatorSystem() error {
	named := ""
	for _, op := range o.Operators {
		if named = cmp.Or(named, op.SystemAccount); op.SystemAccount != "" && op.SystemAccount != named {
			return errors.New("system_account in operator JWTs must be identical")
		}
	}
	switch {
	case o.SystemAccount == "" && (o.Resolver.Type == "full" || o.Resolver.Type == "cache"):
		return errors.New("using nats based account resolver - " +
			"the system account needs to be specified in configuration or the operator jwt")
	case o.SystemAccount != "" && !isAccountID(o.SystemAccount):
		return fmt.Errorf("system_account %q is not a valid account ID", o.SystemAccount)
	case named != "" && named != o.SystemAccount:
		return errors.New("system_account in config and operator JWT must be identical")
	}
	return nil
}

// compatible is the version of nats-server with which this server is
// compatible.
var compatible = [3]int{2, 15, 4}

// checkVersion returns an error if the operator needs a newer server.
func (op *OperatorJWT) checkVersion() error {
	if op.ServerVersion == "" {
		return nil
	}
	parts := strings.Split(op.ServerVersion, ".")
	if len(parts) != len(compatible) {
		return fmt.Errorf("operator %s expects version %s got error instead: asserted server version must be of the form <major>.<minor>.<update>", op.Subject, op.ServerVersion)
	}
	for i, name := range []string{"major", "minor", "update"} {
		n, err := strconv.Atoi(parts[i])
		if err != nil || n < 0 {
			return fmt.Errorf("operator %s expects version %s got error instead: asserted server version cant parse %s to int", op.Subject, op.ServerVersion, parts[i])
		}
		if n > compatible[i] {
			return fmt.Errorf("operator %s expected %s version %d > server %s version %d", op.Subject, name, n, name, compatible[i])
		}
		if n < compatible[i] {
			return nil
		}
	}
	return nil
}
