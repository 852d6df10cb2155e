package clients

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestMappingsOfClaims changes the mappings of an account under its clients.
func TestMappingsOfClaims(t *testing.T) {
	r := newRealm(t)
	acme := r.tenant(func(c *jwt.AccountClaims) {
		c.AddMapping("plain", jwt.WeightedMapping{Subject: "to.plain"})
		c.AddMapping("wild.*.*", jwt.WeightedMapping{Subject: "to.$2.$1"})
		c.AddMapping("none", jwt.WeightedMapping{Subject: "to.none", Weight: 100, Cluster: "elsewhere"})
	})
	tokens := map[string]string{acme.key: acme.token()}
	steps := []step{
		acme.step("others", func(c *jwt.AccountClaims) {
			c.Mappings = jwt.Mapping{"plain": {{Subject: "to.other"}}, "new.>": {{Subject: "to.>"}}}
		}),
		acme.step("by partition", func(c *jwt.AccountClaims) {
			c.AddMapping("wild.*.*", jwt.WeightedMapping{Subject: "to.{{partition(5,1,2)}}.{{wildcard(1)}}"})
		}),
		acme.step("too much weight", func(c *jwt.AccountClaims) {
			c.Mappings = jwt.Mapping{"plain": {{Subject: "to.a", Weight: 60}, {Subject: "to.b", Weight: 60}}}
		}),
		acme.step("no such wildcard", func(c *jwt.AccountClaims) { c.Mappings = jwt.Mapping{"plain": {{Subject: "to.$1"}}} }),
		acme.step("a half", func(c *jwt.AccountClaims) { c.Mappings = jwt.Mapping{"plain": {{Subject: "plain", Weight: 50}}} }),
		acme.step("none", func(c *jwt.AccountClaims) { c.Mappings = nil }),
	}
	user, sysUser := acme.user(nil), r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, sysUser, tokens, "")
		nc := connect(t, w.s, user)
		all := subscribe(t, nc, ">")
		see := func(times int) {
			got := make(map[string]bool)
			for _, subject := range []string{"plain", "wild.a.b", "none", "new.x.y"} {
				for range times {
					publish(t, nc, subject, "")
				}
				flush(t, nc)
				for n, _, _ := all.Pending(); n > 0; n-- {
					got[subject+" as "+next(t, all).Subject] = true
				}
			}
			list := make([]string, 0, len(got))
			for one := range got {
				list = append(list, one)
			}
			slices.Sort(list)
			w.note("  %s", strings.Join(list, ", "))
		}
		see(1)
		for _, s := range steps {
			w.push(s)
			see(40) // of two ways at least one each is taken
		}
		return w.out.String()
	})
}

// TestDefaultPermissionsOfClaims changes what users may who have no permissions of
// their own.
func TestDefaultPermissionsOfClaims(t *testing.T) {
	r := newRealm(t)
	sign, signKey := keyOf(t)
	acme := r.tenant(func(c *jwt.AccountClaims) {
		c.SigningKeys.Add(signKey)
		c.DefaultPermissions.Pub.Allow.Add("a.>", "$SYS.REQ.USER.INFO")
		c.DefaultPermissions.Sub.Allow.Add("a.>", "_INBOX.>")
	})
	tokens := map[string]string{acme.key: acme.token()}
	set := func(what string, change func(p *jwt.Permissions)) step {
		return acme.step(what, func(c *jwt.AccountClaims) { change(&c.DefaultPermissions) })
	}
	steps := []step{
		set("another", func(p *jwt.Permissions) {
			p.Pub.Allow, p.Sub.Allow = jwt.StringList{"b.>", "$SYS.REQ.USER.INFO"}, jwt.StringList{"b.>", "_INBOX.>"}
		}),
		set("denied", func(p *jwt.Permissions) {
			p.Pub, p.Sub = jwt.Permission{Deny: jwt.StringList{"b.x"}}, jwt.Permission{Deny: jwt.StringList{"a.x"}}
		}),
		set("answers", func(p *jwt.Permissions) {
			p.Pub, p.Sub, p.Resp = jwt.Permission{Allow: jwt.StringList{"$SYS.REQ.USER.INFO"}}, jwt.Permission{}, &jwt.ResponsePermission{MaxMsgs: 2}
		}),
		set("none", func(p *jwt.Permissions) { *p = jwt.Permissions{} }),
		set("some again", func(p *jwt.Permissions) { p.Sub.Allow = jwt.StringList{"a.>", "_INBOX.>"} }),
	}
	users := []nats.Option{
		acme.user(nil),
		acme.user(func(u *jwt.UserClaims) { u.Pub.Allow.Add("a.x", "$SYS.REQ.USER.INFO") }),
		r.user(sign, func(u *jwt.UserClaims) { u.IssuerAccount = acme.key }),
	}
	sysUser := r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, sysUser, tokens, "")
		clients := make([]*nats.Conn, len(users))
		infos := make([]*nats.Subscription, len(users))
		for i, o := range users {
			clients[i] = connect(t, w.s, o, nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
			infos[i] = subscribe(t, clients[i], fmt.Sprint("_INBOX.info.", i))
			subscribe(t, clients[i], "a.x")
		}
		see := func() {
			for i, c := range clients {
				// told notes the last error that a client has received.
				told := func(what string) {
					flush(t, c)
					w.note("  %d %s: %v", i, what, c.LastError())
				}
				told("before")
				publish(t, c, "a.x", "")
				told("a.x")
				publish(t, c, "b.x", "")
				told("b.x")
				sub := subscribe(t, c, "b.>")
				told("b.>")
				_ = sub.Unsubscribe()
				if err := c.PublishRequest("$SYS.REQ.USER.INFO", infos[i].Subject, nil); err != nil {
					t.Fatal(err)
				}
				w.note("  %d: %s", i, shape(next(t, infos[i]).Data))
			}
		}
		see()
		for _, s := range steps {
			w.push(s)
			see()
		}
		return w.out.String()
	})
}

// TestLimitsOfClaimsLowered lowers the limits of an account, one at a time, while
// clients are connected.
func TestLimitsOfClaimsLowered(t *testing.T) {
	r := newRealm(t)
	acme := r.tenant(nil)
	tokens := map[string]string{acme.key: acme.token()}
	limits := func(what string, change func(l *jwt.OperatorLimits)) step {
		return acme.step(what, func(c *jwt.AccountClaims) {
			c.Limits = jwt.NewAccountClaims(acme.key).Limits
			change(&c.Limits)
		})
	}
	steps := []step{
		limits("payload", func(l *jwt.OperatorLimits) { l.Payload = 10 }),
		limits("subscriptions", func(l *jwt.OperatorLimits) { l.Subs = 4 }),
		limits("connections", func(l *jwt.OperatorLimits) { l.Conn = 2 }),
		limits("leaf nodes", func(l *jwt.OperatorLimits) { l.Conn, l.LeafNodeConn = 3, 0 }),
		limits("no bearers", func(l *jwt.OperatorLimits) { l.DisallowBearer = true }),
		limits("JetStream", func(l *jwt.OperatorLimits) { l.DiskStorage, l.MemoryStorage, l.Streams = 1<<20, -1, 5 }),
		limits("no connection", func(l *jwt.OperatorLimits) { l.Conn = 0 }),
		limits("none", func(*jwt.OperatorLimits) {}),
	}
	plain := acme.user(nil)
	bearer := acme.user(func(u *jwt.UserClaims) { u.BearerToken = true })
	less := acme.user(func(u *jwt.UserClaims) { u.Subs, u.Limits.Payload = 3, 20 })
	sysUser := r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, sysUser, tokens, "")
		for _, s := range steps {
			var clients []*watched
			for i, o := range []nats.Option{plain, less, bearer} {
				c, err := watch(w.s, o)
				if err != nil {
					w.note("%d: %v", i, err)
					continue
				}
				defer c.Close()
				for n := range []int{3, 2, 5}[i] {
					subscribe(t, c.Conn, fmt.Sprint("s.", n))
				}
				flush(t, c.Conn)
				clients = append(clients, c)
			}
			w.push(s)
			for i, c := range clients {
				if (s.what == "subscriptions" || s.what == "connections") && i == 2 || s.what == "no connection" {
					w.note("  %d: %s", i, c.end(t)) // both servers may take their time
					continue
				}
				// A client may notice that it was closed some round trips after the answer to the push.
				var err error
				for n := 0; n < 20 && err == nil; n++ {
					_ = c.Publish("x", make([]byte, 15))
					err = c.FlushTimeout(harness.Patience)
				}
				if err == nil {
					w.note("  %d: there, payload %d", i, c.MaxPayload())
					c.Close()
				} else {
					w.note("  %d: %s", i, c.end(t))
				}
			}
			w.note("  then: %s", outcome(w.s, plain))
		}
		return w.out.String()
	})
}

// TestSizesOfClaims has accounts with more exports, imports or wildcards than they
// may have, and more that no account can be.
func TestSizesOfClaims(t *testing.T) {
	r := newRealm(t)
	from := r.tenant(func(c *jwt.AccountClaims) {
		c.Exports.Add(&jwt.Export{Name: "a", Subject: "a.*", Type: jwt.Stream}, &jwt.Export{Name: "b", Subject: "b", Type: jwt.Service})
	})
	importing := func(c *jwt.AccountClaims) {
		c.Imports.Add(&jwt.Import{Name: "a", Subject: "a.x", Account: from.key, Type: jwt.Stream}, &jwt.Import{Name: "b", Subject: "b", Account: from.key, Type: jwt.Service})
	}
	exporting := func(c *jwt.AccountClaims) { c.Exports = slices.Clone(from.claims.Exports) }
	cases := map[string]*tenant{
		"imports enough": r.tenant(func(c *jwt.AccountClaims) { importing(c); c.Limits.Imports = 2 }),
		"imports":        r.tenant(func(c *jwt.AccountClaims) { importing(c); c.Limits.Imports = 1 }),
		"no imports":     r.tenant(func(c *jwt.AccountClaims) { importing(c); c.Limits.Imports = 0 }),
		"exports enough": r.tenant(func(c *jwt.AccountClaims) { exporting(c); c.Limits.Exports = 2 }),
		"exports":        r.tenant(func(c *jwt.AccountClaims) { exporting(c); c.Limits.Exports = 1 }),
		"wildcards":      r.tenant(func(c *jwt.AccountClaims) { exporting(c); c.Limits.WildcardExports = false }),
		"twice": r.tenant(func(c *jwt.AccountClaims) {
			exporting(c)
			c.Exports.Add(&jwt.Export{Name: "a", Subject: "a.*", Type: jwt.Stream})
		}),
		"overlapping services": r.tenant(func(c *jwt.AccountClaims) {
			c.Exports.Add(&jwt.Export{Name: "a", Subject: "a.*", Type: jwt.Service}, &jwt.Export{Name: "b", Subject: "a.b", Type: jwt.Service})
		}),
		"itself": r.tenant(func(c *jwt.AccountClaims) {
			c.Imports.Add(&jwt.Import{Name: "a", Subject: "a", Account: c.Subject, Type: jwt.Stream})
		}),
		"tiers": r.tenant(func(c *jwt.AccountClaims) {
			c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R1": {DiskStorage: 1, Streams: 1}, "R3": {MemoryStorage: 1}}
		}),
		"tiers and limits": r.tenant(func(c *jwt.AccountClaims) {
			c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R1": {DiskStorage: 1, Streams: 1}}
			c.Limits.DiskStorage = 1
		}),
		"cluster traffic":         r.tenant(func(c *jwt.AccountClaims) { c.ClusterTraffic, c.Limits.DiskStorage = "owner", 5 }),
		"no such cluster traffic": r.tenant(func(c *jwt.AccountClaims) { c.ClusterTraffic = "other" }),
		"trace":                   r.tenant(func(c *jwt.AccountClaims) { c.Trace = &jwt.MsgTrace{Destination: "a.*", Sampling: 200} }),
		"tags":                    r.tenant(func(c *jwt.AccountClaims) { c.Tags = jwt.TagList{"a:b", "A:b", ""} }),
		"authorization":           r.tenant(func(c *jwt.AccountClaims) { c.Authorization.AllowedAccounts.Add(from.key) }),
		"revocation":              r.tenant(func(c *jwt.AccountClaims) { c.Revocations = jwt.RevocationList{"nobody": time.Now().Unix() + 1000} }),
	}
	names := make([]string, 0, len(cases))
	tokens, users := map[string]string{from.key: from.token()}, make(map[string]nats.Option)
	for name, c := range cases {
		names = append(names, name)
		tokens[c.key], users[name] = c.token(), c.user(nil)
	}
	slices.Sort(names)
	sysUser := r.user(r.sys, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		w := r.town(t, seat, sysUser, tokens, "")
		for _, name := range names {
			w.note("%s: %s", name, outcome(w.s, users[name]))
		}
		return w.out.String()
	})
	t.Run("pushed", func(t *testing.T) {
		harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
			s := r.start(t, seat, fmt.Sprintf("resolver { type: full, dir: %q, timeout: 200ms }\n%s", t.TempDir(), r.preload(nil)))
			w := &town{asking: &asking{nc: connect(t, s, sysUser)}, t: t, s: s}
			for _, name := range names {
				w.ask(name, "$SYS.REQ.CLAIMS.UPDATE", tokens[cases[name].key])
				w.push(step{name + " of", cases[name].key, tokens[cases[name].key]})
				w.note("  %s", outcome(s, users[name]))
			}
			return w.out.String()
		})
	})
}
