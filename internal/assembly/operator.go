package assembly

import (
	"peregrine/account"
	"peregrine/account/claimstore"
	"peregrine/account/operator"
	"peregrine/internal/config"
	"peregrine/server"
)

// operatorMode converts the operators of a configuration into the options of
// package server. It returns nil if there are none.
func operatorMode(o *config.Options) (*server.OperatorMode, error) {
	if len(o.TrustedKeys) == 0 {
		return nil, nil
	}
	resolver, err := resolverOptions(o)
	if err != nil {
		return nil, err
	}
	mode := &server.OperatorMode{
		Pinned: o.PinnedAccounts, Sentinel: o.DefaultSentinel, Preload: o.Preload,
		Resolver: resolver,
	}
	var operators []operator.Operator
	for _, one := range o.Operators {
		operators = append(operators, operator.Operator{
			Subject: one.Subject, SigningKeys: one.SigningKeys, Strict: one.StrictSigning,
			NotBefore: one.NotBefore, Expires: one.Expires,
		})
		claims, lines, err := operator.Describe(one.Token)
		if err != nil {
			return nil, err
		}
		mode.Banner = append(mode.Banner, lines...)
		mode.Tokens, mode.Claims = append(mode.Tokens, one.Shown), append(mode.Claims, claims)
	}
	if len(mode.Banner) > 0 {
		mode.Banner = append([]string{"Trusted Operators"}, mode.Banner...)
	}
	mode.Trust = operator.NewTrust(o.TrustedKeys, operators, o.Algorithms())
	return mode, nil
}

// idleResolver returns the resolver of a configuration without operators, which
// has no accounts to fetch. It returns nil if there is no such resolver.
func idleResolver(o *config.Options) (*server.ResolverOptions, error) {
	if o.Resolver == nil || len(o.TrustedKeys) > 0 {
		return nil, nil
	}
	r, err := resolverOptions(o)
	return &r, err
}

// resolverOptions converts the options of the account resolver.
func resolverOptions(o *config.Options) (server.ResolverOptions, error) {
	r := o.Resolver
	if r == nil {
		return server.ResolverOptions{}, nil
	}
	kinds := map[string]server.ResolverKind{
		"memory": server.MemoryResolver, "url": server.URLResolver, "full": server.FullResolver, "cache": server.CacheResolver,
	}
	out := server.ResolverOptions{
		Kind: kinds[r.Type], URL: r.URL, Dir: r.Dir, Limit: r.Limit, TTL: r.TTL, Interval: r.Interval, Timeout: r.Timeout,
	}
	switch {
	case r.HardDelete:
		out.Deletion = claimstore.Remove
	case r.AllowDelete:
		out.Deletion = claimstore.Rename
	}
	if t := o.ResolverTLS; t != nil {
		c, err := certOptions(t)
		if err != nil {
			return server.ResolverOptions{}, err
		}
		out.TLS = c.Config()
	}
	return out, nil
}

// calloutOptions converts the options of the auth callout. It returns nil if
// there is none.
func calloutOptions(a *config.Authorization) *server.CalloutOptions {
	if a == nil || a.Callout == nil {
		return nil
	}
	c := a.Callout
	return &server.CalloutOptions{
		Issuer: c.Issuer, Account: c.Account, AuthUsers: c.AuthUsers, XKey: c.XKey, AllowedAccounts: c.AllowedAccounts,
	}
}

func trustedProxies(p *config.Proxies) (keys []string) {
	if p != nil {
		for _, one := range p.Trusted {
			keys = append(keys, one.Key)
		}
	}
	return keys
}

// underOperators completes the directory for operator mode: users are
// identified by tokens, and of the system account only the name is known yet.
func underOperators(o *config.Options, c *account.Contents) {
	if len(o.TrustedKeys) == 0 {
		return
	}
	c.AuthorizationGiven = true
	if c.System == "" {
		c.NoSystem = true       // no operator has signed the default system account
		if !o.NoSystemAccount { // servers still dial a route for it
			c.Accounts = append(c.Accounts, account.NewDefinition(account.System))
		}
	} else {
		c.Accounts = append(c.Accounts, account.NewDefinition(c.System))
	}
}
