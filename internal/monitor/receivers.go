package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"peregrine/internal/seams/survey"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// search collects the receivers of one subject.
type search struct {
	account, subject string              // account "": all
	names            map[string]string   // of the accounts, by id
	mapped           map[string][]string // the subjects that replace subject, by the id of an account
	found            []survey.Receiver
}

// add adds r, whose Account is an id, if it is in the account and matches the subject.
func (s *search) add(r survey.Receiver) {
	subjects, mapped := s.mapped[r.Account]
	if !mapped {
		subjects = []string{s.subject}
	}
	collides := func(x string) bool { return sublist.SubjectsCollide(r.Subject, x) }
	if (s.account == "" || s.account == r.Account) && slices.ContainsFunc(subjects, collides) {
		r.Account = cmp.Or(s.names[r.Account], r.Account)
		s.found = append(s.found, r)
	}
}

// Receivers implements sample.Source. It applies the mappings of each account. It names an import, but does not follow
// it. Permissions of receivers are not applied.
func (s surveyor) Receivers(ctx context.Context, account, subject string) ([]survey.Receiver, error) {
	if !sublist.IsValidPublishSubject(subject) {
		return nil, errors.New("a subject to publish to has no wildcard, no space and no empty token")
	}
	q := &search{account: account, subject: subject, names: make(map[string]string), mapped: make(map[string][]string)}
	for _, a := range s.Accounts() {
		q.names[a.ID] = a.Name
	}
	var accounts []*AccountInfo
	for _, id := range slices.Sorted(maps.Keys(q.names)) {
		if a, ok := s.m.source.Account(id); ok {
			accounts = append(accounts, a)
			q.addMappings(a)
		}
	}
	for _, c := range s.m.collect(Query{Account: account, Subscriptions: true}, ctx.Done()) {
		for _, sub := range c.Subs {
			if c.Kind == "" { // leaf nodes follow below
				q.add(survey.Receiver{Kind: "client", Account: cmp.Or(c.Account, globalAccount), Name: c.Name, Subject: sub.Subject, Queue: sub.Queue,
					Conn: c.ID})
			}
		}
	}
	q.addLinks(s.m.source)
	for _, a := range accounts {
		q.addImports(a)
	}
	if js := s.m.sampler.Streams(ctx, 0).Value; js != nil {
		q.addJetStream(js)
	}
	return q.found, nil
}

func (s *search) addJetStream(js *survey.JetStream) {
	services := map[string]string{"$JS.API.>": "API", "$JS.ACK.>": "acknowledgements", "$JS.FC.>": "flow control"}
	if js.Domain != "" {
		services["$JS."+js.Domain+".API.>"] = "API"
	}
	for _, a := range js.Accounts {
		for pattern, name := range services {
			s.add(survey.Receiver{Kind: "JetStream", Account: a.ID, Name: name, Subject: pattern})
		}
	}
	leaderless := map[[2]string]bool{}
	if js.Replication != nil {
		for _, x := range js.Replication.Leaderless { // also those without a replica on this server
			leaderless[[2]string{x.Account, x.Name}] = true
			for _, pattern := range x.Subjects {
				s.add(survey.Receiver{Kind: "leaderless stream", Account: x.Account, Name: x.Name, Subject: pattern})
			}
		}
	}
	for i := range js.Streams {
		if leaderless[[2]string{js.Streams[i].Account, js.Streams[i].Name}] {
			continue
		}
		for _, pattern := range js.Streams[i].Subjects {
			s.add(survey.Receiver{Kind: "stream", Account: js.Streams[i].Account, Name: js.Streams[i].Name, Subject: pattern})
		}
	}
}

func (s *search) addLinks(source Source) {
	for _, r := range source.Routes(true) {
		for _, sub := range r.Subs {
			s.add(survey.Receiver{Kind: string(survey.Route), Account: sub.Account, Name: r.RemoteName, Subject: sub.Subject, Queue: sub.Queue})
		}
	}
	for _, g := range source.Gateways(true) {
		for _, a := range g.Accounts {
			for _, sub := range a.Subs {
				if g.Outbound {
					s.add(survey.Receiver{Kind: string(survey.GatewayOut), Account: a.Name, Name: g.Name, Subject: sub.Subject, Queue: sub.Queue})
				}
			}
		}
	}
	for _, l := range source.LeafNodes(true) {
		for _, subject := range l.Subs {
			s.add(survey.Receiver{Kind: string(leafKind(&l)), Account: l.Account, Name: l.RemoteName, Subject: subject})
		}
	}
}

// addMappings adds the mappings of an account that match, and notes their results.
func (s *search) addMappings(a *AccountInfo) {
	var results []string
	for _, from := range slices.Sorted(maps.Keys(a.Mappings)) {
		if !sublist.SubjectsCollide(from, s.subject) {
			continue
		}
		before := uint8(0)
		for _, d := range a.Mappings[from] {
			name := d.Subject
			if d.Weight > before && d.Weight-before < 100 {
				name = fmt.Sprintf("%s (%d %%)", d.Subject, d.Weight-before)
			}
			before = d.Weight
			s.add(survey.Receiver{Kind: "mapping", Account: a.Name, Name: name, Subject: from})
			result := s.subject // the share that a mapping leaves has the source as its destination
			if t, err := transform.New(from, d.Subject); err == nil && d.Subject != from {
				result = string(t.Apply(nil, []byte(s.subject), rand.Uint32N))
			}
			results = append(results, result)
		}
	}
	if len(results) > 0 {
		s.mapped[a.Name] = results
	}
}

// addImports adds the services that an account imports, and the streams that it imports from the account of the search.
func (s *search) addImports(a *AccountInfo) {
	for _, im := range a.Imports {
		if im.Type == "service" {
			s.add(survey.Receiver{Kind: "service of account", Account: a.Name, Name: cmp.Or(s.names[im.Account], im.Account),
				Subject: cmp.Or(im.Local, im.Subject)})
		} else {
			s.add(survey.Receiver{Kind: "importing account", Account: im.Account, Name: s.names[a.Name], Subject: im.Subject})
		}
	}
}
