package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"peregrine/internal/seams/survey"
)

// search collects the receivers of one subject.
type search struct {
	account, subject string            // account "": all
	names            map[string]string // of the accounts, by id
	found            []survey.Receiver
}

// add adds r, whose Account is an id, if it is in the account and matches the subject.
func (s *search) add(r survey.Receiver) {
	if (s.account == "" || s.account == r.Account) && collide(r.Subject, s.subject) {
		r.Account = cmp.Or(s.names[r.Account], r.Account)
		s.found = append(s.found, r)
	}
}

// Receivers implements sample.Source. It shows the first step of a message: it names a mapping or
// an import, but does not follow it. Permissions of receivers are not applied.
func (s surveyor) Receivers(ctx context.Context, account, subject string) ([]survey.Receiver, error) {
	if !isLiteral(subject) {
		return nil, errors.New("a subject to publish to has no wildcard, no space and no empty token")
	}
	q := &search{account: account, subject: subject, names: make(map[string]string)}
	for _, a := range s.Accounts() {
		q.names[a.ID] = a.Name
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
	for _, id := range slices.Sorted(maps.Keys(q.names)) {
		if a, ok := s.m.source.Account(id); ok {
			q.addExchange(a)
		}
	}
	return q.found, nil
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

// addExchange adds the mappings of an account, the services that it imports, and the streams that
// it imports from the account of the search.
func (s *search) addExchange(a *AccountInfo) {
	for _, from := range slices.Sorted(maps.Keys(a.Mappings)) {
		before := uint8(0)
		for _, d := range a.Mappings[from] {
			name := d.Subject
			if d.Weight > before && d.Weight-before < 100 {
				name = fmt.Sprintf("%s (%d %%)", d.Subject, d.Weight-before)
			}
			before = d.Weight
			s.add(survey.Receiver{Kind: "mapping", Account: a.Name, Name: name, Subject: from})
		}
	}
	for _, im := range a.Imports {
		if im.Type == "service" {
			s.add(survey.Receiver{Kind: "service of account", Account: a.Name, Name: cmp.Or(s.names[im.Account], im.Account),
				Subject: cmp.Or(im.Local, im.Subject)})
		} else {
			s.add(survey.Receiver{Kind: "importing account", Account: im.Account, Name: s.names[a.Name], Subject: im.Subject})
		}
	}
}
