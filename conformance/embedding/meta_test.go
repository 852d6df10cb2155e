package embedding

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine"
)

// fingerprint lists the files below dir with their sizes and times.
func fingerprint(t *testing.T, dir string) string {
	var list strings.Builder
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&list, name, info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list.String()
}

const metaAccounts = `system_account: SYS
	accounts {
		SYS { users: [{user: sys, password: p}] }
		A { users: [{user: a, password: p}], jetstream: enabled }
		LIMITED { users: [{user: limited, password: p}], jetstream { max_file: 30000, max_mem: 0, max_streams: 2 } }
	}
`

// newTrioWithAccounts starts three servers in the zones 0, 0 and 1.
func newTrioWithAccounts(t *testing.T, settings string) *trio {
	c := newTrio(t)
	for i := range c.servers {
		c.extra[i], c.settings[i] = fmt.Sprintf("%sserver_tags: [\"az:%d\", n%d]", metaAccounts, i/2, i), settings
	}
	c.start(0, 1, 2)
	c.await("three servers in the meta group", func() error {
		for i := range c.servers {
			name := fmt.Sprint("READY", i)
			if a := c.user(i, "a").create(name, `"placement":{"tags":["n%d"]}`, i); a.Error.Code != 0 {
				return fmt.Errorf("%+v", a.Error)
			}
			c.user(i, "a").want(0, "STREAM.DELETE."+name, "")
		}
		return nil
	})
	return c
}

type user struct {
	t  *testing.T
	nc *nats.Conn
}

// reply has the members of all answers that the tests look at.
type reply struct {
	Error struct {
		Code        int `json:"err_code"`
		Description string
	}
	Created time.Time
	Config  struct {
		Subjects []string
		MaxMsgs  int `json:"max_msgs"`
	}
	State   struct{ Messages int }
	Cluster struct{ Leader string }
	Streams json.RawMessage

	Storage, Consumers int
	Reserved           int    `json:"reserved_storage"`
	Deliver            string `json:"deliver_subject"`
}

func (c *trio) user(i int, name string) user { return c.userOf(c.servers[i], name) }

func (c *trio) userOf(s *peregrine.Server, name string) user {
	c.t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.UserInfo(name, "p"), nats.NoReconnect())
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(nc.Close)
	return user{c.t, nc}
}

// request reports a missing answer as the code -1.
func (u user) request(subject, body string) (r reply) {
	m, err := u.nc.Request(subject, []byte(body), 30*time.Second)
	if err == nil {
		err = json.Unmarshal(m.Data, &r)
	}
	if err != nil {
		r.Error.Code, r.Error.Description = -1, err.Error()
	}
	return r
}

func (u user) create(name, options string, args ...any) reply {
	return u.request("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,%s}`, name, fmt.Sprintf(options, args...)))
}

func (u user) check(r reply, code int, text string) reply {
	u.t.Helper()
	if r.Error.Code != code || !strings.Contains(r.Error.Description, text) {
		u.t.Fatalf("got %+v, want %d %q", r.Error, code, text)
	}
	return r
}

func (u user) want(code int, endpoint, body string) reply {
	u.t.Helper()
	return u.check(u.request("$JS.API."+endpoint, body), code, "")
}

// eventually repeats a request until its answer satisfies ok.
func (c *trio) eventually(u user, subject, body string, ok func(reply) bool) {
	c.t.Helper()
	c.await(subject, func() error {
		if r := u.request(subject, body); !ok(r) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

func succeeds(r reply) bool { return r.Error.Code == 0 }

// together sends n requests at once through all servers, and counts the error codes.
func (c *trio) together(name string, n int, send func(u user, i int) reply) string {
	users, codes := []user{c.user(0, name), c.user(1, name), c.user(2, name)}, make([]int, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { codes[i] = send(users[i%3], i).Error.Code })
	}
	all.Wait()
	counts := map[int]int{}
	for _, code := range codes {
		counts[code]++
	}
	return fmt.Sprint(counts)
}

func TestRequestsInFlightCount(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	want := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("codes %s, want %s", got, want)
		}
	}
	want(c.together("a", 60, func(u user, _ int) reply { return u.create("SAME", `"num_replicas":3,"max_consumers":1`) }), "map[0:60]")
	want(c.together("a", 9, func(u user, i int) reply { return u.create("ONE", `"num_replicas":3,"max_msgs":%d`, i+1) }), "map[0:1 10058:8]")
	want(c.together("a", 9, func(u user, i int) reply {
		return u.create(fmt.Sprint("S", i), `"subjects":["x.%s"]`, []string{"*", ">"}[i%2])
	}), "map[0:1 10065:8]")
	want(c.together("a", 9, func(u user, i int) reply {
		return u.request(fmt.Sprint("$JS.API.CONSUMER.CREATE.SAME.C", i),
			fmt.Sprintf(`{"stream_name":"SAME","config":{"durable_name":"C%d"}}`, i))
	}), "map[0:1 10026:8]")
	want(c.together("limited", 6, func(u user, i int) reply { return u.create(fmt.Sprint("S", i), `"num_replicas":3,"max_bytes":6000`) }),
		"map[0:1 10047:5]")
	want(c.together("limited", 6, func(u user, i int) reply { return u.create(fmt.Sprint("T", i), `"num_replicas":3`) }), "map[0:1 10027:5]")
	want(c.together("a", 6, func(u user, _ int) reply { return u.request("$JS.API.STREAM.DELETE.ONE", "") }), "map[0:1 10059:5]")
}

func TestAccountLimitsSpanTheCluster(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "limited")
	u.check(u.create("S", `"num_replicas":3,"max_bytes":10001`), 10047, "")
	u.check(u.create("S", `"num_replicas":3,"max_bytes":%d`, int64(1)<<62), 10047, "")
	u.check(u.create("S", `"num_replicas":3,"max_bytes":10000`), 0, "")
	u.want(0, "STREAM.UPDATE.S", `{"name":"S","num_replicas":3,"max_bytes":10000}`)
	if info := c.user(1, "limited").want(0, "INFO", ""); info.Reserved != 3*10000 || string(info.Streams) != "1" {
		t.Errorf("account info %+v", info)
	}
	u.want(0, "STREAM.UPDATE.S", `{"name":"S","num_replicas":3}`)
	u.want(0, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C"}}`)
	const stored = 4000 + 31 // the size of a message in a stream
	everywhere := func(messages int) {
		for i := range c.servers {
			c.eventually(c.user(i, "limited"), "$JS.API.INFO", "", func(r reply) bool { return r.Storage == 3*messages*stored && r.Consumers == 1 })
		}
	}
	payload := strings.Repeat("x", 4000)
	c.eventually(u, "S", payload, succeeds)
	u.check(u.request("S", payload), 0, "")
	everywhere(2)
	u.check(u.request("S", payload), 10002, "")
	u.want(0, "STREAM.PURGE.S", "")
	everywhere(0)
	u.check(u.request("S", payload), 0, "")
}

func TestPlacement(t *testing.T) {
	c := newTrioWithAccounts(t, `unique_tag: az, limits { max_ha_assets: 1 }`)
	u := c.user(1, "a")
	u.check(u.create("S", `"num_replicas":3`), 10005, "server tag not unique")
	u.check(u.create("S", `"placement":{"tags":["ssd"]}`), 10005, "tags not matched ['ssd']")
	u.check(u.create("S", `"max_bytes":300000000`), 10005, "insufficient storage")
	u.check(u.create("S", `"num_replicas":2`), 0, "")
	u.check(u.create("T", `"num_replicas":2`), 10005, "miscellaneous issue")
	if r := u.check(u.create("T", `"placement":{"tags":["AZ:0","!n1"]}`), 0, ""); r.Cluster.Leader != "n0" {
		t.Errorf("the stream is on %q", r.Cluster.Leader)
	}
	u.want(0, "STREAM.UPDATE.T", `{"name":"T","placement":{}}`)
	u.check(u.request("$JS.API.STREAM.UPDATE.T", `{"name":"T","num_replicas":2}`), 10005, "miscellaneous issue")
}

func TestRefusedUpdateLeavesTheStream(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "a")
	u.check(u.create("S", `"num_replicas":3`), 0, "")
	u.want(0, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","max_ack_pending":100}}`)
	u.check(u.request("$JS.API.STREAM.UPDATE.S", `{"name":"S","num_replicas":3,"subjects":["new"],"consumer_limits":{"max_ack_pending":10}}`),
		10069, "change to limits violates consumers: C")
	if r := u.check(u.create("S", `"num_replicas":3`), 0, ""); !slices.Equal(r.Config.Subjects, []string{"S"}) {
		t.Errorf("subjects %v", r.Config.Subjects)
	}
	u.want(0, "STREAM.UPDATE.S", `{"name":"S","num_replicas":3,"sealed":true}`)
	u.want(10052, "STREAM.UPDATE.S", `{"name":"S","num_replicas":3}`)
}

func TestServerThatWasDown(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "a")
	const single = `"placement":{"tags":["n2"]}`
	created := u.check(u.create("KEPT", single), 0, "").Created
	u.check(u.create("AGAIN", single), 0, "")
	c.eventually(u, "KEPT", "x", succeeds)
	c.eventually(u, "AGAIN", "old", succeeds)
	c.stop(2)
	c.eventually(u, "$JS.API.STREAM.UPDATE.KEPT", `{"name":"KEPT"}`, func(r reply) bool { return r.Error.Code == 10118 })
	u.check(u.create("KEPT", single), 10118, "")
	u.want(0, "STREAM.DELETE.AGAIN", "")
	u.check(u.create("AGAIN", `"num_replicas":3,"storage":"memory"`), 0, "")
	c.start(2)
	u = c.user(2, "a")
	c.eventually(u, "$JS.API.STREAM.INFO.KEPT", "", func(r reply) bool { return r.State.Messages == 1 && r.Created.Equal(created) })
	if r := u.want(0, "STREAM.INFO.AGAIN", ""); r.State.Messages != 0 {
		t.Errorf("the new stream has %d messages", r.State.Messages)
	}
	c.user(1, "sys").want(0, "ACCOUNT.PURGE.A", "")
	if r := u.want(0, "STREAM.NAMES", ""); string(r.Streams) != "null" {
		t.Errorf("streams after the purge: %s", r.Streams)
	}
}

func TestMetaLeaderStepsDown(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "sys")
	elections, err := u.nc.SubscribeSync("$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED")
	if err != nil {
		t.Fatal(err)
	}
	const stepDown = "$JS.API.META.LEADER.STEPDOWN"
	for _, name := range []string{"n1", "n2"} {
		c.eventually(u, stepDown, fmt.Sprintf(`{"placement":{"preferred":%q}}`, name), func(r reply) bool {
			return strings.Contains(r.Error.Description, "already leader")
		})
	}
	if _, err := elections.NextMsg(time.Minute); err != nil {
		t.Fatal(err)
	}
	u.check(u.request(stepDown, `{"placement":{"preferred":"n9"}}`), 10005, "not known")
	u.check(u.request(stepDown, `{"placement":{"tags":["az:1"]}}`), 10005, "no replacement peer")
	u.check(u.request(stepDown, ""), 0, "")
}

func TestRestoreInACluster(t *testing.T) {
	c := newTrioWithAccounts(t, "")
	u := c.user(0, "a")
	for _, replicas := range []int{1, 3} {
		config := fmt.Sprintf(`{"name":"S","storage":"file","num_replicas":%d}`, replicas)
		u.want(0, "STREAM.CREATE.S", config)
		c.eventually(u, "S", "x", succeeds)
		u.want(0, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C"}}`)
		archive := u.backUp("S")
		request := `{"config":` + config + `}`
		u.want(10130, "STREAM.RESTORE.S", request)
		u.want(0, "STREAM.DELETE.S", "")

		u.want(0, "STREAM.RESTORE.S", request) // this client gives up
		for _, content := range []string{"no archive", archive} {
			subject := u.want(0, "STREAM.RESTORE.S", request).Deliver
			u.want(10059, "STREAM.INFO.S", "")
			c.await("the chunk", func() error { _, err := u.nc.Request(subject, []byte(content), time.Minute); return err })
			if r := u.request(subject, ""); succeeds(r) != (content == archive) || (succeeds(r) && r.State.Messages != 1) {
				t.Fatalf("%d replicas: %+v", replicas, r)
			}
		}
		u.want(0, "CONSUMER.INFO.S.C", "")
		c.eventually(u, "S", "x", succeeds)
		u.want(0, "STREAM.DELETE.S", "")
	}
}

func (u user) backUp(stream string) (archive string) {
	u.t.Helper()
	chunks, err := u.nc.SubscribeSync(nats.NewInbox())
	if err != nil {
		u.t.Fatal(err)
	}
	u.want(0, "STREAM.SNAPSHOT."+stream, fmt.Sprintf(`{"deliver_subject":%q}`, chunks.Subject))
	for {
		m, err := chunks.NextMsg(time.Minute)
		if err != nil {
			u.t.Fatal(err)
		}
		archive += string(m.Data)
		if len(m.Data) == 0 {
			return archive
		}
		_ = m.Respond(nil) // not every chunk asks for an answer
	}
}
