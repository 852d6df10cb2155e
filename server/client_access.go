package server

import "peregrine/internal/seams/survey"

// ClientAccess returns the counters of the HTTP API, of tokens and of rate limits. Any goroutine may call it.
func (s *Server) ClientAccess() survey.ClientAccess {
	o := s.options()
	d := survey.ClientAccess{
		HTTP: o.HTTP != nil, OIDC: len(o.OIDC) > 0, RateLimits: len(o.RateLimits) > 0,
		RefusedTokens: s.logins.RefusedTokens(), SlowedClients: s.slowedClients.Load(), LostInput: s.drains.lostBytes.Load(),
	}
	for _, i := range s.logins.Issuers() {
		d.Issuers = append(d.Issuers, survey.Issuer(i))
	}
	if h := listenerOf[*httpListener](s).open.Load(); h != nil {
		d.Responses, d.OpenEvents = h.api.Stats()
	}
	return d
}

// configureClientAccess applies the options for tokens, rates and senders. The caller then lets the loops review their sessions.
func (s *Server) configureClientAccess(o *Options) {
	s.logins.ConfigureIssuers(o.OIDC)
	s.rates.Configure(o.RateLimits)
	s.hub.SetSenderInfo(o.SenderInfo)
}
