package jetstream

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/store"
)

// bigSubjects is the number of subjects of the large stream: enough for many pauses in a walk.
const bigSubjects = 40_000

// turnSteps is the most work of one stream that a step of its shard may contain: its periods, and
// the columns of one block.
const turnSteps = (2*host.TaskPeriods+1)<<13 + 6*2*bigSubjects

// bigTest has a large stream BIG and a small stream OTHER on one shard.
type bigTest struct {
	*testCore
	disk *simfs.Mem
}

func newBigTest(t *testing.T, cfg api.StreamConfig) *bigTest {
	c := &bigTest{newTestCore(t, 2), simfs.NewMem()}
	c.options, c.limits = &Options{Shards: 1, ServerName: "server", MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxMemory: 1 << 30,
		MaxStorage: 1 << 30}, Unlimited()
	c.start(c.disk)
	t.Cleanup(func() {
		c.stop()
		for _, loop := range c.loops {
			close(loop)
		}
		c.done.Wait()
	})
	cfg.Name, cfg.Subjects, cfg.AllowDirect, cfg.AllowRollup = "BIG", []string{"S.>"}, true, true
	c.create(cfg)
	c.create(api.StreamConfig{Name: "OTHER"})
	return c
}

func (c *bigTest) big() *host.Stream { return c.stream("BIG") }

// fill publishes one message for each subject.
func (c *bigTest) fill() { c.fillWith(nil) }

func (c *bigTest) fillWith(payload []byte) {
	s := c.js.Load().front.Stream(c.big())
	c.loops[0] <- func() {
		for n := range bigSubjects {
			s.Take(&Incoming{Subject: fmt.Appendf(nil, "S.r%d.d%d.t%d", n%10, n, n/10%100), Payload: payload})
		}
		c.js.Load().EndTurn(0)
	}
	c.state()
}

func (c *bigTest) state() api.StreamState {
	var r api.StreamInfoResponse
	if err := c.call("STREAM.INFO.BIG", nil, &r); err != nil {
		c.t.Fatal(err)
	}
	return r.State
}

// together sends messages in one turn of a loop.
func (c *bigTest) together(msgs ...testMessage) {
	c.loops[0] <- func() {
		for _, m := range msgs {
			m.Subject = m.To
			c.deliver(0, &m)
		}
		c.js.Load().EndTurn(0)
	}
}

// longestTurn calls f. It returns the steps of BIG meanwhile, and the most of them in one turn.
func (c *bigTest) longestTurn(f func()) (all, most uint64) {
	s, begun, done := c.big(), make(chan bool), make(chan bool)
	var stop atomic.Bool
	var first, last uint64
	var asset *engine.StreamAsset
	var look func(*engine.Shard)
	look = func(shard *engine.Shard) { // runs once in each step
		now := asset.Messages.Steps()
		most, last = max(most, now-last), now
		if stop.Load() {
			close(done)
			return
		}
		shard.Do(look)
	}
	s.Do(func() {
		asset = c.asset(s)
		first = asset.Messages.Steps()
		last = first
		asset.Shard().Do(look)
		close(begun)
	})
	<-begun
	f()
	stop.Store(true)
	<-done
	return last - first, most
}

// Each costly request is done in many short turns, and has the right answer.
func TestLongRequestsRunInPieces(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	c.fill()
	c.fill()
	const create = `{"stream_name":"BIG","config":{"ack_policy":"explicit",%s}}`
	for _, r := range []struct{ subject, body, header, want string }{
		{"CONSUMER.CREATE.BIG.a", fmt.Sprintf(create, `"filter_subject":"S.*.*.t7"`), "", `"num_pending":800,`},
		{"CONSUMER.CREATE.BIG.b", fmt.Sprintf(create, `"filter_subject":"S.>","deliver_policy":"last_per_subject"`), "", `"num_pending":40000,`},
		{"CONSUMER.RESET.BIG.a", `{"seq":40001}`, "", `"num_pending":400,`},
		{"STREAM.INFO.BIG", `{"subjects_filter":"S.>"}`, "", `"total":40000,`},
		{"STREAM.INFO.BIG", `{"subjects_filter":"S.*.*.t7","offset":399}`, "", `"subjects":{"S.r9.d9079.t7":2}`},
		{"STREAM.MSG.GET.BIG", `{"next_by_subj":"S.*.*.*.*"}`, "", `"err_code":10037`},
		{"STREAM.MSG.GET.BIG", `{"last_by_subj":"S.*.*.*.*"}`, "", `"err_code":10037`},
		{"DIRECT.GET.BIG", `{"multi_last":["S.*.*.t7"],"batch":1}`, "", "Nats-Num-Pending: 399"},
		{"DIRECT.GET.BIG", `{"next_by_subj":"S.*.*.t7","seq":1,"batch":1}`, "", "Nats-Num-Pending: 799"},
		{"STREAM.PURGE.BIG", `{"filter":"S.r3.>"}`, "", `"purged":8000`},
		{"STREAM.PURGE.BIG", `{"seq":10001}`, "", `"purged":9000`},
		{"STREAM.UPDATE.BIG", `{"name":"BIG","subjects":["S.>"],"allow_rollup_hdrs":true,"max_msgs_per_subject":1}`, "", `"messages":36000,`},
		{"STREAM.UPDATE.BIG", `{"name":"BIG","subjects":["S.>"],"allow_rollup_hdrs":true,"max_msgs":20000}`, "", `"messages":20000,`},
		{"STREAM.PURGE.BIG", `{"keep":10000}`, "", `"purged":10000`},
		{"S.all", "", "Nats-Rollup: all", `"seq":80001`},
	} {
		var m *testMessage
		all, most := c.longestTurn(func() {
			if r.header != "" {
				m = c.ask(r.subject, r.body, r.header)
			} else {
				m = c.ask(apiPrefix+r.subject, r.body)
			}
		})
		if got := m.Header + m.Payload; !strings.Contains(got, r.want) {
			t.Errorf("%s %s: no %s in %.600s", r.subject, r.body, r.want, got)
		}
		if all <= turnSteps || most > turnSteps {
			t.Errorf("%s %s: %d steps, %d in one turn; the limit is %d", r.subject, r.body, all, most, turnSteps)
		}
	}
	if st := c.state(); st.Msgs != 1 {
		t.Errorf("%d messages after the rollup", st.Msgs)
	}
	if turns := c.js.Load().Turns()[0]; turns.Turns < 100 || turns.Longest <= 0 {
		t.Errorf("turn times %+v", turns)
	}
}

// Other streams are served during a purge. Later messages and requests for the same stream wait
// for its end, and keep their order.
func TestOrderAroundAPause(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{Republish: &api.Republish{Source: "S.late.>", Destination: "again.>"}})
	c.fill()
	answers, again := c.inbox("answer.*"), c.inbox("again.>")
	c.together(
		testMessage{To: apiPrefix + "STREAM.PURGE.BIG", Reply: "answer.purge", Payload: `{"filter":"S.*.*.*"}`},
		testMessage{To: "OTHER", Reply: "answer.other"},
		testMessage{To: "S.late.a.b", Reply: "answer.first", Payload: "one"},
		testMessage{To: apiPrefix + "DIRECT.GET.BIG.S.late.a.b", Reply: "answer.get"},
		testMessage{To: "OTHER", Reply: "answer.other"},
		testMessage{To: "S.late.a.b", Reply: "answer.second", Payload: "two"},
	)
	for _, want := range [][2]string{{"other", `"seq":1`}, {"other", `"seq":2`}, {"purge", `"purged":40000`}, {"first", `"seq":40001`},
		{"get", "one"}, {"second", `"seq":40002`}} {
		if m := answers.next(); m.To != "answer."+want[0] || !strings.Contains(m.Payload, want[1]) {
			t.Fatalf("got %+v, want %q", m, want)
		}
	}
	if one, two := again.next(), again.next(); one.Payload != "one" || two.Payload != "two" {
		t.Errorf("republished %+v and %+v", one, two)
	}
}

// Requests that pile up behind long ones get the answers that they get one at a time, and leave
// the same stream after a crash. Consumers deliver and another stream works meanwhile.
func TestPausesChangeNoAnswer(t *testing.T) {
	seeds.Each(t, 1, func(t *testing.T, seed uint64) {
		script := randomRequests(rand.New(rand.NewPCG(seed, 1)))
		play := func(piled bool) (answers []string) {
			c := newBigTest(t, api.StreamConfig{MaxMsgsPerSubject: 2})
			c.fillWith(make([]byte, 200))
			c.stop()
			c.start(c.disk)
			defer c.namespace.listen(testListener{pattern: "watch", client: func(*testMessage) {}})()
			for _, filter := range []string{"S.*.*.t7", "S.>"} {
				c.ask(apiPrefix+"CONSUMER.CREATE.BIG",
					`{"stream_name":"BIG","config":{"deliver_subject":"watch","deliver_policy":"last_per_subject","filter_subject":"`+filter+`"}}`)
			}
			in := c.inbox("answer.*")
			for i := range script {
				c.together(script[i])
				if !piled {
					answers = append(answers, summary(in.next()))
				}
			}
			for len(answers) < len(script) {
				answers = append(answers, summary(in.next()))
			}
			slices.Sort(answers)
			before := c.state()
			crashed := c.disk.Crash(rand.New(rand.NewPCG(seed, 2)), simfs.CrashOptions{})
			c.js.Load().Close() // it fails, because the disk is gone
			c.start(crashed)
			if after := c.state(); after.Msgs != before.Msgs || after.NumSubjects != before.NumSubjects || after.Bytes != before.Bytes {
				t.Errorf("state %+v, after a crash %+v", before, after)
			}
			return append(answers, fmt.Sprint(before.Msgs, before.NumSubjects, before.NumDeleted))
		}
		piled, single := play(true), play(false)
		for i := range single {
			if piled[i] != single[i] {
				t.Fatalf("piled up: %s; one at a time: %s", piled[i], single[i])
			}
		}
	})
}

// summary returns the parts of an answer that do not depend on the time.
func summary(m *testMessage) string {
	return m.To + fmt.Sprint(answerNumbers.FindAllString(m.Payload, -1))
}

var answerNumbers = regexp.MustCompile(`"(seq|purged|total|messages|success|err_code)":\w+`)

func randomRequests(r *rand.Rand) (script []testMessage) {
	for i := range 300 {
		n := r.IntN(bigSubjects)
		m := testMessage{To: fmt.Sprintf("S.r%d.d%d.t%d", n%10, n, n/10%100), Reply: fmt.Sprint("answer.", i)}
		switch r.IntN(24) {
		case 0:
			m.To, m.Payload = apiPrefix+"STREAM.PURGE.BIG", fmt.Sprintf(`{"filter":"S.*.*.t%d"}`, n%100)
		case 1:
			m.To, m.Payload = apiPrefix+"STREAM.PURGE.BIG", fmt.Sprintf(`{"filter":"S.r%d.>","keep":%d}`, n%10, 3000+n%1000)
		case 2:
			m.To, m.Payload = apiPrefix+"STREAM.INFO.BIG", fmt.Sprintf(`{"subjects_filter":"S.r%d.>"}`, n%10)
		case 3, 4:
			m.To, m.Payload = apiPrefix+"STREAM.MSG.DELETE.BIG", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, 1+n)
		case 5, 6, 7:
			m.Header = "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n"
		case 8, 9, 10, 11:
			m.To = "OTHER"
		}
		script = append(script, m)
	}
	return script
}

// After a restart the columns of a large block are on disk. Other streams do not wait while they are read.
func TestColumnsAreReadAside(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{MaxMsgsPerSubject: 1})
	c.fillWith(make([]byte, 200))
	c.stop()
	c.start(c.disk)
	answers := c.inbox("answer.*")
	c.together(
		testMessage{To: "S.r1.d1.t0", Reply: "answer.big", Payload: "new"},
		testMessage{To: apiPrefix + "DIRECT.GET.BIG.S.r1.d1.t0", Reply: "answer.get"},
		testMessage{To: "OTHER", Reply: "answer.other"},
	)
	for _, want := range [][2]string{{"other", `"seq":1`}, {"big", `"seq":40001`}, {"get", "new"}} {
		if m := answers.next(); m.To != "answer."+want[0] || !strings.Contains(m.Payload, want[1]) {
			t.Fatalf("got %+v, want %q", m, want)
		}
	}
	if st := c.state(); st.Msgs != bigSubjects || st.NumDeleted != 1 {
		t.Errorf("state %+v", st)
	}
}

// A list of deleted messages that no client could receive is refused before it takes memory.
func TestTooManyDeletedDetails(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	c.ask("S.a", "")
	s := c.big()
	for _, last := range []store.Seq{20_001, 1 << 40} {
		skipped := make(chan error)
		s.Do(func() { skipped <- c.asset(s).Messages.Skip(last, time.Now().UnixNano()) }) // as a mirror does
		if err := <-skipped; err != nil {
			t.Fatal(err)
		}
		var r api.StreamInfoResponse
		err := c.call("STREAM.INFO.BIG", &api.StreamInfoRequest{DeletedDetails: true}, &r)
		if (last == 1<<40 && (err == nil || !strings.Contains(err.Description, "too many deleted"))) ||
			(last < 1<<40 && (err != nil || len(r.State.Deleted) != 20_000)) {
			t.Errorf("up to %d: error %v", last, err)
		}
	}
}

// Consumers that keep up cost nothing for the messages of others: neither for their next message,
// nor for the sweep after their deletion.
func TestCostOfConsumersAtTheEnd(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{Retention: api.RetentionInterest})
	create := func(name, settings string) { // durable, because the end of an inactive consumer causes a sweep
		c.ask(apiPrefix+"CONSUMER.CREATE.BIG."+name,
			fmt.Sprintf(`{"stream_name":"BIG","config":{"durable_name":%q,"ack_policy":"explicit",%s}}`, name, settings))
	}
	create("slow", `"deliver_policy":"all"`)
	create("rare", `"filter_subject":"S.*.*.rare"`)
	in := c.inbox("rare")
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.BIG.rare", "rare", "1")
	c.fill()
	steps, _ := c.longestTurn(func() {
		c.ask("S.a.b.rare", "")
		in.next()
		create("brief", `"deliver_policy":"new"`)
		c.ask(apiPrefix+"CONSUMER.DELETE.BIG.brief", "")
		c.state()
	})
	if steps > 1000 {
		t.Errorf("%d steps", steps)
	}
}

// hold pauses BIG until release is called.
func (c *bigTest) hold() (release func()) {
	s, paused, free := c.big(), make(chan bool), make(chan bool)
	s.Do(func() { s.Offload(func() { close(paused); <-free }) })
	<-paused
	release = sync.OnceFunc(func() { close(free) })
	c.t.Cleanup(release)
	return release
}

const longRequest = `{"subjects_filter":"S.*.*.*.*"}`

// Messages expire although the stream is never without a long request.
func TestExpiryBetweenPauses(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{MaxAge: time.Second})
	c.fill()
	in, late := c.inbox("info"), time.Now().Add(patience)
	request := testMessage{To: apiPrefix + "STREAM.INFO.BIG", Reply: "info", Payload: longRequest}
	c.together(slices.Repeat([]testMessage{request}, 20)...)
	for !strings.Contains(in.next().Payload, `"messages":0,`) {
		c.together(request)
		if time.Now().After(late) {
			t.Fatal("the messages are still there")
		}
	}
}

// An acknowledgement that waits in the backlog is in time, however long it waits there.
func TestAckInABacklog(t *testing.T) {
	const wait = time.Second
	c := newBigTest(t, api.StreamConfig{})
	c.fill()
	c.ask(apiPrefix+"CONSUMER.CREATE.BIG.c",
		fmt.Sprintf(`{"stream_name":"BIG","config":{"ack_policy":"explicit","max_ack_pending":1,"ack_wait":%d}}`, wait))
	begun := time.Now()
	first := c.ask(apiPrefix+"CONSUMER.MSG.NEXT.BIG.c", "1")
	second := c.inbox("second")
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.BIG.c", "second", "1")
	c.ask("OTHER", "")
	release := c.hold()
	others := slices.Repeat([]testMessage{{To: "S.more"}}, 8*host.TurnItems) // several turns without a pause
	c.together(append(others, testMessage{To: first.Reply})...)
	c.ask("OTHER", "")
	inTime := time.Since(begun) < wait
	s, passed := c.big(), make(chan bool)
	c.js.Load().engine.Shards()[0].Do(func(*engine.Shard) {
		release()
		s.Shard().Do(func() { // the pause has ended, and the deadline passes before the stream catches up
			time.Sleep(wait)
			close(passed)
		})
	})
	<-passed
	if m := second.next(); inTime && m.Subject == first.Subject {
		t.Errorf("delivered again: %+v", m)
	}
}

// The position of a source is stored although its stream pauses in the turn of the copy.
func TestSourcePlaceBeforeAPause(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{Sources: []*api.StreamSource{{Name: "OTHER"}}})
	c.fill()
	c.ask("OTHER", "")
	for c.state().Msgs == bigSubjects { // until the link works
	}
	release := c.hold()
	c.ask("OTHER", "")
	for c.big().Backlog() == 0 { // until the copy waits
		c.ask(apiPrefix+"STREAM.INFO.OTHER", "")
	}
	in := c.inbox("answer")
	c.together(
		testMessage{To: apiPrefix + "STREAM.PURGE.BIG", Payload: `{"filter":"OTHER"}`},
		testMessage{To: apiPrefix + "STREAM.INFO.BIG", Reply: "answer", Payload: longRequest},
	)
	c.ask(apiPrefix+"STREAM.INFO.OTHER", "")
	release()
	in.next()
	c.stop()
	c.start(c.disk)
	c.ask("OTHER", "")
	for c.state().Msgs == bigSubjects {
	}
	if st := c.state(); st.Msgs != bigSubjects+1 {
		t.Errorf("%d copies after the start, want 1", st.Msgs-bigSubjects)
	}
}

// The farewell of a stop does not wait for a paused stream.
func TestFarewellBesideAPause(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	c.ask(apiPrefix+"CONSUMER.CREATE.OTHER.c", `{"stream_name":"OTHER","config":{"ack_policy":"explicit"}}`)
	in := c.inbox("pull")
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.OTHER.c", "pull", "1")
	c.ask(apiPrefix+"STREAM.INFO.OTHER", "")
	c.hold()
	c.js.Load().Farewell(patience)
	if m := in.next(); !strings.Contains(m.Header, "409 Server Shutdown") {
		t.Errorf("got %+v", m)
	}
}

// The clients of a paused stream stop being read when its backlog is full. Other clients go on.
func TestBacklogIsBounded(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	s, other := c.js.Load().front.Stream(c.big()), c.js.Load().front.Stream(c.stream("OTHER"))
	release := c.hold()
	take := func(s Receiver, subject string) Verdict {
		verdict := make(chan Verdict)
		c.loops[0] <- func() {
			v := s.Take(&Incoming{Subject: []byte(subject), Payload: make([]byte, 1<<19)})
			c.js.Load().EndTurn(0)
			verdict <- v
		}
		defer c.ask("OTHER", "") // the shard has seen the message then
		return <-verdict
	}
	sent := uint64(1)
	for ; take(s, "S.a") != TakenFull && sent < 2*host.BacklogMax>>19; sent++ {
	}
	verdict := take(other, "OTHER")
	release()
	if sent != host.BacklogMax>>19+1 || verdict != Taken {
		t.Fatalf("full after %d messages; verdict %v for another stream", sent, verdict)
	}
	<-c.room
	if st := c.state(); st.Msgs != sent {
		t.Errorf("%d of %d messages", st.Msgs, sent)
	}
}

// A stop in the middle of a purge completes it.
func TestStopDuringAPause(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	c.fill()
	other := c.inbox("other")
	c.together(
		testMessage{To: apiPrefix + "STREAM.PURGE.BIG", Payload: `{"keep":5}`},
		testMessage{To: "OTHER", Reply: "other"},
	)
	other.next()
	c.stop()
	c.start(c.disk)
	if st := c.state(); st.Msgs != 5 || st.NumSubjects != 5 {
		t.Errorf("state %+v", st)
	}
}

// A watcher receives the newest message of each key that is left, and knows how many follow,
// while keys far ahead of it are overwritten and purged.
func TestWatcherBesideRemovals(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{MaxMsgsPerSubject: 1})
	c.fill()
	m := c.ask(apiPrefix+"CONSUMER.CREATE.BIG.w",
		`{"stream_name":"BIG","config":{"ack_policy":"none","filter_subject":"S.>","deliver_policy":"last_per_subject"}}`)
	if !strings.Contains(m.Payload, `"num_pending":40000,`) {
		t.Fatal(m.Payload)
	}
	for n := 5; n < bigSubjects; n += 1000 {
		c.ask(fmt.Sprintf("S.r%d.d%d.t%d", n%10, n, n/10%100), "new")
	}
	c.ask(apiPrefix+"STREAM.PURGE.BIG", `{"filter":"S.*.*.t7"}`)
	const left = bigSubjects - bigSubjects/100
	in := c.inbox("watch")
	request, _ := json.Marshal(map[string]int{"batch": left})
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.BIG.w", "watch", string(request))
	seen := map[string]bool{}
	for n := left - 1; n >= 0; n-- {
		m := in.next()
		if seen[m.Subject] || strings.HasSuffix(m.Subject, ".t7") || !strings.HasSuffix(m.Reply, fmt.Sprint(".", n)) {
			t.Fatalf("with %d left: %+v", n, m)
		}
		seen[m.Subject] = true
	}
}
