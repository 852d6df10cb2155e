package config

import (
	"crypto/x509"
	"net/url"
	"slices"
	"strconv"

	"peregrine/config/grammar"
	"peregrine/internal/auth/oidc"
)

// OIDC has the options of one issuer of OpenID Connect tokens. Its files are read together with the configuration.
type OIDC struct {
	Issuer                      string
	Audience                    []string
	UserClaim                   string
	JWKSFile, CAFile, TokenFile string
	Rules                       []*OIDCRule

	Keys        string // content of JWKSFile
	Authorities string // content of CAFile
}

// OIDCRule admits the tokens that have certain claims.
type OIDCRule struct {
	Claims      map[string]string
	Account     string
	Permissions *Permissions // subjects may contain {{claim}}
}

var oidcOption = blockList("oidc", func(p *Peregrine) *[]*OIDC { return &p.OIDC }, &oidcBlock, checkOIDC,
	Spec{Unset: "none", Log: "oidc",
		Doc: "Issuers of OpenID Connect tokens with which clients log in. See [security.md](security.md#openid-connect-and-kubernetes)."})

var oidcBlock = block[*OIDC]{entries: []entry[*OIDC]{
	text("issuer", func(i *OIDC) *string { return &i.Issuer },
		Spec{Unset: "required", Range: "an https URL, exactly as in the claim `iss`", Reload: Live,
			Doc: "Issuer of the tokens. The server finds its keys by discovery."}),
	texts("audience", "audience", func(i *OIDC) *[]string { return &i.Audience },
		Spec{Unset: "required", Reload: Live, Doc: "The claim `aud` must contain one of these."}),
	text("user_claim", func(i *OIDC) *string { return &i.UserClaim },
		Spec{Default: `"sub"`, Range: "the name of a claim, or a JSON pointer", Reload: Live, Doc: "Claim with the name of the user."}),
	filePath("jwks_file", func(i *OIDC) *string { return &i.JWKSFile },
		Spec{Unset: "discovery", Reload: Live, Doc: "File with the issuer's public keys, as a JSON Web Key Set."}),
	filePath("ca_file", func(i *OIDC) *string { return &i.CAFile },
		Spec{Unset: "the system's", Reload: Live, Use: "Authorities", Doc: "Certificate authorities for the issuer's web server."}),
	filePath("token_file", func(i *OIDC) *string { return &i.TokenFile },
		Spec{Unset: "none", Reload: Live, Doc: "File with a bearer token for the issuer's web server. It is read for each request."}),
	blockList("rules", func(i *OIDC) *[]*OIDCRule { return &i.Rules }, &oidcRuleBlock, checkOIDCRule,
		Spec{Unset: "required", Doc: "The first rule that matches a token decides. A token without a rule is refused."}),
}}

var oidcRuleBlock = block[*OIDCRule]{entries: []entry[*OIDCRule]{
	custom("claims", "map of values", readClaims, func(u *OIDCRule) any { return u.Claims },
		Spec{Unset: "every token matches", Range: "names or JSON pointers, each with a string, an integer or a boolean", Reload: Live,
			Use: "Claims",
			Doc: "Claims that a token must have. A claim that is a list matches if it contains the value."}),
	accountKey(func(u *OIDCRule) *string { return &u.Account }, "Account of the client."),
	permissions("permissions", nil, func(u *OIDCRule) **Permissions { return &u.Permissions },
		"Permissions of the client instead of the account's `default_permissions`. `{{name}}` in a subject stands for that claim."),
}}

func readClaims(r *reader, k key, u *OIDCRule) {
	if k.Kind != grammar.Map {
		r.errorf(k.Value, "claims is a map, such as { groups: ops }")
		return
	}
	u.Claims = make(map[string]string)
	for name, v := range k.Map.All() {
		switch v.Kind {
		case grammar.String:
			u.Claims[name] = v.Str
		case grammar.Int:
			u.Claims[name] = strconv.FormatInt(v.Int, 10)
		case grammar.Bool:
			u.Claims[name] = strconv.FormatBool(v.Bool)
		default:
			r.errorf(v,
				`claim %q needs one string, integer or boolean: write a rule for each value, and a pointer such as "/a/b" for a nested claim`, name)
		}
	}
}

func checkOIDCRule(r *reader, v *grammar.Value, u *OIDCRule, earlier []*OIDCRule) {
	r.needAccount(v, u.Account)
	if slices.ContainsFunc(earlier, func(e *OIDCRule) bool { return len(e.Claims) == 0 }) {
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
	case i.JWKSFile == "" && !discoverable(i.Issuer):
		r.errorf(v, "issuer %q must be an https URL without a query, because the keys come from there; or set jwks_file", i.Issuer)
	case slices.ContainsFunc(earlier, func(e *OIDC) bool { return e.Issuer == i.Issuer }):
		r.errorf(v, "oidc has two entries for issuer %q", i.Issuer)
	case len(i.Audience) == 0 || slices.Contains(i.Audience, ""):
		r.errorf(v, "issuer %q needs an audience, such as audience: nats; otherwise tokens for any other service would log in", i.Issuer)
	case len(i.Rules) == 0:
		r.errorf(v, "issuer %q needs rules, such as rules: [ { claims: { groups: ops }, account: OPS } ]", i.Issuer)
	case i.JWKSFile != "" && i.CAFile+i.TokenFile != "":
		r.errorf(v, "ca_file and token_file are for discovery, which jwks_file replaces")
	default:
		r.readOIDCFiles(v, i)
	}
	r.later = append(r.later, func() {
		if r.opts.hasOperators() {
			r.errorf(v, "oidc cannot be used together with operators or trusted keys")
		}
	})
}

// discoverable reports whether keys can be fetched safely from an issuer.
func discoverable(issuer string) bool {
	u, err := url.Parse(issuer)
	return err == nil && u.Host != "" && u.User == nil && u.RawQuery+u.Fragment == "" &&
		(u.Scheme == "https" || u.Scheme == "http" && isLoopback(u.Hostname()))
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
		if i.Authorities = string(content); err != nil {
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
