package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// packed asks for all tokens of a folder and returns whose they are.
func packed(t *testing.T, nc *nats.Conn) string {
	t.Helper()
	sub := subscribe(t, nc, nats.NewInbox())
	if err := nc.PublishRequest("$SYS.REQ.CLAIMS.PACK", sub.Subject, []byte("x")); err != nil {
		t.Fatal(err)
	}
	var got []string
	for {
		m := next(t, sub)
		if len(m.Data) == 0 {
			slices.Sort(got)
			return strings.Join(got, " ")
		}
		name, token, _ := strings.Cut(string(m.Data), "|")
		got = append(got, fmt.Sprintf("%s:%d", name, len(token)))
	}
}

// TestDamagedFolder starts with a folder in which not everything is as it should be.
func TestDamagedFolder(t *testing.T) {
	r := newRealm(t)
	stranger, _ := key(t, nkeys.CreateOperator)
	cases := []string{"good", "garbage", "empty", "swapped", "expired", "foreign", "long", "user", "newline", "missing"}
	keys, tokens := make(map[string]string), make(map[string]string)
	users := make(map[string]nats.Option)
	content := make(map[string]string)
	for _, name := range cases {
		a := r.tenant(nil)
		keys[name], tokens[name], users[name] = a.key, a.token(), a.user(nil)
		switch name {
		case "good":
			content[a.key] = tokens[name]
		case "garbage":
			content[a.key] = "x.y.z"
		case "empty":
			content[a.key] = ""
		case "swapped":
			content[a.key] = tokens["good"]
		case "expired":
			old := jwt.NewAccountClaims(a.key)
			old.Expires = soon(-1000)
			content[a.key] = encode(t, old, r.op)
		case "foreign":
			content[a.key] = encode(t, a.claims, stranger)
		case "long":
			content[a.key] = tokens[name] + strings.Repeat("x", 1000)
		case "user":
			content[a.key] = encode(t, jwt.NewUserClaims(userKey(t)), a.kp)
		case "newline":
			content[a.key] = tokens[name] + "\n"
		}
	}
	sysUser := r.user(r.sys, nil)
	for _, kind := range []string{"full", "cache"} {
		t.Run(kind, func(t *testing.T) {
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				dir := t.TempDir()
				for name, token := range content {
					rewrite(t, filepath.Join(dir, name+".jwt"), token)
				}
				rewrite(t, filepath.Join(dir, "notes.txt"), "not a token")
				s := r.start(t, seat, fmt.Sprintf("resolver { type: %s, dir: %q, timeout: 100ms }\n%s", kind, dir, r.preload(nil)))
				a := &asking{nc: connect(t, s, sysUser)}
				for _, name := range cases {
					a.note("%s: %s", name, outcome(s, users[name]))
					if kind == "full" && name != "expired" { // that is removed sooner or later
						a.ask("  lookup", claimsOf(keys[name], "LOOKUP"), "")
					}
				}
				if kind == "full" {
					a.note("pack: %s", packed(t, a.nc))
				}
				a.ask("list", "$SYS.REQ.CLAIMS.LIST", "")
				for _, name := range cases {
					if (name == "swapped" || name == "user") && seat == harness.Reference {
						rewrite(t, filepath.Join(dir, keys[name]+".jwt"), "") // it replaces no token of another subject
					}
					a.ask("mend "+name, "$SYS.REQ.CLAIMS.UPDATE", tokens[name])
					a.note("  %s", outcome(s, users[name]))
				}
				a.note("files: %s", jwtFiles(t, dir))
				return sortList(a.out.String())
			})
		})
	}
}

func userKey(t *testing.T) string {
	t.Helper()
	_, pub := key(t, nkeys.CreateUser)
	return pub
}

// TestFolderChanges reads a folder again whose files somebody else has changed, and
// stores into one that has gone.
func TestFolderChanges(t *testing.T) {
	r := newRealm(t)
	acme, other := r.tenant(nil), r.tenant(nil)
	first := acme.token()
	acme.claims.Limits.Payload = 3
	less := acme.token()
	otherToken := other.token()
	user, otherUser, sysUser := acme.user(nil), other.user(nil), r.user(r.sys, nil)
	place := regexp.MustCompile(`(jwt update (?:cache )?resulted in error) - [^"]*`)
	for _, kind := range []string{"full", "cache"} {
		t.Run(kind, func(t *testing.T) {
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				dir := filepath.Join(t.TempDir(), "jwt")
				if err := os.Mkdir(dir, 0o700); err != nil {
					t.Fatal(err)
				}
				file := filepath.Join(dir, acme.key+".jwt")
				rewrite(t, file, first)
				s := r.start(t, seat, fmt.Sprintf("resolver { type: %s, dir: %q, timeout: 100ms }\n%s", kind, dir, r.preload(nil)))
				a := &asking{nc: connect(t, s, sysUser)}
				a.note("first: %s", outcome(s, user))
				rewrite(t, filepath.Join(dir, other.key+".jwt"), otherToken)
				a.note("other: %s", outcome(s, otherUser))
				if seat == harness.Peregrine { // the reference reads files again when the configuration has new users
					rewrite(t, file, less)
					s.Signal(syscall.SIGHUP)
					s.Await(`Reloaded server configuration`)
					if got := outcome(s, user); strings.HasPrefix(got, "connected") {
						t.Errorf("after a reload: %s", got)
					}
				}
				if err := os.RemoveAll(dir); err != nil {
					t.Fatal(err)
				}
				a.ask("update", "$SYS.REQ.CLAIMS.UPDATE", less)
				a.ask("update", "$SYS.REQ.CLAIMS.UPDATE", first)
				a.note("  %s", outcome(s, user))
				a.note("files: %s", jwtFiles(t, dir))
				if err := os.RemoveAll(dir); err != nil {
					t.Fatal(err)
				}
				rewrite(t, dir, "a file in place of the folder")
				a.ask("update", "$SYS.REQ.CLAIMS.UPDATE", less)
				a.note("  %s", outcome(s, user))
				return sortList(place.ReplaceAllString(a.out.String(), "$1"))
			})
		})
	}
}

// TestCacheForgets lets tokens of a cache have their time, and has more than fit.
func TestCacheForgets(t *testing.T) {
	r := newRealm(t)
	used, unused := r.tenant(nil), r.tenant(nil)
	usedToken, unusedToken := used.token(), unused.token()
	user, unusedUser, sysUser := used.user(nil), unused.user(nil), r.user(r.sys, nil)
	fill := func(t *testing.T, dir string) {
		rewrite(t, filepath.Join(dir, used.key+".jwt"), usedToken)
		rewrite(t, filepath.Join(dir, unused.key+".jwt"), unusedToken)
	}
	t.Run("time", func(t *testing.T) {
		harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
			dir := t.TempDir()
			s := r.start(t, seat, fmt.Sprintf("resolver { type: cache, dir: %q, ttl: 2s, timeout: 100ms }\n%s", dir, r.preload(map[string]string{used.key: usedToken, unused.key: unusedToken})))
			a := &asking{nc: connect(t, s, sysUser)}
			nc := connect(t, s, user)
			harness.Poll(t, "tokens have had their time", func() bool { return jwtFiles(t, dir) == "" })
			flush(t, nc)
			a.note("used: %s", outcome(s, user))
			a.note("unused: %s", outcome(s, unusedUser))
			a.ask("update", "$SYS.REQ.CLAIMS.UPDATE", unusedToken)
			a.ask("update", "$SYS.REQ.CLAIMS.UPDATE", usedToken)
			return a.out.String()
		})
	})
	t.Run("room", func(t *testing.T) {
		harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
			dir := t.TempDir()
			fill(t, dir)
			s := r.start(t, seat, fmt.Sprintf("resolver { type: cache, dir: %q, limit: 2, timeout: 100ms }\n%s", dir, r.preload(nil)))
			a := &asking{nc: connect(t, s, sysUser)}
			a.note("files: %s", jwtFiles(t, dir))
			a.note("one: %s", outcome(s, user))
			a.note("another: %s", outcome(s, unusedUser))
			a.ask("list", "$SYS.REQ.CLAIMS.LIST", "")
			return sortList(a.out.String())
		})
	})
}
