package config

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"peregrine/internal/auth/oidc"
	"peregrine/internal/config/grammar"
)

// OIDC has the options of one issuer of OpenID Connect tokens. Its files are read together with the configuration.
type OIDC struct {
	Issuer                           string
	Audience                         []string
	UserClaim                        string
	JWKSFile, CAFile, TokenFile      string
	JWKSURL                          string
	OtherAudiences, AllowBoundTokens bool
	TokenToOtherHosts                bool
	Rules                            []*OIDCRule

	Keys        string // content of JWKSFile
	Authorities string // content of CAFile
}

// OIDCRule admits the tokens that have certain claims.
type OIDCRule struct {
	Claims      map[string]string // those with one whole value
	Conditions  []OIDCCondition   // the others, ordered by claim
	Account     string
	Permissions *Permissions // subjects may contain {{claim}}
}

// OIDCCondition is one value that a claim must have.
type OIDCCondition struct {
	Claim, Value string
	Prefix       bool // Value is only the beginning
}

var oidcOption = blockList("oidc", func(p *Peregrine) *[]*OIDC { return &p.OIDC }, &oidcBlock, checkOIDC,
	Spec{Unset: "none", Log: "oidc",
		Doc: "OpenID Connect issuers for client authentication. See [security.md](security.md#openid-connect-and-kubernetes)."})

var oidcBlock = block[*OIDC]{entries: []entry[*OIDC]{
	text("issuer", func(i *OIDC) *string { return &i.Issuer },
		Spec{Unset: "required", Range: "an https URL, exactly as in the claim `iss`", Reload: Live,
			Doc: "Token issuer. Its keys are found through discovery unless `jwks_url` or `jwks_file` is set."}),
	texts("audience", "audience", func(i *OIDC) *[]string { return &i.Audience },
		Spec{Unset: "required", Reload: Live, Doc: "The `aud` claim must contain one of these values."}),
	onByDefault("only_audience", func(i *OIDC) *bool { return &i.OtherAudiences },
		Spec{Reload: Live, Doc: "Reject tokens whose `aud` claim contains any value not in `audience`."}),
	boolean("allow_bound_tokens", func(i *OIDC) *bool { return &i.AllowBoundTokens },
		Spec{Default: "false", Reload: Live, Doc: "Accept key-bound tokens (`cnf` claim) without proof of possession."}),
	text("user_claim", func(i *OIDC) *string { return &i.UserClaim },
		Spec{Default: `"sub"`, Range: "the name of a claim, or a JSON pointer", Reload: Live, Doc: "Claim that contains the user name."}),
	text("jwks_url", func(i *OIDC) *string { return &i.JWKSURL },
		Spec{Unset: "discovery", Range: "an https URL", Reload: Live, Doc: "URL of the issuer's JSON Web Key Set."}),
	filePath("jwks_file", func(i *OIDC) *string { return &i.JWKSFile },
		Spec{Unset: "discovery", Reload: Live, Doc: "File containing the issuer's JSON Web Key Set."}),
	filePath("ca_file", func(i *OIDC) *string { return &i.CAFile },
		Spec{Unset: "the system's", Reload: Live, Use: "Authorities",
			Doc: "CA certificates for fetching the keys, used instead of the system CAs."}),
	filePath("token_file", func(i *OIDC) *string { return &i.TokenFile },
		Spec{Unset: "none", Reload: Live,
			Doc: "File containing a bearer token for discovery and key requests. It is reread for each request."}),
	onByDefault("token_only_to_issuer", func(i *OIDC) *bool { return &i.TokenToOtherHosts },
		Spec{Reload: Live,
			Doc: "Send the `token_file` token only to the host and port of `jwks_url`, or of `issuer` if that is unset."}),
	blockList("rules", func(i *OIDC) *[]*OIDCRule { return &i.Rules }, &oidcRuleBlock, checkOIDCRule,
		Spec{Unset: "required", Doc: "The first matching rule applies. A token that matches no rule is rejected."}),
}}

var oidcRuleBlock = block[*OIDCRule]{entries: []entry[*OIDCRule]{
	custom("claims", "map of values", readClaims, func(u *OIDCRule) any { return []any{u.Claims, u.Conditions} },
		Spec{Unset: "every token matches", Reload: Live, Use: "Claims",
			Range: "names or JSON pointers, each with a string, an integer, a boolean, `{prefix: \"…\"}` or a list of these",
			Doc:   "Required claims. Each must contain all listed values."}),
	accountKey(func(u *OIDCRule) *string { return &u.Account }, "Account that the client is assigned to."),
	permissions("permissions", nil, func(u *OIDCRule) **Permissions { return &u.Permissions },
		"Client permissions, overriding the account's `default_permissions`. `{{name}}` in a subject expands to that claim."),
}}

func readClaims(r *reader, k key, u *OIDCRule) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "claims is a map, such as { groups: ops }")
		return
	}
	if k.Map.Len() == 0 {
		r.errorf(k.Value, "claims is empty, so every token would match: add one, or remove the key")
	}
	u.Claims = make(map[string]string)
	for name, v := range k.Map.All() {
		values := []*grammar.Value{v}
		if v.Kind == grammar.List {
			values = v.List
		}
		if len(values) == 0 {
			r.errorf(v, "claim %q has an empty list, which every token would match", name)
		}
		for _, value := range values {
			if c := readCondition(r, name, value); c.Prefix || len(values) > 1 {
				u.Conditions = append(u.Conditions, c)
			} else {
				u.Claims[name] = c.Value
			}
		}
	}
	slices.SortStableFunc(u.Conditions, func(a, b OIDCCondition) int { return strings.Compare(a.Claim, b.Claim) })
}

func readCondition(r *reader, claim string, v *grammar.Value) OIDCCondition {
	c := OIDCCondition{Claim: claim}
	switch v.Kind {
	case grammar.String:
		c.Value = v.Str
		if start := strings.TrimSuffix(v.Str, "*"); start != v.Str && start != "" {
			r.opts.advise(v.Pos, fmt.Sprintf("the * in %q matches only itself; {prefix: %q} matches a beginning", v.Str, start))
		}
	case grammar.Int:
		c.Value = strconv.FormatInt(v.Int, 10)
		if v.Unit != "" {
			r.errorf(v, "claim %q: the value is read as a size, put it in quotes", claim)
		}
	case grammar.Bool:
		c.Value = strconv.FormatBool(v.Bool)
	default:
		c.Value = prefixIn(v)
		c.Prefix = true
		if c.Value == "" {
			r.errorf(v, `claim %q needs a string, an integer, a boolean, a beginning such as {prefix: "repo:org/"}, or a list of these; `+
				`a pointer such as "/a/b" names a nested claim`, claim)
		}
	}
	return c
}

// prefixIn returns the text of a value of the form {prefix: "text"}, and "" for any other.
func prefixIn(v *grammar.Value) (prefix string) {
	if v.Kind != grammar.Map {
		return ""
	}
	for name, text := range v.Map.All() {
		if !strings.EqualFold(name, "prefix") || text.Kind != grammar.String {
			return ""
		}
		prefix = text.Str
	}
	return prefix
}

func checkOIDCRule(r *reader, v *grammar.Value, u *OIDCRule, earlier []*OIDCRule) {
	r.needAccount(v, u.Account)
	if slices.ContainsFunc(earlier, func(e *OIDCRule) bool { return len(e.Claims)+len(e.Conditions) == 0 }) {
		r.opts.advise(v.Pos, "no token reaches this rule: an earlier one has no claims, so it matches all")
	}
	if u.Permissions == nil {
		r.later = append(r.later, func() { u.Permissions = r.opts.defaultPermissions(u.Account) })
		return
	}
	for _, p := range []*SubjectPermission{u.Permissions.Publish, u.Permissions.Subscribe} {
		if p == nil {
			continue
		}
		for _, subject := range slices.Concat(p.Allow, p.Deny) {
			if err := oidc.CheckTemplate(subject); err != nil {
				r.errorf(v, "%v", err)
			}
		}
	}
}

// defaultPermissions returns the permissions of an account's users that have none of their own.
func (o *Options) defaultPermissions(account string) *Permissions {
	for _, a := range o.Accounts {
		if a.Name == account {
			return a.DefaultPermissions
		}
	}
	if account == GlobalAccount && o.Authorization != nil {
		return o.Authorization.DefaultPermissions
	}
	return nil
}

func checkOIDC(r *reader, v *grammar.Value, i *OIDC, earlier []*OIDC) {
	switch {
	case i.Issuer == "":
		r.errorf(v, `this entry of oidc needs an issuer, such as issuer: "https://login.example.com"`)
	case i.JWKSFile != "" && i.JWKSURL != "":
		r.errorf(v, "issuer %q has both jwks_file and jwks_url; keep one", i.Issuer)
	case i.JWKSURL != "" && !fetchable(i.JWKSURL):
		r.errorf(v, `jwks_url must be an https URL without a user, such as "https://keycloak.auth.svc/realms/shop/protocol/openid-connect/certs"`)
	case i.JWKSFile+i.JWKSURL == "" && !discoverable(i.Issuer):
		r.errorf(v, "issuer %q must be an https URL without a query, because the keys come from there; or set jwks_url or jwks_file", i.Issuer)
	case slices.ContainsFunc(earlier, func(e *OIDC) bool { return e.Issuer == i.Issuer }):
		r.errorf(v, "oidc has two entries for issuer %q", i.Issuer)
	case len(i.Audience) == 0 || slices.Contains(i.Audience, ""):
		r.errorf(v, "issuer %q needs an audience, such as audience: nats; otherwise tokens for any other service would log in", i.Issuer)
	case len(i.Rules) == 0:
		r.errorf(v, "issuer %q needs rules, such as rules: [ { claims: { groups: ops }, account: OPS } ]", i.Issuer)
	case i.JWKSFile != "" && i.CAFile+i.TokenFile != "":
		r.errorf(v, "ca_file and token_file are for fetching keys, which jwks_file replaces")
	default:
		r.readOIDCFiles(v, i)
	}
	if i.TokenFile != "" && i.CAFile == "" {
		r.opts.advise(v.Pos, "the token of token_file goes to a web server with a public certificate; "+
			"the token of a pod belongs only to its API server, which jwks_url and ca_file can name")
	}
	r.later = append(r.later, func() {
		if r.opts.hasOperators() {
			r.errorf(v, "oidc cannot be used together with operators or trusted keys")
		}
	})
}

// discoverable reports whether keys can be fetched safely from an issuer.
func discoverable(issuer string) bool { return fetchable(issuer) && !strings.ContainsAny(issuer, "?#") }

// fetchable reports whether nobody in the network can change the answer from an address.
func fetchable(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Host != "" && u.User == nil && (u.Scheme == "https" || (u.Scheme == "http" && isLoopback(u.Hostname())))
}

func (r *reader) readOIDCFiles(v *grammar.Value, i *OIDC) {
	var err error
	if i.JWKSFile != "" {
		if i.Keys, err = r.env.readText(i.JWKSFile); err == nil {
			err = oidc.CheckKeys(i.Keys)
		}
		if err != nil {
			r.errorf(v, "jwks_file %s: %v", i.JWKSFile, err)
		}
	}
	if i.CAFile != "" {
		content, err := r.env.readPEM(i.CAFile)
		i.Authorities = string(content)
		if err != nil {
			r.errorf(v, "ca_file: %v", err)
		} else if !x509.NewCertPool().AppendCertsFromPEM(content) {
			r.errorf(v, "ca_file %s has no certificate in PEM form", i.CAFile)
		}
	}
	if i.TokenFile != "" {
		if _, err := r.env.readText(i.TokenFile); err != nil {
			r.errorf(v, "token_file: %v", err)
		}
	}
}
