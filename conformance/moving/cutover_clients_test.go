package moving

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func TestRehearsalNamesRefusedClients(t *testing.T) {
	t.Parallel()
	start := func(seat harness.Seat, password, users string) *harness.Server {
		s := harness.Start(t, seat, "-c", harness.File(t, "server.conf", fmt.Sprintf(`jetstream { store_dir: %q }
			accounts { "$SYS" { users: [{user: admin, password: %s}] }
			APP { jetstream: enabled, users: [{user: APP, password: x}, %s] } }`, t.TempDir(), password, users)))
		s.Await("Server is ready")
		return s
	}
	old := start(harness.Reference, "x", "{user: auditor, password: x}, {user: forgotten, password: x}")
	const auditor = `{user: auditor, password: x, permissions: {subscribe: ["orders.*", "_INBOX.>"]}}`
	ours := start(harness.Peregrine, "x", auditor)
	harness.Connect(t, old, nats.UserInfo("forgotten", "x"), nats.Name("till"))
	reader := harness.Connect(t, old, nats.UserInfo("auditor", "x"))
	for _, subject := range []string{"orders.>", "orders.new"} {
		_, err := reader.SubscribeSync(subject)
		harness.Must(t, err)
	}
	harness.Flush(t, reader)
	rehearse := func(target *harness.Server, more ...string) *harness.Server {
		flags := withoutEndpoint(t, append(more, "--rehearse", "--system", login(old, "admin"))...)
		return startMigrate(t, login(old, "APP"), login(target, "APP"), flags...)
	}
	finish(t, rehearse(ours), 2, `OBSTACLE: the target would refuse the login of the clients ("till" from 127.0.0.1:`,
		`of the user "auditor" (connections: 1): "orders.>"`+"\n")

	other := start(harness.Peregrine, "y", auditor)
	finish(t, rehearse(other), 0, "the users and subscriptions of the clients are not checked")
	finish(t, rehearse(other, "--to-system", "nats://admin:y@"+other.Addr), 2, `"till"`)

	// Other accounts learn nothing about users.
	ordinary := harness.Connect(t, ours, nats.UserInfo("APP", "x"))
	m, err := ordinary.Request("$SYS.REQ.USER.INFO", []byte(`{"look_up":"auditor"}`), harness.Patience)
	harness.Must(t, err)
	if answer := string(m.Data); strings.Contains(answer, "orders") || !strings.Contains(answer, `"user":"APP"`) {
		t.Errorf("a user of an ordinary account gets %s", answer)
	}
}

func TestCutoverAcceptsOnlyRehearsedLosses(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	finish(t, m.start("--rehearse"), 0)
	c := connect(t, m.old, "APP")
	c.stream("TIMER", `,"allow_msg_schedules":true`)
	c.send("TIMER.plan", "tick", "Nats-Schedule", "@every 1h", "Nats-Schedule-Target", "TIMER.tick")
	c.Close()
	finish(t, m.start("--accept-loss"), 3, "a repeating schedule", "The rehearsal has not shown that")
	finish(t, m.start("--accept-loss"), 0, " clients have come back", "The move is complete")
}
