package server

import (
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
	"peregrine/internal/auth/resolver"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
	"peregrine/internal/system"
	"peregrine/sublist/transform"
)

// AccountNames returns the names of all accounts that this server knows.
func (s *Server) AccountNames() []string {
	var names []string
	for _, a := range s.accounts.all() {
		names = append(names, a.Name)
	}
	slices.Sort(names)
	return names
}

// AccountCounts returns the message counts of the named accounts, or of all accounts if
// names is empty. It leaves out accounts without connections unless unused is set.
func (s *Server) AccountCounts(names []string, unused bool) []monitor.AccountStat {
	if len(names) == 0 {
		names = s.AccountNames()
	}
	var out []monitor.AccountStat
	for _, name := range names {
		if a := s.accounts.find(name); a != nil && name != "" && (unused || a.Connections() > 0) {
			out = append(out, s.api.accountStat(a))
		}
	}
	return out
}

// AccountInfo describes an account; ok is false if it does not exist.
func (s *Server) AccountInfo(name string) (_ *monitor.AccountInfo, ok bool) {
	a := s.accounts.find(name)
	if a == nil {
		return nil, false
	}
	x, stat := delivery.ExchangeOf(a), s.api.accountStat(a)
	out := &monitor.AccountInfo{
		Name: a.Name, Updated: time.Unix(0, a.Updated.Load()).UTC(), System: s.system(a), JetStream: s.streamsIn(a),
		LeafNodes: stat.LeafNodes, Clients: stat.Conns, NumSubs: stat.NumSubs, NameTag: stat.Name,
		Responses: shownRequests(x),
	}
	for _, x := range system.WithServices(s.directory().System(), a.Definition.Load()).Exports {
		out.Exports = append(out.Exports, shownExport(&x))
	}
	links := x.Links()
	for _, im := range links.Streams {
		out.Imports = append(out.Imports, monitor.Import{Type: "stream", Account: im.Account, Subject: im.Subject, Local: im.Local})
	}
	for _, im := range links.Services {
		out.Imports = append(out.Imports, monitor.Import{
			Type: "service", Account: im.Account, Subject: im.Subject, To: im.Local, Local: im.Local,
			Share: im.Share, Latency: shownLatency(im.Export.Latency),
		})
	}
	if links.Mappings != nil {
		out.Mappings = make(monitor.Mappings)
		links.Mappings.Choices(func(source string, d transform.Destination) {
			out.Mappings[source] = append(out.Mappings[source], monitor.Destination{Subject: d.Subject, Weight: d.Weight, Cluster: d.Cluster})
		})
	}
	describeToken(out, s.tokens.Status(out.Name))
	return out, true
}

func shownExport(x *account.Export) monitor.Export {
	out := monitor.Export{Subject: x.Subject, Type: "stream", TokenRequired: x.TokenRequired, Accounts: x.Accounts, Revoked: revocations(x.Revocations)}
	if x.Service {
		out.Type, out.Response, out.Latency = "service", x.Response.String(), shownLatency(x.Latency)
	}
	return out
}

func shownLatency(l *account.Latency) *monitor.Latency {
	switch {
	case l == nil:
		return nil
	case l.Sampling == 0:
		return &monitor.Latency{Sampling: "headers", Subject: l.Subject}
	}
	return &monitor.Latency{Sampling: l.Sampling, Subject: l.Subject}
}

func revocations(list map[string]int64) monitor.Revoked {
	if len(list) == 0 {
		return nil
	}
	out := make(monitor.Revoked, len(list))
	for key, t := range list {
		out[key] = time.Unix(t, 0)
	}
	return out
}

// describeToken adds the contents of the account's token.
func describeToken(out *monitor.AccountInfo, st resolver.Status) {
	out.Expired, out.Complete = st.Expired, st.Complete
	if st.Account == nil {
		return
	}
	claims := st.Account.Claims
	out.JWT, out.IssuerKey, out.Tags, out.Claims = st.Account.Token, claims.Issuer, claims.Tags, claims
	out.RevokedUser = revocations(claims.Revocations)
	results := jwt.CreateValidationResults()
	claims.Validate(results)
	for _, i := range results.Issues {
		out.Validation = append(out.Validation, monitor.Issue{Description: i.Description, Blocking: i.Blocking, Time: i.TimeCheck})
	}
}

// responsesShown bounds the open requests that AccountInfo describes.
const responsesShown = 1024

// shownRequests describes the requests that an account's services have not answered, by
// their reply subjects.
func shownRequests(x *delivery.Exchange) map[string]monitor.Import {
	open := x.OpenRequests(responsesShown)
	if open == nil {
		return nil
	}
	out := make(map[string]monitor.Import, len(open))
	for _, r := range open {
		im := monitor.Import{Type: monitor.ServiceType, Account: r.Account, Subject: r.Reply, Share: r.Share, To: r.Subject, Local: r.Subject}
		if r.Measured {
			im.Tracked, im.TrackingHeader, im.Latency = true, r.Header, shownLatency(r.Latency)
		}
		out[r.Subject] = im
	}
	return out
}
