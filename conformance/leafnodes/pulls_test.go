package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// pullAccounts lets TENANT pull from OWNER directly, and through MIDDLE under names that do not tell what they are.
const pullAccounts = `system_account: SYS
accounts {
  SYS {}
  OWNER { users: [{user: owner, password: x}], exports: [{service: "$JS.API.CONSUMER.MSG.NEXT.>", response_type: stream}] }
  MIDDLE { users: [{user: middle, password: x}], exports: [{service: jobs, response_type: stream}]
    imports: [{service: {account: OWNER, subject: "$JS.API.CONSUMER.MSG.NEXT.S.C"}, to: jobs}] }
  TENANT { users: [{user: tenant, password: x}], imports: [
    {service: {account: OWNER, subject: "$JS.API.CONSUMER.MSG.NEXT.S.C"}, to: direct}, {service: {account: MIDDLE, subject: jobs}, to: chain}] }
}
`

// A consumer drops a pull request whose reply subject has no subscriber. So that subject must lose its subscribers with the asker.
func TestImportedPullEndsWithItsAsker(t *testing.T) {
	t.Parallel()
	const p, top = harness.Peregrine, pullAccounts
	for name, connect := range map[string]func(t *testing.T) (owner, tenant *site){
		"one server": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, p, "a", plan{top: top})
			return owner, owner
		},
		"route": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, p, "a", plan{top: top, cluster: "c"})
			return owner, open(t, p, "b", plan{top: top, cluster: "c", to: []*site{owner}})
		},
		"route to nats-server": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, harness.Reference, "a", plan{top: top, cluster: "c"})
			return owner, open(t, p, "b", plan{top: top, cluster: "c", to: []*site{owner}})
		},
		"gateway": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, p, "a", plan{top: top, cluster: "east", gateway: true})
			return owner, open(t, p, "b", plan{top: top, cluster: "west", gateway: true, to: []*site{owner}})
		},
		"imports on the hub": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, p, "hub", plan{top: top})
			return owner, open(t, p, "leaf", plan{top: "accounts { T { users: [{user: tenant, password: x}] } }",
				hubs: []string{owner.remote("tenant:x@, account: T")}})
		},
		"imports on both ends of a leaf link": func(t *testing.T) (owner, tenant *site) {
			owner = open(t, p, "hub", plan{top: top})
			return owner, open(t, p, "leaf", plan{hubs: []string{owner.remote("middle:x@, account: M")}, top: `accounts {
				M { exports: [{service: jobs, response_type: stream}] }
				T { users: [{user: tenant, password: x}], imports: [
					{service: {account: M, subject: jobs}, to: chain}, {service: {account: M, subject: jobs}, to: direct}] } }`})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at, from := connect(t)
			owner := harness.Connect(t, at.Server, nats.UserInfo("owner", "x"))
			pulls := harness.Subscribe(t, owner, "$JS.API.CONSUMER.MSG.NEXT.S.C", "")
			for _, subject := range []string{"direct", "chain"} {
				for _, inbox := range []string{"inbox.a", "inbox.*"} {
					tenant := harness.Connect(t, from.Server, nats.UserInfo("tenant", "x"))
					jobs := harness.Subscribe(t, tenant, inbox, "")
					reply := pullArrives(t, tenant, subject, pulls)
					harness.Poll(t, "a job arrives", func() bool {
						if err := owner.Publish(reply, []byte("job")); err != nil {
							t.Fatal(err)
						}
						m, err := jobs.NextMsg(harness.Quiet)
						return err == nil && string(m.Data) == "job"
					})
					harness.Poll(t, "the pull waits", func() bool { return listens(t, at, reply) })
					if inbox == "inbox.*" {
						tenant.Close()
					} else if err := jobs.Unsubscribe(); err != nil {
						t.Fatal(err)
					}
					harness.Poll(t, fmt.Sprintf("the pull through %s to %s ends", subject, inbox), func() bool {
						return !listens(t, at, reply)
					})
				}
			}
		})
	}
}

// pullArrives repeats a pull request until the links pass it, and returns its reply subject for the consumer.
func pullArrives(t *testing.T, tenant *nats.Conn, subject string, pulls *nats.Subscription) (reply string) {
	t.Helper()
	request := fmt.Sprintf(`{"batch":10,"group":%q}`, nats.NewInbox())
	harness.Poll(t, "the pull request arrives", func() bool {
		if err := tenant.PublishRequest(subject, "inbox.a", []byte(request)); err != nil {
			t.Fatal(err)
		}
		for m, err := pulls.NextMsg(harness.Quiet); err == nil; m, err = pulls.NextMsg(harness.Quiet) {
			if string(m.Data) == request {
				reply = m.Reply
				break
			}
		}
		return reply != ""
	})
	return reply
}

// listens reports whether a message of OWNER has a receiver. It publishes none, because that would end a request, too.
func listens(t *testing.T, s *site, subject string) bool {
	t.Helper()
	if s.cluster == "east" {
		return strings.Contains(fmt.Sprint(harness.Page(t, s.Server, "/gatewayz?acc_name=OWNER&subs=1")["outbound_gateways"]), subject[:11])
	}
	return strings.Contains(fmt.Sprint(harness.Page(t, s.Server, "/routez?subs=1")), subject[:11]) ||
		strings.Contains(fmt.Sprint(harness.Page(t, s.Server, "/accountz?acc=OWNER")), subject)
}
