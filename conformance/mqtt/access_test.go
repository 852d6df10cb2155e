package mqtt

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

const plantUsers = `no_auth_user: all, authorization { ` + slowLogin + `, users: [
	{user: all, password: p}
	{user: plant, password: p, permissions { subscribe: ["meters.>"] }}
	{user: wider, password: p, permissions { subscribe: ["meters.>", "news"] }}
	{user: reader, password: p, permissions { subscribe: ["meters.*"] }}
	{user: guest, password: p, permissions { subscribe: ["guest.>", "$MQTT.sub.>"] }}
	{user: holed, password: p, permissions { subscribe { deny: "meters.1" } }}
	{user: twin, password: p, permissions { subscribe { deny: "meters.1" } }}
]}
`

// refuseStrangers tries to end and to resume a session.
func (x *stage) refuseStrangers(id string, users ...string) {
	x.t.Helper()
	for _, user := range users {
		for _, keep := range []bool{false, true} {
			x.try(login{id: id, keep: keep, user: user, password: "p", will: &msg{topic: "guest/will"}}, "CONNACK 87", "EOF")
		}
	}
}

func TestForeignSessionIsRefused(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		x := start(t, harness.Peregrine, "", plantUsers).plain(t, 5)
		protectSessions(x, x)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, harness.ClusterOptions{Size: 3, Config: plantUsers}, ", stream_replicas: 3")
		x, y := c.server(1).plain(t, 5), c.server(2).plain(t, 5)
		x.insist(login{}).disconnect()
		y.insist(login{}).disconnect()
		protectSessions(x, y)
	})
}

// protectSessions makes sessions on x, and uses their client ids on y.
func protectSessions(x, y *stage) {
	as := func(user, id string, keep bool) login { return login{id: id, keep: keep, user: user, password: "p"} }
	meter := x.clean("meter")

	x.connect(as("plant", "offline", true)).sub("meters/+", 1).disconnect()
	meter.pub("meters/1", 1, "queued")
	y.refuseStrangers("offline", "guest", "holed")
	y.plain(x.t, 4).try(as("guest", "offline", false), "CONNACK 05", "EOF")
	y.try(as("reader", "offline", true), "CONNACK 00 present").receive("meters/1 q1: queued")

	for id, keep := range map[string]bool{"clean": false, "kept": true} {
		live := x.connect(as("plant", id, keep)).sub("meters/+", 1)
		y.refuseStrangers(id, "guest", "holed")
		live.publish(msg{topic: "meters/1", qos: 0, retain: true, payload: id}) // no fence refuses it
		live.receive("meters/1 q0: " + id)
		meter.retain("meters/1", 1, "")
		live.receive("meters/1 q1: ")
		y.connect(as("reader", id, false))
		live.expect("DISCONNECT 8e", "EOF")
	}

	// Equal permissions give equal access, even if they deny a part of the filter.
	x.connect(as("holed", "holed", true)).sub("meters/+", 1).disconnect()
	y.try(as("twin", "holed", true), "CONNACK 00 present")

	// New credentials with more permissions keep the session, although neither user may read the topic "meters".
	x.connect(as("plant", "rotated", true)).sub("meters/#", 1).disconnect()
	y.try(as("wider", "rotated", true), "CONNACK 00 present").disconnect()

	// A guest that has had the session first gets no claim to later filters.
	x.connect(as("guest", "default", true)).disconnect()
	y.try(as("plant", "default", true), "CONNACK 00 present").sub("meters/+", 1).disconnect()
	x.refuseStrangers("default", "guest")
}

// The callout names no user. All clients send the same user name, and their passwords decide.
func TestSessionOfAnUnnamedUser(t *testing.T) {
	t.Parallel()
	issuer := harness.Value(nkeys.CreateAccount(nkeys.AlgEd25519))
	x := start(t, harness.Peregrine, "", fmt.Sprintf(`accounts { AUTH { users: [{user: auth, password: p}] }, APP { jetstream: enabled } }
		authorization { %s, auth_callout { issuer: %s, account: AUTH, auth_users: [auth] } }`, slowLogin,
		harness.Value(issuer.PublicKey()))).plain(t, 5)
	nc := harness.Connect(t, x.Server, nats.UserInfo("auth", "p"))
	harness.Value(nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		q := harness.Value(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
		u := jwt.NewUserClaims(q.UserNkey)
		u.Audience = "APP"
		u.Sub.Allow.Add(q.ConnectOptions.Password + ".>")
		u.Sub.Deny.Add("meters.secret")
		answer := jwt.NewAuthorizationResponseClaims(q.UserNkey)
		answer.Audience = q.Server.ID
		answer.Jwt = harness.Value(u.Encode(issuer))
		_ = m.Respond([]byte(harness.Value(answer.Encode(issuer))))
	}))
	harness.Flush(t, nc)
	owner := login{id: "archive", keep: true, user: "token", password: "meters"}
	x.connect(owner).sub("meters/#", 1).disconnect()
	x.refuseStrangers("archive", "token")
	x.try(owner, "CONNACK 00 present")
}

// startSavedPlant opens a directory whose session "archive" belongs to the user plant. That user may read none of its filters now.
func startSavedPlant(t *testing.T, name string) *stage {
	x := startSaved(t, name)
	x.Stop()
	config := string(harness.Value(os.ReadFile(x.ConfigFile()))) + strings.Replace(plantUsers, `["meters.>"]`, `["other"]`, 1)
	return startFile(t, harness.Peregrine, harness.File(t, "server.conf", config)).plain(t, 5)
}

// TestSaveUsers makes the directories for the next two tests.
func TestSaveUsers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := strings.Replace(configuration("", plantUsers), "STORE", dir, 1)
	x := startFile(t, harness.Peregrine, harness.File(t, "server", config)).plain(t, 5)
	x.connect(login{id: "archive", keep: true, user: "plant", password: "p", props: forever}).sub("meters/*", 1).sub("$share/g/meters/2", 1).
		disconnect()
	meter := x.clean("meter")
	meter.pub("meters/*", 1, "star")
	meter.pub("meters/2", 1, "two")
	x.Stop()
	saveDirectory(t, dir)
}

func TestOwnSessionAfterNarrowedPermissions(t *testing.T) {
	t.Parallel()
	x := startSavedPlant(t, "users.zip")
	x.refuseStrangers("archive", "guest")
	x.try(login{id: "archive", keep: true, user: "plant", password: "p"}, "CONNACK 00 present").disconnect()
	x.refuseStrangers("archive", "guest")
	member := x.clean("member").sub("$share/g/meters/2", 1)
	x.connect(login{id: "archive", user: "plant", password: "p"})
	member.receive("meters/2 q1: two")
}

// Version 0.4.0 has stored no users, and has taken the level * for a wildcard.
func TestSessionOfVersion04(t *testing.T) {
	t.Parallel()
	t.Run("narrowed user", func(t *testing.T) {
		x := startSavedPlant(t, "users-0.4.0.zip")
		x.try(login{id: "archive", user: "guest", password: "p"}, "CONNACK 87", "EOF")
		x.try(login{id: "archive", keep: true, user: "plant", password: "p"}, "CONNACK 00 present")
	})
	t.Run("queued messages", func(t *testing.T) {
		x := startSavedPlant(t, "users-0.4.0.zip")
		c := x.try(login{id: "archive", keep: true, user: "reader", password: "p"}, "CONNACK 00 present")
		c.receive("meters/* q1: star", "meters/2 q1: two", "meters/2 q1: two")
		x.clean("meter").pub("meters/3", 1, "no")
		c.ping()
		x.refuseStrangers("archive", "guest")
	})
}
