package clients

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// issued returns the tenant's present token, issued some seconds after the other tokens of the tests.
func (t *tenant) issued(seconds int64) string {
	return harness.IssuedAt(t.r.t, t.token(), t.r.op, accountsIssued+seconds)
}

// deletion returns a request to delete accounts, issued some seconds after the tokens of the tests.
func (r *realm) deletion(seconds int64, names ...string) string {
	g := jwt.NewGenericClaims(r.opKey())
	g.Data["accounts"] = names
	return harness.IssuedAt(r.t, encode(r.t, g, r.op), r.op, accountsIssued+seconds)
}

func expectAnswer(t *testing.T, nc *nats.Conn, subject, body, want string) {
	t.Helper()
	if got := answerOf(nc.Request(subject, []byte(body), harness.Patience)); !strings.Contains(got, want) {
		t.Errorf("%s: %s, expected is %q", subject, got, want)
	}
}

func admits(s *harness.Server, user nats.Option) bool {
	return strings.HasPrefix(outcome(s, user), "connected")
}

func expectAdmitted(t *testing.T, s *harness.Server, user nats.Option, want bool) {
	t.Helper()
	if got := admits(s, user); got != want {
		t.Errorf("the user is admitted: %v", got)
	}
}

const (
	updateSubject = "$SYS.REQ.CLAIMS.UPDATE"
	deleteSubject = "$SYS.REQ.CLAIMS.DELETE"
	tooOld        = "jwt is older than the stored jwt, it must be re-issued"
	wasDeleted    = "jwt was deleted, it must be re-issued"
)

func TestOlderTokenIsRefused(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	acme := r.tenant(nil)
	user, sysUser := acme.user(nil), r.user(r.sys, nil)
	first, sameTime := acme.issued(0), acme.issued(10)
	acme.claims.Revoke(jwt.All)
	revoking := acme.issued(10)
	stranger, _ := key(t, nkeys.CreateOperator)
	foreign := harness.IssuedAt(t, encode(t, acme.claims, stranger), stranger, accountsIssued+20)
	for _, kind := range []string{"memory", "url", "full", "cache"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			config := "resolver: MEMORY\n" + r.preload(map[string]string{acme.key: first})
			subjects := []string{claimsOf(acme.key, "UPDATE"), "$SYS.ACCOUNT." + acme.key + ".CLAIMS.UPDATE"}
			folder := kind == "full" || kind == "cache"
			if folder {
				config = fmt.Sprintf("resolver { type: %s, dir: %q }\n%s", kind, t.TempDir(), r.preload(map[string]string{acme.key: first}))
				subjects = append(subjects, updateSubject)
			} else if kind == "url" {
				web := httptest.NewServer(&tokenServer{tokens: map[string]string{r.sysKey: r.sysToken, acme.key: first}, asked: make(map[string]int)})
				defer web.Close()
				config = fmt.Sprintf("resolver: URL(%s/accounts/)", web.URL)
			}
			s := r.start(t, harness.Peregrine, config)
			sys := connect(t, s, sysUser)
			expectAdmitted(t, s, user, true)
			expectAnswer(t, sys, subjects[0], revoking, `"code":200`)
			expectAnswer(t, sys, subjects[0], foreign, `"code":500`) // it would make room for the older token
			for _, subject := range subjects {
				expectAnswer(t, sys, subject, first, tooOld)
			}
			harness.Reload(t, s, "timeout: 60", "timeout: 61")
			expectAdmitted(t, s, user, false)
			if folder {
				s.Stop()
				s = r.start(t, harness.Peregrine, config)
				sys = connect(t, s, sysUser)
				expectAdmitted(t, s, user, false)
			}
			expectAnswer(t, sys, subjects[0], sameTime, `"code":200`)
			expectAdmitted(t, s, user, true)
		})
	}
}

// An account that a reload has removed does not return with a push.
func TestRemovedPreloadStaysRemoved(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	acme := r.tenant(nil)
	token, user := acme.token(), acme.user(nil)
	s := r.start(t, harness.Peregrine, "resolver: MEMORY\n"+r.preload(map[string]string{acme.key: token}))
	expectAdmitted(t, s, user, true)
	harness.Reload(t, s, acme.key+":", "# "+acme.key+":")
	expectAnswer(t, connect(t, s, r.user(r.sys, nil)), claimsOf(acme.key, "UPDATE"), token, "jwt update skipped")
	expectAdmitted(t, s, user, false)
}

// A server is down while an account is deleted, and then meets the server that has deleted it.
func TestDeletedAccountStaysDeleted(t *testing.T) {
	t.Parallel()
	const (
		full    = `type: full, allow_delete: true, interval: 100ms`
		route   = "cluster { name: c, listen: \"127.0.0.1:-1\", no_advertise: true, routes: [%s] }" // or a refused client tries the other server
		gateway = "gateway { name: NAME, listen: \"127.0.0.1:-1\", gateways: [%s] }"
	)
	for name, c := range map[string]struct {
		seat           harness.Seat
		stays, returns string
		gateways       bool
	}{
		"full":        {seat: harness.Peregrine, stays: full, returns: full},
		"hard":        {seat: harness.Peregrine, stays: full + ", hard_delete: true", returns: full + ", hard_delete: true"},
		"cache":       {seat: harness.Peregrine, stays: full, returns: "type: cache"},
		"nats-server": {seat: harness.Reference, stays: full, returns: full},
		"gateway":     {seat: harness.Peregrine, stays: full, returns: full, gateways: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRealm(t)
			acme, other := r.tenant(nil), r.tenant(nil)
			token, user, sysUser := acme.issued(0), acme.user(nil), r.user(r.sys, nil)
			start := func(seat harness.Seat, name, dir, keys, to string) *harness.Server {
				link := route
				if c.gateways {
					link = strings.Replace(gateway, "NAME", name, 1)
				}
				return r.start(t, seat, fmt.Sprintf("resolver { dir: %q, %s }\n%s\n%s", dir, keys, r.preload(nil), fmt.Sprintf(link, to)))
			}
			dirs := [2]string{t.TempDir(), t.TempDir()}
			for _, dir := range dirs {
				rewrite(t, filepath.Join(dir, acme.key+".jwt"), token)
			}
			a := start(harness.Peregrine, "a", dirs[0], c.stays, "")
			expectAdmitted(t, a, user, true)
			expectAnswer(t, connect(t, a, sysUser), deleteSubject, r.deletion(10, acme.key), "deleted 1 accounts")
			a.Stop()
			a = start(harness.Peregrine, "a", dirs[0], c.stays, "")
			sys := connect(t, a, sysUser)
			expectAnswer(t, sys, updateSubject, acme.issued(10), wasDeleted)
			expectAnswer(t, sys, updateSubject, other.token(), "jwt updated")

			to := "nats://" + a.Await(`Listening for (?:route|gateways) connections on (\S+)$`)[1]
			to = fmt.Sprintf("%q", to)
			if c.gateways {
				to = "{name: a, url: " + to + "}"
			}
			b := start(c.seat, "b", dirs[1], c.returns, to)
			if c.seat == harness.Peregrine { // it synchronizes before it admits anybody
				expectAdmitted(t, b, user, false)
			}
			harness.Poll(t, "the second server has deleted the token", func() bool {
				expectAdmitted(t, a, user, false)
				return !strings.Contains(jwtFiles(t, dirs[1])+" ", acme.key+".jwt ")
			})
			harness.Poll(t, "the second server refuses the user", func() bool { return !admits(b, user) })
			harness.Poll(t, "the second server knows the other account", func() bool { return admits(b, other.user(nil)) })
			if _, err := os.Stat(filepath.Join(dirs[0], acme.key+".jwt")); err == nil {
				t.Error("the token is back")
			}

			expectAnswer(t, sys, updateSubject, acme.issued(11), `"code":200`)
			harness.Poll(t, "a newer token creates the account again", func() bool { return admits(a, user) })
		})
	}
}

// The test plays the other server, and sends the lines of nats-server 2.15.4.
func TestTombstones(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	earlier, later, reissued, forged, unlisted, deleted := r.tenant(nil), r.tenant(nil), r.tenant(nil), r.tenant(nil), r.tenant(nil),
		r.tenant(nil)
	dir := t.TempDir()
	rewrite(t, filepath.Join(dir, earlier.key+".jwt.deleted"), earlier.issued(5))       // from an earlier release
	rewrite(t, filepath.Join(dir, later.key+".jwt.deleted"), r.deletion(10, later.key)) // from nats-server 2.15.4
	for _, a := range []*tenant{forged, unlisted, deleted} {
		rewrite(t, filepath.Join(dir, a.key+".jwt"), a.issued(0))
	}
	rewrite(t, filepath.Join(dir, reissued.key+".jwt"), reissued.issued(20))
	s := r.start(t, harness.Peregrine, fmt.Sprintf("resolver { type: full, dir: %q, allow_delete: true, interval: 100ms, timeout: 50ms }\n%s",
		dir, r.preload(nil)))
	sys := connect(t, s, r.user(r.sys, nil))
	expectAnswer(t, sys, updateSubject, earlier.issued(5), wasDeleted)
	expectAnswer(t, sys, updateSubject, later.issued(10), wasDeleted)
	expectAnswer(t, sys, deleteSubject, r.deletion(10, reissued.key), "jwt was re-issued after the delete")

	requests := subscribe(t, sys, "$SYS.REQ.CLAIMS.PACK")
	inbox := next(t, requests).Reply
	request, stranger := r.deletion(10, deleted.key, reissued.key), newRealm(t)
	for _, line := range []string{
		"-" + forged.key + "|" + stranger.deletion(10, forged.key), "-" + unlisted.key + "|" + request, "-" + reissued.key + "|" + request,
		"-|", "-", later.key + "|" + later.issued(9), "-" + deleted.key + "|" + request,
	} {
		publish(t, sys, inbox, line)
	}
	expectAnswer(t, sys, updateSubject, deleted.issued(0), wasDeleted) // one queue has both
	for a, want := range map[*tenant]bool{earlier: false, later: false, deleted: false, reissued: true, forged: true, unlisted: true} {
		expectAdmitted(t, s, a.user(nil), want)
	}
	got := packed(t, sys)
	if strings.Count(got, "-") != 2 || !strings.Contains(got, fmt.Sprintf("-%s:%d", deleted.key, len(request))) ||
		!strings.Contains(got, "-"+later.key) {
		t.Errorf("the server sends %s", got)
	}
}
