package assembly

import (
	"time"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/auth/ratelimit"
	"peregrine/internal/config"
	"peregrine/internal/seams/survey"
	"peregrine/server"
)

// setClientAccess converts the options of the HTTP API, of tokens, rates and senders into s.
func setClientAccess(s *server.Options, o *config.Options) error {
	p := o.Peregrine
	for _, i := range p.OIDC {
		s.OIDC = append(s.OIDC, issuer(i))
	}
	for _, l := range p.RateLimits {
		s.RateLimits = append(s.RateLimits, ratelimit.Rule{
			Account: l.Account, User: l.User, Msgs: l.Msgs, Bytes: l.Bytes, Burst: l.Burst, Connections: l.Connections,
		})
	}
	for _, info := range p.SenderInfo {
		if s.SenderInfo == nil {
			s.SenderInfo = make(map[string][]string)
		}
		s.SenderInfo[info.Account] = append(s.SenderInfo[info.Account], info.Subjects...)
	}
	if p.HTTPAPI == nil {
		return nil
	}
	s.HTTP = new(server.HTTPOptions)
	o.Fill(s.HTTP)
	if w := o.WebSocket; w != nil {
		s.HTTP.JWTCookie = w.JWTCookie
		s.HTTP.UserCookie = w.UserCookie
		s.HTTP.PassCookie = w.PassCookie
		s.HTTP.TokenCookie = w.TokenCookie
	}
	if t := p.HTTPAPI.TLS; t != nil {
		of, err := certOptions(t)
		if err != nil {
			return err
		}
		s.HTTP.TLS = &server.TLSOptions{Options: of, Timeout: t.Timeout, Map: t.Map}
	}
	return nil
}

func issuer(i *config.OIDC) *oidc.Issuer {
	out := &oidc.Issuer{
		URL: i.Issuer, KeysURL: i.JWKSURL, File: i.JWKSFile, Keys: i.Keys,
		Authorities: i.Authorities, TokenFile: i.TokenFile, TokenStays: !i.TokenToOtherHosts,
		Audience: i.Audience, OnlyAudience: !i.OtherAudiences, AllowBound: i.AllowBoundTokens, UserClaim: i.UserClaim,
	}
	shared := make(map[*config.Permissions]*account.Permissions)
	for _, r := range i.Rules {
		rule := oidc.Rule{Claims: r.Claims, Account: r.Account, Permissions: permissions(r.Permissions, shared)}
		for _, c := range r.Conditions {
			rule.Conditions = append(rule.Conditions, oidc.Condition(c))
		}
		out.Rules = append(out.Rules, rule)
	}
	return out
}

// ClientAccess returns the figures of the HTTP API, of tokens, rates and certificates.
func (s Source) ClientAccess() survey.ClientAccess {
	d := s.Server.ClientAccess()
	e := s.Effective.Load()
	d.CredentialFiles = credentialEnds(e.Options)
	d.CertificateFiles = e.certificateEnds
	d.AuthorityFiles = e.authorityEnds
	if e.Options.Peregrine.HTTPAPI != nil {
		d.HTTPCertificate = notAfter(e.Options.Peregrine.HTTPAPI.TLS)
	}
	return d
}

func notAfter(t *config.TLS) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.NotAfter()
}
