package account

import (
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// A password that has matched once needs no hash any more, also after a reload; any
// other one does, and so does this one once the hash is another.
func TestProvenPasswords(t *testing.T) {
	h := hash(t, "secret")
	users := func(h string) Contents { return Contents{Users: []*User{{Name: "me", Password: h}}} }
	said := func(pass string) *Client {
		return &Client{Type: Standard, User: "me", Pass: pass}
	}
	d := directory(t, users(h))
	if !d.Decide(said("secret")).Hashes {
		t.Fatal("the first log-in costs no hash")
	}
	if got := outcome(d, said("wrong")); got != "refused" {
		t.Fatalf("a wrong password: %s", got)
	}
	if got := outcome(d, said("secret")); got != "/user:me" {
		t.Fatalf("the right password: %s", got)
	}
	after, changed := directory(t, users(h)), directory(t, users(hash(t, "other")))
	after.Follow(d)
	changed.Follow(d)
	for _, c := range []struct {
		name string
		d    *Directory
		pass string
		hash bool
	}{
		{"again", d, "secret", false}, {"wrong", d, "wrong", true}, {"after a reload", after, "secret", false},
		{"wrong after a reload", after, "wrong", true}, {"with another hash", changed, "secret", true},
	} {
		if got := c.d.Decide(said(c.pass)).Hashes; got != c.hash {
			t.Errorf("%s: it costs a hash: %v", c.name, got)
		}
	}
	late := directory(t, users(h))
	d = directory(t, users(h))
	late.Follow(d)
	outcome(d, said("secret"))
	if late.Decide(said("secret")).Hashes {
		t.Error("a hash that was computed during a reload is computed again")
	}
	if got := outcome(changed, said("secret")); got != "refused" {
		t.Errorf("the old password is good for the new hash: %s", got)
	}
}

// Every refusal of a client that names a user costs as much as one by the dearest
// hash, so time does not tell which users there are.
func TestRefusalsCostTheSame(t *testing.T) {
	const dearest = bcrypt.MinCost + 3
	d := directory(t, Contents{Users: []*User{
		{Name: "dear", Password: decoyHash(dearest)}, {Name: "cheap", Password: decoyHash(bcrypt.MinCost)}, {Name: "plain", Password: "x"},
		{Name: "mqtt", Password: "x", ConnectionTypes: MQTT}, {Name: "proxied", Password: "x", ProxyRequired: true},
		{Name: "broken", Password: "$2a$99$broken"},
	}})
	spent := 0
	computed = func(cost int) { spent += 1 << cost }
	defer func() { computed = nil }()
	for _, name := range []string{"dear", "cheap", "plain", "mqtt", "proxied", "broken", "nobody"} {
		spent = 0
		if got := outcome(d, &Client{Type: Standard, User: name, Pass: "wrong"}); got != "refused" &&
			got != "proxy required" {
			t.Fatalf("%s: %s", name, got)
		}
		if spent != 1<<dearest {
			t.Errorf("refusing %q costs %d, want %d", name, spent, 1<<dearest)
		}
	}
}

func TestWhatIsShown(t *testing.T) {
	k := newUserKey(t)
	seed, err := k.pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ cred, want string }{
		{k.id, k.id}, {string(seed), redacted}, {"SUEXAMPLE", redacted}, {"", redacted},
	} {
		if got := ShownKey(c.cred); got != c.want {
			t.Errorf("key %q is shown as %q", c.cred, got)
		}
	}
	token := "eyJ0eXAiOiJKV1QiLCJhbGciOiJlZDI1NTE5LW5rZXkifQ.e30.c2ln"
	for _, c := range []struct{ name, want string }{
		{"me", "me"}, {"SUPPORT", "SUPPORT"},
		{"SERVICE-OF-THE-DEPARTMENT-FOR-LONG-NAMES-IN-CAPITALS", "SERVICE-OF-THE-DEPARTMENT-FOR-LONG-NAMES-IN-CAPITALS"},
		{"CN=ann,OU=x", "CN=ann,OU=x"}, {k.id, k.id}, {"eyJ", "eyJ"},
		{string(seed), redacted}, {" " + string(seed) + "\n", redacted}, {string(seed[:50]), redacted}, {token, redacted},
		{"-----BEGIN USER NKEY SEED-----", redacted},
	} {
		if got := ShownName(c.name); got != c.want {
			t.Errorf("name %q is shown as %q", c.name, got)
		}
	}
}

func TestPasswordsOfLinks(t *testing.T) {
	b, err := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	p, hash := NewPasswords(), string(b)
	check := func(configured, given string, quick, same bool) {
		t.Helper()
		if q, s := p.Quick(configured, given), p.Same(configured, given); q != quick || s != same {
			t.Errorf("quick %v, same %v", q, s)
		}
	}
	check("right", "right", true, true)
	check("right", "wrong", true, false)
	check(hash, "wrong", false, false)
	check(hash, "right", false, true)
	check(hash, "right", true, true)
	check(hash, "wrong", false, false)
}
