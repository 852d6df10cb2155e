package oidc

import (
	"encoding/json"
	"strings"
	"testing"

	"peregrine/account"
)

const sample = `{"sub":"ann","groups":["a","b"],"id":9007199254740993,"admin":true,"a/b":{"c~d":["x","y"]},"js":"$JS","none":null}`

func claimsOf(t testing.TB, text string) (c claims) {
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestMatch(t *testing.T) {
	c := claimsOf(t, sample)
	for claim, want := range map[[2]string]bool{
		{"sub", "ann"}: true, {"sub", "Ann"}: false, {"groups", "b"}: true, {"groups", "c"}: false, {"admin", "true"}: true,
		{"id", "9007199254740993"}: true, {"id", "9007199254740992"}: false,
		{"/a~1b/c~0d", "y"}: true, {"/a~1b/c~0d/0", "x"}: true, {"/a~1b/c~0d/2", "x"}: false, {"/sub/x", "ann"}: false,
		{"missing", ""}: false, {"none", ""}: false, {"a/b", ""}: false,
	} {
		if got := c.match(Rule{Claims: map[string]string{claim[0]: claim[1]}}); got != want {
			t.Errorf("%v: %v", claim, got)
		}
	}
	if c.match(Rule{Claims: map[string]string{"sub": "ann", "groups": "c"}}) {
		t.Error("one of two claims is enough")
	}
}

func TestConditions(t *testing.T) {
	c := claimsOf(t, `{"scope":"openid orders:write","scp":["a b"],"name":"Ann Lee","sub":"repo:org/x","groups":["a","b"],
		"roles":{"admin":{"1":"org"},"off":false}}`)
	f := func(want bool, all ...Condition) {
		t.Helper()
		if c.match(Rule{Conditions: all}) != want {
			t.Errorf("%v: want %v", all, want)
		}
	}
	f(true, Condition{"scope", "orders:write", false})
	f(true, Condition{"/scope", "openid", false})
	f(true, Condition{"scope", "openid orders:write", false})
	f(false, Condition{"scope", "orders", false})
	f(true, Condition{"scope", "orders:", true})
	f(false, Condition{"scp", "a", false})
	f(false, Condition{"name", "Ann", false})
	f(true, Condition{"sub", "repo:org/", true})
	f(false, Condition{"sub", "org/", true})
	f(true, Condition{"groups", "a", false}, Condition{"groups", "b", false})
	f(false, Condition{"groups", "a", false}, Condition{"groups", "c", false})
	f(true, Condition{"roles", "admin", false})
	f(false, Condition{"roles", "off", false})
	f(false, Condition{"roles", "org", false})
}

func TestTemplates(t *testing.T) {
	c := claimsOf(t, sample)
	for template, want := range map[string]string{
		"a.{{sub}}.>": "a.ann.>", "{{sub}}-{{id}} q": "ann-9007199254740993 q", "a.{{js}}": "a.$JS", "{{/groups/1}}": "b",
		"{{js}}.>": "", "a.{{groups}}": "", "a.{{missing}}": "", "a.{{none}}": "", "a.{{sub": "", "a.sub}}": "", "a.{{}}": "",
	} {
		if got, err := expand(template, c.token); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v", template, got, err)
		}
	}
}

func TestMissingClaimInADenialRefusesTheLogin(t *testing.T) {
	i := Issuer{UserClaim: "sub", Rules: []Rule{
		{Permissions: &account.Permissions{Subscribe: &account.SubjectPermission{Deny: []string{"a.{{missing}}"}}}}, {},
	}}
	if id, err := i.identify(claimsOf(t, sample)); err == nil {
		t.Errorf("logs in with %+v", id.Permissions)
	}
}

// FuzzClaimNeverWidensASubject checks I4.
func FuzzClaimNeverWidensASubject(f *testing.F) {
	for _, value := range []string{`"a.b"`, `"*"`, `">"`, `"a b"`, `"a\u00a0"`, `1.5`, `""`, `["a"]`, `"ok"`} {
		f.Add(`{"a":{"b":`+value+`}}`, "/a/b")
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		var c claims
		if json.Unmarshal([]byte(text), &c) != nil || strings.ContainsAny(name, "{}") {
			return
		}
		subject, err := expand("x.{{"+name+"}}.y", c.token)
		if tokens := strings.Split(subject, "."); err == nil &&
			(len(tokens) != 3 || tokens[1] == "" || strings.ContainsAny(subject, "*> \t\r\n")) {
			t.Errorf("subject %q", subject)
		}
	})
}
