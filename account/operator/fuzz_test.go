package operator

import (
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/sublist"
)

// signed puts claims, whatever they are, into a token that signer signed.
func signed(t testing.TB, claims string, signer nkeys.KeyPair) string {
	t.Helper()
	body := segment(`{"typ":"JWT","alg":"ed25519-nkey"}`) + "." + segment(claims)
	sig, err := signer.Sign([]byte(body))
	if err != nil {
		t.Fatal(err)
	}
	return body + "." + segment(string(sig))
}

// FuzzAccount has the operator sign anything. What becomes an account of that can
// be connected to another one.
func FuzzAccount(f *testing.F) {
	w := newWorld(f)
	envelope := func(nats string) string {
		return `{"iss":"` + w.opKey + `","sub":"` + w.accKey + `","iat":1,"nats":{"type":"account","version":2,` + nats + `}}`
	}
	for _, nats := range []string{
		`"limits":{"subs":-1,"conn":-1,"leaf":-1,"imports":-1,"exports":-1,"data":-1,"payload":-1,"wildcards":true}`,
		`"exports":[{"subject":"a.*","type":"stream","token_req":true,"revocations":{"*":5}},{"subject":"q","type":"service","service_latency":{"sampling":"headers","results":"l"}}]`,
		`"imports":[{"subject":"s.>","account":"` + w.signKey + `","type":"stream","to":"p","token":"x.y.z"},null]`,
		`"mappings":{"a.*":[{"subject":"b.$1","weight":300}],"":null}`,
		`"signing_keys":["` + w.signKey + `",{"kind":"user_scope","key":"` + w.scopeKey + `","template":{"sub":{"allow":["{{name()}}"]}}}]`,
		`"limits":{"tiered_limits":{"R1":{"disk_storage":-5}}},"trace":{"dest":"t","sampling":-1},"cluster_traffic":"owner"`,
		`"default_permissions":{"resp":{"max":-1,"ttl":-1},"pub":{"deny":["a q"]}},"limits":{"subs":9223372036854775807}`,
		`"limits":{},"limits":{"subs":-1}`,
	} {
		f.Add(envelope(nats))
	}
	f.Add(`{"iss":"` + w.opKey + `","sub":"` + w.accKey + `"}`)
	now, trust := w.now, w.trust()
	other := &account.Definition{Name: w.signKey, Exports: []account.Export{{Subject: ">"}, {Subject: ">", Service: true}}}
	f.Fuzz(func(t *testing.T, claims string) {
		token := signed(t, claims, w.op)
		if c, err := trust.DecodeAccount(token); err == nil {
			_ = CheckPush(c)
		}
		a, err := trust.Account(token, now)
		if err != nil {
			return
		}
		a.ActivationsEnd(now)
		if l := a.Definition.Limits; min(l.Connections, l.LeafNodes, l.Subscriptions, l.Payload) < account.NoLimit {
			t.Errorf("limits %+v", l)
		}
		b := account.NewBook(nil)
		b.Set(other)
		b.Set(a.Definition)
		for _, m := range b.Links(a.Name).Streams {
			if !sublist.IsValidSubject(m.Local) || !sublist.IsValidSubject(m.Subject) {
				t.Errorf("stream %q as %q", m.Subject, m.Local)
			}
		}
		for _, m := range b.Links(a.Name).Services {
			if !sublist.IsValidSubject(m.Local) || !sublist.IsValidSubject(m.Subject) {
				t.Errorf("service %q as %q", m.Subject, m.Local)
			}
		}
	})
}

// FuzzTemplate fills a template with any name and tags. What comes out is
// subjects, and none where the template names nobody.
func FuzzTemplate(f *testing.F) {
	f.Add("a.{{name()}}.b", "bob", "t:1\nt:2", false)
	f.Add("{{tag(t)}}.{{tag(t)}} {{name()}}", ">", "t:*\nt:{{name()}}", true)
	f.Add("{{{name()}}}", "b\r\nPUB x 0", "", true)
	f.Add("a.{{account-tag(c)}}.{{account-subject()}}{{subject()}}", "..", "c:.", false)
	f.Fuzz(func(t *testing.T, entry, name, tags string, strict bool) {
		list := strings.Split(tags, "\n")
		got, err := fillerFor(name, list, list).list([]string{entry}, strict)
		switch {
		case !placeholder.MatchString(entry):
			return // stays as it is
		case err != nil && len(got) > 0:
			t.Errorf("%q and %v", got, err)
		case len(got) > expansionsMax:
			t.Errorf("%d subjects", len(got))
		}
		for _, s := range got {
			if !sublist.IsValidSubject(s) || strings.ContainsAny(s, " \t\r\n") {
				t.Errorf("%q became %q", entry, s)
			}
		}
	})
}

// FuzzAnswer sends arbitrary answers of an authentication service. Answers without a valid
// signature never admit a user.
func FuzzAnswer(f *testing.F) {
	w := newWorld(f)
	_, serverKey := newPair(f, nkeys.CreateServer)
	s := &Callout{Account: "AUTH", Issuer: w.accKey, Server: jwt.ServerID{ID: serverKey}, Lookup: func(string) (*Account, error) { return nil, nil }}
	q := &Question{Client: &w.client, UserKey: w.userKey}
	r := jwt.NewAuthorizationResponseClaims(w.userKey)
	r.Audience = serverKey
	w.claims.Audience = "APP"
	token, err := w.claims.Encode(w.acc)
	if err != nil {
		f.Fatal(err)
	}
	r.Jwt = token
	stranger, _ := newPair(f, nkeys.CreateAccount)
	for _, signer := range []nkeys.KeyPair{w.acc, stranger} {
		answer, err := r.Encode(signer)
		if err != nil {
			f.Fatal(err)
		}
		id, err := s.Answer(q, []byte(answer), w.now)
		if (signer == w.acc) != (err == nil && id.Account == "APP") {
			f.Fatalf("%+v, %v", id, err)
		}
		if signer != w.acc {
			f.Add([]byte(answer))
		}
	}
	f.Add([]byte("eyJ"))
	f.Add([]byte(token))
	f.Fuzz(func(t *testing.T, body []byte) {
		if id, err := s.Answer(q, body, w.now); err == nil || id != nil {
			t.Errorf("%q let somebody in", body)
		}
	})
}
