package embedding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A member is a client of one server of a trio, which speaks the API without a library.
type member struct {
	*trio
	nc *nats.Conn
}

func (c *trio) member(i int) member {
	nc, err := nats.Connect("", nats.InProcessServer(c.servers[i]))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(nc.Close)
	return member{c, nc}
}

// expect repeats a request until its answer contains want.
func (m member) expect(subject, body, want string) (answer *nats.Msg) {
	m.t.Helper()
	m.await(subject, func() (err error) {
		if answer, err = m.nc.Request(subject, []byte(body), 5*time.Second); err == nil && !strings.Contains(string(answer.Data), want) {
			err = fmt.Errorf("no %s in %s %s", want, answer.Header, answer.Data)
		}
		return err
	})
	return answer
}

func (m member) subscribe(subject string) *nats.Subscription {
	sub, err := m.nc.SubscribeSync(subject)
	if err != nil {
		m.t.Fatal(err)
	}
	return sub
}

func (m member) next(sub *nats.Subscription) *nats.Msg {
	m.t.Helper()
	msg, err := sub.NextMsg(time.Minute)
	if err != nil {
		m.t.Fatalf("%s: %v", sub.Subject, err)
	}
	return msg
}

// lead moves the leader of a stream to server i.
func (m member) lead(stream string, i int) {
	m.t.Helper()
	m.expect("$JS.API.STREAM.LEADER.STEPDOWN."+stream, fmt.Sprintf(`{"placement":{"preferred":"n%d"}}`, i), "is already leader")
}

// All work of a stream goes on after its leader has moved. The client stays on server 0.
func TestLeaderMoves(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	m := c.member(0)
	const config = `{"name":"S","subjects":["s.*"],"num_replicas":3,"allow_direct":true,"allow_batched":true%s}`
	m.expect("$JS.API.STREAM.CREATE.S", fmt.Sprintf(config, ""), `"did_create":true`)
	m.expect("$JS.API.STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"num_replicas":3,"storage":"memory"}`, `"did_create":true`)
	m.expect("$JS.API.CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","max_ack_pending":100}}`,
		`"raft_group":"S-R3F-`)
	m.lead("S", 0)

	batch, pulls, elected := m.subscribe("batch.>"), m.subscribe("pulls"), m.subscribe("$JS.EVENT.ADVISORY.*.LEADER_ELECTED.S.C")
	m.nc.PublishRequest("s.a", "batch.b.1.fail.1.0.$FI", []byte("one"))
	m.next(batch)
	m.next(batch)
	m.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", "pulls", []byte(`{"batch":2}`))
	first := m.next(pulls)

	m.lead("S", 1)
	if got := m.next(pulls).Header; got.Get("Status") != "409" || got.Get("Description") != "Leadership Change" {
		t.Errorf("the open pull ends with %v", got)
	}
	if got := m.next(elected).Data; !strings.Contains(string(got), `"leader":"n1"`) {
		t.Errorf("advisory %s", got)
	}
	m.expect(first.Reply, "-NAK", "") // the new leader's subjects are known here then
	if again := m.expect("$JS.API.CONSUMER.MSG.NEXT.S.C", "", "one"); !strings.HasPrefix(again.Reply, "$JS.ACK.S.C.2.1.2.") {
		t.Errorf("the second delivery is %s", again.Reply)
	}
	m.nc.PublishRequest("s.b", "batch.b.1.fail.2.2.$FI", []byte("two"))
	end := m.next(batch).Data
	for strings.Contains(string(end), `"type":"ack"`) { // each new leader tells how far the batch has come
		end = m.next(batch).Data
	}
	if !strings.Contains(string(end), `"seq":2,"batch":"b","count":2`) {
		t.Errorf("the fast batch ends with %s", end)
	}
	m.lead("M", 2)
	m.expect("$JS.API.STREAM.INFO.M", "", `"messages":2,`)
	m.expect("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(config, `,"consumer_limits":{"max_ack_pending":5}`), "violates consumers: C")

	// A follower answers direct gets, even alone. The leader stops last: otherwise server 0 could be elected, and
	// would then wait for the commit of its first entry.
	c.stop(2)
	m.expect("$JS.API.DIRECT.GET.S.s.b", "", "two")
	c.stop(1)
	m.expect("$JS.API.DIRECT.GET.S.s.b", "", "two")
}

// A group without a quorum soon drops what its publishers send, instead of holding their connection. It answers only when it
// knows that no other leader can have the message.
func TestFullGroupRefuses(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	c.create(0)
	m := c.member(0)
	answers, large := m.subscribe("answers"), make([]byte, 512<<10)
	m.lead("S", 0)
	c.stop(1, 2)
	for range 32 {
		m.nc.PublishRequest("s", answers.Subject, large)
	}
	if err := m.nc.FlushTimeout(time.Minute); err != nil {
		t.Fatalf("the connection is held: %v", err)
	}
	c.await("a refusal", func() error {
		if _, err := m.nc.Request("s", nil, 5*time.Second); !errors.Is(err, nats.ErrNoResponders) {
			return fmt.Errorf("a publisher without a quorum gets %v", err)
		}
		return nil
	})
	for a, err := answers.NextMsg(0); !errors.Is(err, nats.ErrTimeout); a, err = answers.NextMsg(0) {
		if !errors.Is(err, nats.ErrNoResponders) && (err != nil || !strings.Contains(string(a.Data), `"err_code":10167`)) {
			t.Fatalf("a publisher without a quorum gets %v, %v", a, err)
		}
	}
}

// A pull that waits through another server ends when the server of its stream stops.
func TestStopEndsRemotePulls(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	var info struct{ Cluster struct{ Leader string } }
	json.Unmarshal(c.member(0).expect("$JS.API.STREAM.CREATE.R", `{"name":"R"}`, "did_create").Data, &info)
	leader := int(info.Cluster.Leader[1] - '0')
	m := c.member((leader + 1) % 3)
	m.expect("$JS.API.CONSUMER.CREATE.R.C", `{"stream_name":"R","config":{"durable_name":"C","ack_policy":"explicit"}}`, `"created"`)
	m.expect("R", "", `"seq"`)
	m.expect("$JS.API.CONSUMER.MSG.NEXT.R.C", "", "") // this server knows the subject of pulls then
	pulls := m.subscribe("pulls")
	m.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.R.C", pulls.Subject, []byte("1000"))
	m.expect("$JS.API.CONSUMER.INFO.R.C", "", `"num_waiting":1`)
	m.expect("R", "", `"seq"`)
	m.next(pulls) // the stream's server knows the subscription then
	c.stop(leader)
	for m.next(pulls).Header.Get("Description") != "Server Shutdown" {
	}
}

func TestRestoreOfAReplicatedStream(t *testing.T) {
	c := newTrio(t)
	c.start(0, 1, 2)
	c.create(0)
	c.publish(0, 1)
	c.publish(0, 2)
	c.consume(0, 1)
	m := c.member(0)
	m.lead("S", 0)
	chunks := m.subscribe("chunks")
	var snapshot struct{ Config json.RawMessage }
	json.Unmarshal(m.expect("$JS.API.STREAM.SNAPSHOT.S", `{"deliver_subject":"chunks"}`, `"messages":2,`).Data, &snapshot)
	archive := m.next(chunks).Data
	m.expect("$JS.API.STREAM.DELETE.S", "", `"success":true`)

	var restore struct {
		Subject string `json:"deliver_subject"`
	}
	json.Unmarshal(m.expect("$JS.API.STREAM.RESTORE.S", `{"config":`+string(snapshot.Config)+`}`, "$JS.SNAPSHOT.RESTORE").Data, &restore)
	m.expect(restore.Subject, string(archive), "")
	m.expect(restore.Subject, "", `"messages":2,`)
	for i := range 2 {
		m.lead("S", i)
	}
	c.publish(2, 2) // a duplicate
	c.publish(2, 3)
	c.consume(2, 2)
	c.retry(0, "the replicas", func(ctx context.Context, js jetstream.JetStream) error {
		s, err := js.Stream(ctx, "S")
		if err == nil && (s.CachedInfo().State.Msgs != 3 || len(s.CachedInfo().Cluster.Replicas) != 2) {
			t.Errorf("info %+v", s.CachedInfo())
		}
		return err
	})
}
