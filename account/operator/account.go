package operator

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Account is an account with a valid token.
type Account struct {
	Name   string // the id of the key that the account was made with
	Token  string
	Claims *jwt.AccountClaims // read only

	Definition *account.Definition

	signers map[string]signer // keys that may sign users, by their ids
	rules   rules
}

type signer struct {
	key   string
	scope *jwt.UserScope // nil: none
}

func compile(token string, c *jwt.AccountClaims, r rules) *Account {
	a := &Account{Name: c.Subject, Token: token, Claims: c, signers: make(map[string]signer, len(c.SigningKeys)+1), rules: r}
	for key, scope := range c.SigningKeys {
		s, _ := scope.(*jwt.UserScope)
		a.signers[account.KeyID(key)] = signer{key, s}
	}
	// An account that has moved to another key keeps its name, and its first key signs nothing.
	if own := c.PrincipalPublicKey(); r.strict || own == "" {
		delete(a.signers, c.PrincipalID()) // also if the account lists it as a signing key
	} else {
		a.signers[c.PrincipalID()] = signer{key: own}
	}
	a.Definition = define(c)
	exchange(c, a.Definition)
	return a
}

// Expires returns the time at which the account's token expires, zero if it
// never does.
func (a *Account) Expires() time.Time { return unix(a.Claims.Expires) }

func unix(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// Signer reports whether the key with this id may sign users of the account. scope is the key's
// scope, or nil.
func (a *Account) Signer(id string) (scope *jwt.UserScope, ok bool) {
	s, ok := a.signers[id]
	return s.scope, ok
}

// key implements jwt.KeyResolver for the signers.
func (a *Account) key(id string) (string, bool) {
	s, ok := a.signers[id]
	return s.key, ok
}

// SameSigner reports whether the key with this id has the same rights as a signer in a and b.
func (a *Account) SameSigner(b *Account, id string) bool {
	x, ok := a.signers[id]
	y, ok2 := b.signers[id]
	return ok && ok2 && sameScope(x.scope, y.scope)
}

func sameScope(x, y *jwt.UserScope) bool {
	if x == nil || y == nil {
		return x == y
	}
	return fmt.Sprintf("%+v", deref(x)) == fmt.Sprintf("%+v", deref(y))
}

// deref returns the scope itself in place of the pointer, so that comparing and
// printing include its fields.
func deref(s *jwt.UserScope) any {
	resp := jwt.ResponsePermission{}
	if s.Template.Resp != nil {
		resp = *s.Template.Resp
	}
	c := *s
	c.Template.Resp = nil
	return []any{c, s.Template.Resp != nil, resp}
}

// Revoked reports whether the account has revoked the user's tokens that were
// issued up to that Unix time.
func (a *Account) Revoked(user string, issuedAt int64) bool {
	return revoked(a.Claims.Revocations, user, issuedAt)
}

func revoked(list map[string]int64, key string, issuedAt int64) bool {
	for _, k := range [...]string{jwt.All, key} {
		if t, ok := list[k]; ok && t >= issuedAt {
			return true
		}
	}
	return false
}

// External returns the account's settings for an auth callout, or nil if it has
// none.
func (a *Account) External() *jwt.ExternalAuthorization {
	if !a.Claims.HasExternalAuthorization() {
		return nil
	}
	return &a.Claims.Authorization
}

// MayPlace reports whether the account's auth callout service may put users
// into the account other.
func (a *Account) MayPlace(other string) bool {
	x := a.External()
	if x == nil {
		return false
	}
	if len(x.AllowedAccounts) == 1 && x.AllowedAccounts[0] == jwt.AnyAccount {
		return true
	}
	return slices.Contains(x.AllowedAccounts, other)
}

// define converts claims into a definition with limits and default permissions.
func define(c *jwt.AccountClaims) *account.Definition {
	d := account.NewDefinition(c.Subject)
	d.Nkey = c.Subject
	d.Limits = account.Limits{
		Connections: clamp(c.Limits.Conn), LeafNodes: clamp(c.Limits.LeafNodeConn),
		Subscriptions: clamp(c.Limits.Subs), Payload: clamp(c.Limits.Payload),
	}
	d.DefaultPermissions = permissions(&c.DefaultPermissions)
	d.JetStream = jetStream(c)
	if t := c.Trace; t != nil && sublist.IsValidPublishSubject(string(t.Destination)) {
		d.Trace = account.MsgTrace{Dest: string(t.Destination), Sampling: t.Sampling}
		if d.Trace.Sampling <= 0 || d.Trace.Sampling > 100 {
			d.Trace.Sampling = 100
		}
	}
	return d
}

// clamp converts a limit of a token. Every negative limit becomes
// account.NoLimit.
func clamp(n int64) int64 {
	if n < 0 {
		return account.NoLimit
	}
	return min(n, math.MaxInt32)
}

// jetStream returns what the account may use of JetStream; nil is nothing.
func jetStream(c *jwt.AccountClaims) *account.JetStreamLimits {
	if !c.Limits.IsJSEnabled() {
		return nil
	}
	limits := jetStreamLimits(&c.Limits.JetStreamLimits)
	limits.ClusterTraffic = string(c.ClusterTraffic)
	if len(c.Limits.JetStreamTieredLimits) > 0 {
		limits.Tiers = make(map[string]account.JetStreamLimits)
	}
	for name, l := range c.Limits.JetStreamTieredLimits {
		limits.Tiers[name] = jetStreamLimits(&l)
	}
	return &limits
}

func jetStreamLimits(l *jwt.JetStreamLimits) account.JetStreamLimits {
	return account.JetStreamLimits{
		MaxMemory: l.MemoryStorage, MaxStore: l.DiskStorage, MaxStreams: l.Streams, MaxConsumers: l.Consumer,
		MaxAckPending: orUnlimited(l.MaxAckPending), MemoryMaxStreamBytes: orUnlimited(l.MemoryMaxStreamBytes),
		StoreMaxStreamBytes: orUnlimited(l.DiskMaxStreamBytes), MaxBytesRequired: l.MaxBytesRequired,
	}
}

func orUnlimited(n int64) int64 {
	if n > 0 {
		return n
	}
	return account.NoLimit
}

// These are the values of response permissions that a token leaves out.
const (
	responsesDefault   = 1
	responseTTLDefault = 2 * time.Minute
)

// permissions returns nil if p allows everything.
func permissions(p *jwt.Permissions) *account.Permissions {
	out := &account.Permissions{Publish: subjects(&p.Pub), Subscribe: subjects(&p.Sub)}
	if r := p.Resp; r != nil {
		out.Responses = &account.ResponsePermission{MaxMsgs: r.MaxMsgs, Expires: r.Expires}
		if r.MaxMsgs == 0 {
			out.Responses.MaxMsgs = responsesDefault
		}
		if r.Expires == 0 {
			out.Responses.Expires = responseTTLDefault
		}
		if out.Publish == nil {
			out.Publish = &account.SubjectPermission{}
		}
		if out.Publish.Allow == nil {
			out.Publish.Allow = []string{} // the user may publish only answers
		}
	}
	if out.Publish == nil && out.Subscribe == nil && out.Responses == nil {
		return nil
	}
	return out
}

func subjects(p *jwt.Permission) *account.SubjectPermission {
	if p.Empty() {
		return nil
	}
	s := &account.SubjectPermission{Deny: p.Deny}
	if len(p.Allow) > 0 {
		s.Allow = p.Allow
	}
	return s
}

// exchange converts exports, imports and mappings into d.
func exchange(c *jwt.AccountClaims, d *account.Definition) {
	// A subject with a function that cannot be replaced stays as it is. It is no valid
	// subject, so no other account uses it.
	own := transform.Accounts{Own: c.Subject}
	for _, x := range c.Exports {
		if x != nil {
			out := export(x)
			_ = own.FillAll(&out.Subject)
			d.Exports = append(d.Exports, out)
		}
	}
	for _, im := range c.Imports {
		if im != nil {
			out := importOf(im)
			_ = (transform.Accounts{Own: c.Subject, Exporter: im.Account}).FillAll(&out.Subject, &out.Local, &out.Prefix)
			d.Imports = append(d.Imports, out)
		}
	}
	sources := make([]string, 0, len(c.Mappings))
	for source := range c.Mappings {
		sources = append(sources, string(source))
	}
	slices.Sort(sources)
	for _, source := range sources {
		if m, err := mapping(c, source); err == nil { // checkMappings has refused tokens with invalid mappings
			d.Mappings = append(d.Mappings, m)
		}
	}
}

// mapping converts the mapping of source. It replaces the functions that stand for the
// account.
func mapping(c *jwt.AccountClaims, source string) (account.Mapping, error) {
	m := account.Mapping{Source: source, Destinations: destinations(c.Mappings[jwt.Subject(source)])}
	own := transform.Accounts{Own: c.Subject}
	err := own.FillAll(&m.Source)
	for i := range m.Destinations {
		err = cmp.Or(err, own.FillAll(&m.Destinations[i].Subject))
	}
	return m, err
}

func export(x *jwt.Export) account.Export {
	out := account.Export{
		Service: x.IsService(), Subject: string(x.Subject), TokenPosition: int(x.AccountTokenPosition),
		TokenRequired: x.TokenReq, Revocations: x.Revocations, Threshold: x.ResponseThreshold, AllowTrace: x.AllowTrace,
	}
	switch x.ResponseType {
	case jwt.ResponseTypeStream:
		out.Response = account.Streamed
	case jwt.ResponseTypeChunked:
		out.Response = account.Chunked
	}
	if l := x.Latency; l != nil {
		out.Latency = &account.Latency{Subject: string(l.Results), Sampling: int(l.Sampling)}
	}
	return out
}

func importOf(im *jwt.Import) account.Import {
	out := account.Import{
		Service: im.IsService(), Account: im.Account, Subject: string(im.Subject), Local: string(im.LocalSubject),
		Token: im.Token, Share: im.Share, AllowTrace: im.AllowTrace,
	}
	//lint:ignore SA1019 Older tokens have the deprecated field.
	switch to := string(im.To); {
	case out.Local != "" || to == "":
	case out.Service:
		// In the older form of service imports, the two subjects are swapped.
		out.Local, out.Subject = out.Subject, to
	default:
		out.Prefix = to
	}
	return out
}

func destinations(list []jwt.WeightedMapping) []transform.Destination {
	out := make([]transform.Destination, 0, len(list))
	for _, m := range list {
		out = append(out, transform.Destination{Subject: string(m.Subject), Weight: m.GetWeight(), Cluster: m.Cluster})
	}
	return out
}

// checkMappings returns an error for the first invalid mapping.
func checkMappings(c *jwt.AccountClaims) error {
	for source := range c.Mappings {
		if !sublist.IsValidSubject(string(source)) {
			return fmt.Errorf("mapping %q: %w", source, errors.New("invalid subject"))
		}
		var all transform.Mappings
		m, err := mapping(c, string(source))
		if err == nil {
			err = all.Add(m.Source, m.Destinations...)
		}
		if err != nil {
			return fmt.Errorf("mapping %q: %w", source, err)
		}
	}
	return nil
}
