package clients

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A request for a connection by its number finds it only if all other conditions hold, too. Users find connections of their own account
// alone.
func TestConnectionByNumber(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		_, sys, app, other, a := systemServer(t, seat)
		number := func(nc *nats.Conn) uint64 {
			id, err := nc.GetClientID()
			if err != nil {
				t.Fatal(err)
			}
			return id
		}
		ask := func(who string, nc *nats.Conn, subject, conditions string, id uint64) {
			m, err := nc.Request(subject, fmt.Appendf(nil, `{"cid":%d%s}`, id, conditions), harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			var answer struct {
				Data struct {
					Num   int `json:"num_connections"`
					Total int
				}
			}
			if err := json.Unmarshal(m.Data, &answer); err != nil {
				t.Fatal(err)
			}
			a.note(who, subject, conditions, fmt.Sprint(answer.Data))
		}
		for _, conditions := range []string{"", `,"acc":"APP"`, `,"acc":"OTHER"`, `,"auth":true,"user":"app"`, `,"auth":true,"user":"other"`,
			`,"mqtt_client":"x"`} {
			ask("sys", sys, "$SYS.REQ.SERVER.PING.CONNZ", conditions, number(app))
		}
		ask("its account", app, "$SYS.REQ.ACCOUNT.PING.CONNZ", "", number(app))
		ask("another account", other, "$SYS.REQ.ACCOUNT.PING.CONNZ", "", number(app))
		return a.out.String()
	})
}
