package forward

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

const moment = 100 * time.Millisecond

// withStream returns a world whose stream S is led by server 2, with the requester and that leader.
func withStream(t *testing.T) (w *world, requester, leader *server) {
	w = newWorld(t)
	w.assign(2, "S", 2, 1, 3)
	return w, w.servers[1], w.servers[2]
}

// hold makes a leader keep its requests. release answers them.
func (s *server) hold() (release func()) {
	var held []func()
	s.serve = func(f call.Forwarded, relay func(call.Result)) { held = append(held, func() { s.echo(f, relay) }) }
	return func() {
		s.serve = s.echo
		for _, answer := range held {
			answer()
		}
	}
}

func (s *server) say(o call.Outcome) {
	s.serve = func(_ call.Forwarded, relay func(call.Result)) { relay(call.Result{Outcome: o}) }
}

func TestOnlyTheRequesterAnswers(t *testing.T) {
	w, _, _ := withStream(t)
	for _, s := range w.servers[1:] {
		s.ask("STREAM.PURGE.S", "a")
		s.ask("STREAM.UPDATE.S", "b")
		s.ask("CONSUMER.CREATE.S", "c")
		s.expect(0, "2:a", "3:b", "2:c")
	}
	w.idle()
}

func TestMuteRequestGetsNoAnswer(t *testing.T) {
	w, requester, leader := withStream(t)
	leader.say(call.Muted)
	requester.ask("CONSUMER.RESET.S.C", "")
	w.idle()
}

func TestRequestsWaitForAnElection(t *testing.T) {
	w, requester, _ := withStream(t)
	requester.sync = func(done func(bool)) { done(false) } // the meta group has no leader either
	w.elect(2, 0, 1)
	requester.ask("STREAM.PURGE.S", "a")
	requester.ask("STREAM.PURGE.S", "b")
	requester.expect(leaderTime - moment)
	w.elect(2, 3, 2)
	requester.expect(0, "3:a", "3:b")

	w.elect(2, 0, 2)
	requester.ask("STREAM.PURGE.S", "a")
	requester.ask("STREAM.INFO.S", "b")
	requester.expect(leaderTime+moment, "10008", "10008")
	w.idle()
}

func TestRequestsWaitForAMetaLeader(t *testing.T) {
	w, requester, _ := withStream(t)
	requester.view.SetMeta(assignment.MetaStatus{Since: requester.Now()})
	requester.ask("STREAM.UPDATE.S", "")
	requester.expect(leaderTime - moment)
	requester.expect(2*moment, "10008")
	w.run(leaderlessTime)
	requester.ask("STREAM.UPDATE.S", "")
	requester.expect(0, "10008")
	w.idle()
}

func TestRefusedRequestsAreSentAgainInOrder(t *testing.T) {
	w, requester, leader := withStream(t)
	leader.say(call.NotLeader)
	requester.ask("STREAM.PURGE.S", "a")
	requester.ask("STREAM.PURGE.S", "b")
	requester.expect(moment)
	w.elect(2, 3, 2)
	requester.expect(moment, "3:a", "3:b")

	w.servers[3].say(call.NotLeader)
	requester.ask("STREAM.PURGE.S", "c")
	requester.expect(leaderTime+moment, "10008")
	w.idle()
}

// I2: only a request without an effect survives the end of a leadership.
func TestLeadershipEndsBeforeTheAnswer(t *testing.T) {
	ends := func(name string, want string, end func(*world)) {
		t.Run(name, func(t *testing.T) {
			w, requester, leader := withStream(t)
			late := leader.hold()
			requester.ask("STREAM.PURGE.S", "change")
			requester.ask("STREAM.INFO.S", "read")
			leader.serve = leader.echo
			end(w)
			requester.expect(formerTime+moment, "10008", want)
			if all := slices.Concat(leader.served, w.servers[3].served); !slices.Equal(all, []string{"change", "read", "read"}) {
				t.Fatalf("the leaders have got %q", all)
			}
			late()
			w.idle()
		})
	}
	ends("other leader", "3:read", func(w *world) { w.elect(2, 3, 2) })
	ends("same leader again", "2:read", func(w *world) { w.elect(2, 2, 2) })
	ends("server lost", "3:read", func(w *world) { w.link(1, 2, false); w.elect(2, 3, 2) })
	ends("new connection", "2:read", func(w *world) { w.link(1, 2, false); w.link(1, 2, true) })
}

func TestAnswerOfAFormerLeaderCounts(t *testing.T) {
	w, requester, leader := withStream(t)
	answer := leader.hold()
	requester.ask("STREAM.LEADER.STEPDOWN.S", "a")
	w.elect(2, 3, 2)
	requester.expect(moment)
	answer()
	requester.expect(0, "2:a")
	w.idle()
}

func TestSilentLeaderEndsInAnError(t *testing.T) {
	w, requester, leader := withStream(t)
	leader.hold()
	requester.ask("STREAM.PURGE.S", "")
	requester.ask("STREAM.INFO.S", "")
	requester.expect(answerTime - moment)
	requester.expect(2*moment, "10008", "10008")
	w.idle()
}

// The time limits are for a leader that is missing or silent. A request that only waits for its turn is served.
func TestLongQueueIsServed(t *testing.T) {
	w, requester, _ := withStream(t)
	leader := w.servers[3]
	leader.serve = func(f call.Forwarded, relay func(call.Result)) {
		leader.After(answerTime*2/3, func() { leader.echo(f, relay) })
	}
	election := func() {
		requester.view.SetMeta(assignment.MetaStatus{Since: requester.Now()})
		w.run(moment)
		requester.view.SetMeta(assignment.MetaStatus{Leader: 3})
	}
	requester.view.SetMeta(assignment.MetaStatus{Since: requester.Now()})
	for range 3 * window {
		requester.ask("STREAM.UPDATE.S", "a")
	}
	election()
	w.run(answerTime*4/3 - moment/2) // the second election ends after the second window
	election()
	requester.expect(answerTime, slices.Repeat([]string{"3:a"}, 3*window)...)
	w.idle()
}

func TestRequestForAStoppedStreamGoesToItsMembersInTurn(t *testing.T) {
	w, requester, first := withStream(t)
	w.assign(3, "T", 2, 3)
	w.elect(3, 0, 1)
	requester.view.SetStopped(3, 2, "why")
	requester.ask("CONSUMER.INFO.T.C", "a")
	requester.expect(unsupportedTime - moment) // the other member may take the stream over
	requester.expect(2*moment, "2:a")

	requester.view.SetStopped(3, 3, "why")
	first.say(call.NotLeader)
	requester.ask("CONSUMER.DELETE.T.C", "b")
	requester.expect(moment, "3:b")
	if got := requester.list(0, ""); got != "2 [S@n2] [T]" {
		t.Errorf("the list is %s", got)
	}
	w.idle()
}

// I3.
func TestUnknownStreamNeedsASync(t *testing.T) {
	w := newWorld(t)
	requester := w.servers[1]
	var synced func(bool)
	requester.sync = func(done func(bool)) { synced = done }
	requester.ask("STREAM.INFO.S", "a")
	requester.expect(moment)
	w.assign(2, "S", 2, 1, 3)
	synced(true)
	requester.expect(0, "2:a")

	requester.ask("STREAM.INFO.T", "")
	synced(true)
	requester.expect(0, "absent")
	requester.ask("STREAM.INFO.T", "")
	synced(false)
	requester.expect(0, "10008")
	w.idle()
}

func TestOfflineStream(t *testing.T) {
	w := newWorld(t)
	requester := w.servers[1]
	w.assign(2, "S", 2)
	w.link(1, 2, false)
	for _, subject := range []string{"STREAM.INFO.S", "CONSUMER.INFO.S.C", "CONSUMER.CREATE.S.C", "CONSUMER.INFO.S.CREATE"} {
		requester.ask(subject, "")
	}
	requester.expect(offlineTime+moment, "10118", "10119", "10118", "10119")
	requester.ask("STREAM.INFO.S", "")
	requester.expect(0, "10118")
	w.link(1, 3, false)
	w.link(1, 3, true) // as after a start
	requester.ask("STREAM.INFO.S", "a")
	w.link(1, 2, true)
	requester.expect(0, "2:a")
	w.idle()
}

// I4.
func TestAnswerWaitsForViewAndInterest(t *testing.T) {
	w, requester, _ := withStream(t)
	head := assignment.Delta{Head: &assignment.Head{Revision: 5}}
	w.servers[3].view.Apply(head)
	requester.ask("STREAM.CREATE.S", "a")
	requester.expect(moment)
	requester.view.Apply(head)
	requester.deaf = true
	requester.expect(moment)
	requester.deaf = false
	requester.expect(settleInterval, "3:a")

	requester.deaf = true
	requester.ask("STREAM.CREATE.S", "b")
	requester.expect(settleTime+moment, "3:b")
	w.idle()
}

// I5, and the bounds.
func TestSlowStreamFillsOnlyItsOwnQueue(t *testing.T) {
	w, requester, leader := withStream(t)
	w.assign(3, "T", 3, 1, 2)
	answer := leader.hold()
	var want []string
	for i := 1; i <= requestsMax; i++ {
		if full := requester.ask("STREAM.MSG.GET.S", fmt.Sprint("m", i)) == port.TakenFull; full != (i == requestsMax) {
			t.Fatalf("request %d: full is %t", i, full)
		}
		want = append(want, fmt.Sprint("2:m", i))
	}
	requester.ask("STREAM.INFO.T", "a")
	requester.expect(0, "3:a")

	requester.slowLoop = true
	answer()
	requester.expect(moment, want[:window]...)
	if len(leader.served) != window || requester.rooms != 0 {
		t.Fatalf("the leader has got %d requests before the loop has delivered an answer", len(leader.served))
	}
	requester.slowLoop = false
	for _, done := range requester.undeliver {
		done()
	}
	requester.expect(0, want[window:]...)
	if requester.rooms != 1 {
		t.Fatalf("clients were released %d times", requester.rooms)
	}
	w.idle()
}

// I5.
func TestSlowChangesFillOnlyTheQueueOfTheirAccount(t *testing.T) {
	w, requester, _ := withStream(t)
	metaLeader := w.servers[3]
	answer := metaLeader.hold()
	for range window {
		requester.ask("STREAM.UPDATE.S", "a")
	}
	metaLeader.serve = metaLeader.echo
	requester.account = directory.New("", nil).NewAccount(otherAccount{requester})
	requester.ask("STREAM.UPDATE.S", "b")
	requester.expect(settleTime+moment, "3:b")
	answer()
	requester.expect(0, slices.Repeat([]string{"3:a"}, window)...)
	w.idle()
}

type otherAccount struct{ *server }

func (otherAccount) Name() string { return "B" }

func TestLargeMessagesPassAFullLane(t *testing.T) {
	w, requester, leader := withStream(t)
	body := strings.Repeat("0123456789abcde", peers.FrameBytesMax/14)
	leader.frames = 3
	requester.ask("STREAM.INFO.S", body)
	requester.ask("STREAM.INFO.S", "small")
	requester.expect(moment)
	leader.frames = -1
	leader.router.Room(1, peers.LaneRequests)
	requester.expect(0, "2:"+body, "2:small")
	w.idle()
}

func TestAnswersForASlowPeerAreBounded(t *testing.T) {
	w, requester, leader := withStream(t)
	large := make([]byte, 8<<20)
	leader.frames = 0
	leader.serve = func(_ call.Forwarded, relay func(call.Result)) {
		relay(call.Result{Outcome: call.Succeeded, Body: large})
	}
	for range 12 {
		requester.ask("STREAM.PURGE.S", "")
	}
	if n := leader.router.channels[1].bytes.Load(); n > leader.router.config.Memory.Heap()/8 {
		t.Fatalf("%d bytes wait", n)
	}
	w.link(1, 2, false)
	requester.expect(0, slices.Repeat([]string{"10008"}, 12)...)
	w.idle()
}

// list returns the total, the streams with their leaders, and the missing streams.
func (s *server) list(d time.Duration, request string) string {
	s.w.t.Helper()
	s.ask("STREAM.LIST", request)
	s.w.run(d)
	var r api.StreamListResponse
	if len(s.answers) != 1 || json.Unmarshal([]byte(s.answers[0]), &r) != nil {
		s.w.t.Fatalf("answers: %q", s.answers)
	}
	s.answers = nil
	var streams []string
	for _, info := range r.Streams {
		streams = append(streams, info.Config.Name+"@"+info.Cluster.Leader)
	}
	return fmt.Sprint(r.Total, streams, r.Missing)
}

func TestLists(t *testing.T) {
	w, requester, _ := withStream(t)
	w.assign(3, "R", 3)
	w.assign(4, "Q", 1, 2)
	w.assign(5, "T", 2)
	check := func(d time.Duration, request, want string) {
		t.Helper()
		if got := requester.list(d, request); got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
	check(0, "", "4 [Q@n1 R@n3 S@n2 T@n2] []")
	check(0, `{"offset":3}`, "4 [T@n2] []")
	check(0, `{"offset":-1,"subject":"s.x"}`, "1 [S@n2] []")
	check(0, `{"offset":9}`, "4 [] []")

	w.servers[3].mute = true
	check(listTime+moment, "", "4 [Q@n1 R@ S@n2 T@n2] [R]")
	w.servers[3].mute = false

	w.link(1, 2, false)
	requester.After(moment, func() { requester.view.SetLeader(2, 3, 2, 2) })
	check(2*moment, "", "4 [Q@ R@n3 S@n3 T@] [Q T]")
	check(0, "", "4 [Q@ R@n3 S@n3 T@] [Q T]") // streams without a majority cause no wait

	for id := range assignment.ID(300) {
		w.assign(10+id, fmt.Sprintf("Z%03d", id), 3)
	}
	if page := requester.list(0, ""); strings.Count(page, "@") != api.ListLimit || !strings.HasPrefix(page, "304 ") {
		t.Errorf("first page: %s", page)
	}
	w.idle()
}

func TestAskCurrent(t *testing.T) {
	w := newWorld(t)
	check := func(d time.Duration, want ...assignment.ID) {
		t.Helper()
		var got [][]assignment.ID
		w.servers[1].router.AskCurrent(func(c Confirmations) {
			got = append(got, slices.Sorted(maps.Keys(c.Current)))
			if len(c.From) != len(want) {
				t.Errorf("answers from %v", c.From)
			}
		})
		w.run(d)
		if len(got) != 1 || !slices.Equal(got[0], want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
	check(0, 20, 30)
	w.servers[2].mute = true
	check(currentTime, 30)

	for id := range assignment.ID(currentStreams) {
		w.assign(100+id, fmt.Sprint("S", id), 1)
	}
	answered := false
	w.servers[1].router.AskCurrent(func(Confirmations) { answered = true })
	for _, want := range []bool{false, true} {
		w.run(currentTime)
		if answered != want {
			t.Fatalf("with many streams, the end of the wait is %v", answered)
		}
	}
	w.idle()
}

func FuzzFrames(f *testing.F) {
	for k := range kind(7) {
		m := &message{kind: k, outcome: call.Succeeded, id: 8, account: "A", Subject: "s", Body: []byte(`["S"]`)}
		frame := appendFrame(nil, m.encode(), 0)
		f.Add(frame, frame[:len(frame)-3])
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		w, requester, leader := withStream(t)
		leader.hold()
		requester.ask("STREAM.PURGE.S", "") // the first attempt has id 8
		for _, frame := range [][]byte{first, second} {
			_ = requester.router.Receive(2, peers.LaneRequests, frame)
		}
		w.run(0)
		w.link(1, 2, false)
		if len(requester.answers) > 1 || requester.router.Pending() != 0 {
			t.Fatalf("answers %q, %d pending", requester.answers, requester.router.Pending())
		}
	})
}

func TestAnsweredRequestsShareFewTimers(t *testing.T) {
	w, requester, _ := withStream(t)
	const requests = 100
	timers := map[time.Duration]bool{}
	for range requests {
		requester.ask("CONSUMER.CREATE.S", "a")
		for _, timer := range w.timers {
			timers[timer.at] = true
		}
		requester.expect(pollInterval, "2:a")
	}
	if len(timers) > requests/10 {
		t.Errorf("%d timers for %d requests", len(timers), requests)
	}
	w.idle()
}
