package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// TestWhoIsTrusted has accounts that different keys signed, with users that
// different keys signed, and servers that trust different keys.
func TestWhoIsTrusted(t *testing.T) {
	r := newRealm(t)
	second, _ := key(t, nkeys.CreateOperator)
	sign, signKey := key(t, nkeys.CreateOperator)
	sign2, sign2Key := key(t, nkeys.CreateOperator)
	stranger, _ := key(t, nkeys.CreateOperator)
	operator := func(kp nkeys.KeyPair, change func(o *jwt.OperatorClaims)) string {
		pub, err := kp.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		o := jwt.NewOperatorClaims(pub)
		o.Name, o.SystemAccount = "O", r.sysKey
		change(o)
		return encode(t, o, kp)
	}
	loose := operator(r.op, func(o *jwt.OperatorClaims) { o.SigningKeys.Add(signKey) })
	strict := operator(r.op, func(o *jwt.OperatorClaims) { o.SigningKeys.Add(signKey); o.StrictSigningKeyUsage = true })
	other := operator(second, func(o *jwt.OperatorClaims) { o.SigningKeys.Add(sign2Key); o.SystemAccount = "" })
	system := "\nsystem_account: " + r.sysKey
	otherStrict := operator(second, func(o *jwt.OperatorClaims) {
		o.SigningKeys.Add(sign2Key)
		o.StrictSigningKeyUsage, o.SystemAccount = true, ""
	})

	signers := map[string]nkeys.KeyPair{"operator": r.op, "signing key": sign, "second": second, "second's signing key": sign2, "stranger": stranger}
	names := make([]string, 0, 2*len(signers))
	users := make(map[string]nats.Option)
	tokens, keys := make(map[string]string), make(map[string]string)
	var deletions [][2]string
	for name, signer := range signers {
		userSign, userSignKey := keyOf(t)
		a := r.tenant(func(c *jwt.AccountClaims) { c.SigningKeys.Add(userSignKey) })
		token := encode(t, a.claims, signer)
		tokens[name], keys[name] = token, a.key
		users[name] = a.user(nil)
		users[name+", signed"] = r.user(userSign, func(u *jwt.UserClaims) { u.IssuerAccount = a.key })
		names = append(names, name, name+", signed")
		pub, _ := signer.PublicKey()
		g := jwt.NewGenericClaims(pub)
		g.Data["accounts"] = []string{a.key}
		deletions = append(deletions, [2]string{name, encode(t, g, signer)})
	}
	slices.Sort(names)
	slices.SortFunc(deletions, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	// The system account is one that every configuration trusts.
	sys := jwt.NewAccountClaims(r.sysKey)
	sysSign, sysSignKey := keyOf(t)
	sys.SigningKeys.Add(sysSignKey)
	sysToken := encode(t, sys, sign)
	sysUser := r.user(sysSign, func(u *jwt.UserClaims) { u.IssuerAccount = r.sysKey })

	var preload strings.Builder
	fmt.Fprintf(&preload, "%s: %q\n", r.sysKey, sysToken)
	for name, token := range tokens {
		fmt.Fprintf(&preload, "%s: %q\n", keys[name], token)
	}
	opKey := r.opKey()
	for _, c := range []struct{ name, config string }{
		{"keys alone", fmt.Sprintf("trusted_keys: [%s, %s]", opKey, signKey) + system},
		{"one key", fmt.Sprintf("trusted: %s", signKey) + system},
		{"operator", fmt.Sprintf("operator: %q", loose)},
		{"strict operator", fmt.Sprintf("operator: %q", strict)},
		{"two", fmt.Sprintf("operator: [%q, %q]", loose, other) + system},
		{"strict and not", fmt.Sprintf("operator: [%q, %q]", strict, other) + system},
		{"not and strict", fmt.Sprintf("operator: [%q, %q]", other, strict) + system},
		{"both strict", fmt.Sprintf("operator: [%q, %q]", strict, otherStrict) + system},
	} {
		t.Run(c.name, func(t *testing.T) {
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				file := filepath.Join(t.TempDir(), "server.conf")
				rewrite(t, file, fmt.Sprintf("%s\nauthorization { timeout: 60 }\nresolver: MEMORY\nresolver_preload {\n%s}", c.config, preload.String()))
				s := harness.Start(t, seat, "-c", file)
				a := &asking{nc: connect(t, s, sysUser)}
				for _, name := range names {
					a.note("%s: %s", name, outcome(s, users[name]))
				}
				return a.out.String()
			})
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				dir := t.TempDir()
				file := filepath.Join(dir, "server.conf")
				rewrite(t, file, fmt.Sprintf("%s\nauthorization { timeout: 60 }\nresolver { type: full, dir: %q, allow_delete: true, timeout: 100ms }\nresolver_preload {\n%s: %q }",
					c.config, filepath.Join(dir, "jwt"), r.sysKey, sysToken))
				s := harness.Launch(t, seat, "-a", "127.0.0.1", "-p", "-1", "-c", file)
				if how := started(t, s); how != "runs" {
					return how
				}
				s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
				a := &asking{nc: connect(t, s, sysUser)}
				for _, d := range deletions {
					name := d[0]
					a.ask("push by "+name, "$SYS.REQ.CLAIMS.UPDATE", tokens[name])
					a.note("  %s", outcome(s, users[name+", signed"]))
					a.ask("delete by "+name, "$SYS.REQ.CLAIMS.DELETE", d[1])
				}
				return a.out.String()
			})
		})
	}
}

// started tells how a launched server started: it runs, or why it does not.
func started(t *testing.T, s *harness.Server) string {
	t.Helper()
	ended := false
	harness.Poll(t, "the server runs, or ends", func() bool {
		select {
		case <-s.Exited():
			ended = true
		default:
		}
		return ended || s.Log.Count(`Server is ready$`) > 0
	})
	if !ended {
		return "runs"
	}
	code := s.Exit()
	return fmt.Sprint(code, " ", logStamp.ReplaceAllString(s.Log.Tail(1), ""))
}

// logStamp is what a line of the log begins with.
var logStamp = regexp.MustCompile(`^\[\d+\] \S+ \S+ `)

// TestOperatorsRefused compares how servers refuse to start.
func TestOperatorsRefused(t *testing.T) {
	r := newRealm(t)
	strict := jwt.NewOperatorClaims(r.opKey())
	strict.StrictSigningKeyUsage = true
	strictToken := encode(t, strict, r.op)
	expired := jwt.NewOperatorClaims(r.opKey())
	expired.Expires = soon(-100)
	expiredToken := encode(t, expired, r.op)
	version := jwt.NewOperatorClaims(r.opKey())
	version.AssertServerVersion = "99.0.0"
	versionToken := encode(t, version, r.op)
	dir := t.TempDir()
	broken := filepath.Join(dir, "broken.jwt")
	if err := os.WriteFile(broken, []byte("x.y.z"), 0o600); err != nil {
		t.Fatal(err)
	}
	memory := fmt.Sprintf("\nresolver: MEMORY\nresolver_preload { %s: %q }", r.sysKey, r.sysToken)
	for name, config := range map[string]string{
		"keys and operator":  fmt.Sprintf("operator: %q\ntrusted_keys: [%s]%s", r.opToken, r.opKey(), memory),
		"key of an account":  fmt.Sprintf("trusted_keys: [%s]%s", r.accKey, memory),
		"no key":             "trusted_keys: [x]" + memory,
		"strict without any": fmt.Sprintf("operator: %q%s", strictToken, memory),
		"expired":            fmt.Sprintf("operator: %q%s", expiredToken, memory),
		"newer servers only": fmt.Sprintf("operator: %q%s", versionToken, memory),
		"not an operator":    fmt.Sprintf("operator: %q%s", r.sysToken, memory),
		"broken file":        fmt.Sprintf("operator: %q%s", broken, memory),
		"other account":      fmt.Sprintf("operator: %q\nsystem_account: %s%s", r.opToken, r.accKey, memory),
		"no resolver":        fmt.Sprintf("operator: %q", r.opToken),
		"system unknown":     fmt.Sprintf("operator: %q\nresolver: MEMORY", r.opToken),
		"users too":          fmt.Sprintf("operator: %q%s\nauthorization { users: [{user: a, password: b}] }", r.opToken, memory),
		"accounts too":       fmt.Sprintf("operator: %q%s\naccounts { A { users: [{user: a, password: b}] } }", r.opToken, memory),
		"preload garbage":    fmt.Sprintf("operator: %q\nresolver: MEMORY\nresolver_preload { %s: %q }", r.opToken, r.sysKey, "garbage"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				path := filepath.Join(t.TempDir(), "server.conf")
				rewrite(t, path, config)
				s := harness.Launch(t, seat, "-a", "127.0.0.1", "-p", "-1", "-c", path)
				keys := strings.NewReplacer(path, "FILE", "'TrustedKeys' and 'TrustedOperators'", "'trusted_keys' and 'operator'")
				return keys.Replace(started(t, s))
			})
		})
	}
}
