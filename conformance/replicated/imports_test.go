package replicated

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// Account A has the stream. C and D reach it through stream imports, E through a service import, and F through a chain of two.
// A and C use different routes of the default pool.
const importingAccounts = `
no_auth_user: A
accounts {
  A { users: [{user: A, password: x}], jetstream: enabled, exports: [{service: "S.>"}]
      imports: [{stream: {account: C, subject: "S.C"}}, {stream: {account: D, subject: "S.D"}, prefix: "S.renamed"}] }
  C { users: [{user: C, password: x}], exports: [{stream: "S.C"}] }
  D { users: [{user: D, password: x}], exports: [{stream: "S.D"}] }
  E { users: [{user: E, password: x}], exports: [{service: "S.F"}], imports: [{service: {account: A, subject: "S.*"}}] }
  F { users: [{user: F, password: x}], imports: [{service: {account: E, subject: "S.F"}}] }
}
`

// inAccount returns a client of the same stream that uses one server as another user.
func (c *client) inAccount(user string, server int) *client {
	c.Helper()
	nc, err := nats.Connect(c.cluster.URL(server), nats.UserInfo(user, "x"), nats.Timeout(*patience))
	c.must(err)
	c.Cleanup(nc.Close)
	other := *c
	other.nc = nc
	return &other
}

// Clients of all accounts publish while the leader moves. The connection that carries the messages of one account is late.
func TestStepDownKeepsImportedMessages(t *testing.T) {
	t.Parallel()
	f := func(name, routes, config string, late ...string) {
		t.Run(name, func(t *testing.T) {
			o := options(3)
			o.Cuttable = true
			o.Config = importingAccounts + config
			o.Edit = func(_ int, config string) string {
				return strings.Replace(config, "cluster { ", "cluster { "+routes, 1)
			}
			c := connect(t, harness.StartCluster(t, o), 2)
			c.name = "S"
			c.create("")
			c.current()
			c.lead(theStream, 0)
			if testing.Short() {
				late = late[:1]
			}
			c.storedInOrder(c.importDuringStepDowns(late))
		})
	}
	f("pool", "", "", "C", "D", "F")
	f("pinned exporters", "pool_size: 1, accounts: [C, D], ", "", "D", "C")
	f("pinned importer", "pool_size: 1, accounts: [A], ", "", "C", "E")
	f("bundles", "", "peregrine { no_leader_balancing: true, loops: 8 }", "C", "F")
}

// importDuringStepDowns moves the leader to n1 and back for each late account. It returns the stopped senders.
func (c *client) importDuringStepDowns(late []string) (senders []*sender) {
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, account := range []string{"A", "C", "D", "E", "F"} {
		s := &sender{client: c.inAccount(account, 2), subject: account}
		senders = append(senders, s)
		running.Go(func() { s.run(ctx, 10*time.Millisecond) })
	}
	for _, account := range late {
		c.cluster.Delay(2, 1, " S."+account+" ", 150*time.Millisecond)
		// With a subscriber, late copies are already on their way to n1 when it becomes the successor.
		sub := harness.Subscribe(c.T, c.inAccount(account, 1).nc, "S."+account, "")
		c.receive(sub)
		c.lead(theStream, 1)
		c.must(sub.Unsubscribe())
		c.lead(theStream, 0)
	}
	return senders
}

// storedInOrder checks that the stream has each message of each sender once and in order.
func (c *client) storedInOrder(senders []*sender) {
	sent := map[string]int{}
	for _, s := range senders {
		sent[s.subject] = s.sent
		c.must(s.nc.Publish("S."+s.subject, []byte("last")))
	}
	reader, err := c.js().OrderedConsumer(c.Context(), c.name, jetstream.OrderedConsumerConfig{})
	c.must(err)
	messages, err := reader.Messages()
	c.must(err)
	defer messages.Stop()
	stored := map[string]int{}
	for open := len(senders); open > 0; {
		m, err := messages.Next(jetstream.NextMaxWait(*patience))
		c.must(err)
		account := m.Subject()[strings.LastIndexByte(m.Subject(), '.')+1:]
		switch body := string(m.Data()); body {
		case "last":
			open--
		case strconv.Itoa(stored[account]):
			stored[account]++
		default:
			c.Fatalf("account %s: the stream has message %s in the place of %d", account, body, stored[account])
		}
	}
	c.equal(fmt.Sprint(sent), stored)
}
