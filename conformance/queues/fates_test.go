package queues

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A fate is one event in the table of docs/queues.md. Before it, the message r is returned to its consumer, t is a dead letter in the
// target, and the dead letter of w waits.
type fate struct {
	name      string
	retention string // of the origin; "": workqueue
	event     func(*site)
	survivors string
	logged    string // pattern of a warning; "": none is needed
	counter   string // a metric and its value; "": none is needed
}

const (
	lettersOff = `"metadata":{"peregrine.dead_letters":"false"}`
	tooSmall   = `"max_msg_size":800` // for the dead letter of w
	lost       = "consumer_dead_letters_lost_total "
	discarded  = "dead_letters_discarded_total "
)

func request(endpoint, body string) func(*site) { return func(s *site) { s.api(endpoint, body) } }

var fates = []fate{
	{"an update omits the setting", "", func(s *site) {
		s.consumer(`"metadata":{"team":"x"}`)
		s.reply(s.take("r1")["r1"], "+TERM")
		s.letter(3)
	}, "r t w", "", ""},
	{"an update removes the setting", "", func(s *site) {
		s.consumer(`"metadata":{"peregrine.dead_letters":""}`)
		s.reply(s.take("r1")["r1"], "+TERM")
		s.letter(3)
	}, "r t w", "", ""},
	{"an update turns it off", "", func(s *site) { s.consumer(lettersOff) }, "r t", "lost 1 dead letters: the setting was turned", lost + "1"},
	{"a returned message fails while it is off", "", func(s *site) {
		s.consumer(lettersOff)
		s.reply(s.take("r1")["r1"], "+TERM")
	}, "t", "", lost + "2"},
	{"an update of the filter", "", func(s *site) { s.consumer(letters + `,"filter_subject":"s.x"`) }, "r t w", "", ""},
	{"an update of the filter, with interest", "interest", func(s *site) {
		s.refused(s.tryConsumer("S.C", letters+`,"filter_subject":"s.x"`), 10012, "while dead letters wait")
	}, "r t w", "", ""},
	{"a removal outside the new filter", "", func(s *site) {
		s.consumer(letters + `,"filter_subject":"s.x"`)
		s.api("STREAM.MSG.DELETE.S", `{"seq":3}`)
	}, "r t", "lost 1 dead letters: the stream has removed", lost + "1"},
	{"a reset", "", request("CONSUMER.RESET.S.C", ""), "r t w", "", ""},
	{"a reset to a later message", "", request("CONSUMER.RESET.S.C", `{"seq":4}`), "r t", "lost 1 dead letters: a reset", lost + "1"},
	{"the deletion of the consumer", "", request("CONSUMER.DELETE.S.C", ""), "r t w", "", ""},
	{"the deletion of the consumer, with interest", "interest", func(s *site) {
		s.refused(s.ask("CONSUMER.DELETE.S.C", ""), 10051, "the only copies")
	}, "r t w", "", ""},
	{"the deletion of a consumer whose setting is off", "", func(s *site) {
		s.consumer(lettersOff)
		s.api("CONSUMER.DELETE.S.C", "")
	}, "t", "lost 1 dead letters and returned messages: it was deleted", discarded + "1"},
	{"the expiry of the consumer", "", func(s *site) {
		s.updateTarget("")
		s.consumer(letters + `,"inactive_threshold":1000000`)
		harness.Poll(s.T, "the end of the consumer", func() bool { return s.ask("CONSUMER.INFO.S.C", "").Error != nil })
	}, "r t w", "", ""},
	{"a purge of the origin", "", request("STREAM.PURGE.S", ""), "r t", "lost 1 dead letters: the stream has removed", lost + "1"},
	{"a limit of the origin", "", func(s *site) {
		s.api("STREAM.UPDATE.S", s.streamConfig("S", "s.>", `"retention":"workqueue","max_bytes":100`))
	}, "r t", "lost 1 dead letters: the stream has removed", lost + "1"},
	{"the deletion of the origin", "", request("STREAM.DELETE.S", ""), "t", "lost 2 dead .*: its stream was deleted", discarded + "2"},
	{"a purge of the target", "", request("STREAM.PURGE.DLQ", ""), "r w", "lost 1 dead letters: it was purged", discarded + "1"},
	{"a limit of the target", "", func(s *site) {
		s.updateTarget(tooSmall + `,"max_age":100000000,"duplicate_window":100000000`)
		s.logs(`\[WRN\].*removes dead letters after its max_age`)
	}, "r w", "lost 1 dead letters: its limits", discarded + "1"},
	{"the deletion of the target", "", request("STREAM.DELETE.DLQ", ""), "r w", "lost 1 dead letters: it was deleted", discarded + "1"},
	{"a kill", "", func(s *site) {
		s.single.Kill()
		*s = *aloneIn(s.T, s.dir)
	}, "r t w", "", ""},
	{"a restore of the origin", "", func(s *site) { s.restore("S") }, "r t w", "", ""},
	{"a restore without consumers", "", func(s *site) { s.restore("S", "--no-consumers") }, "t w", "a backup without consumers lacks", ""},
	{"a restore of the target", "", func(s *site) { s.restore("DLQ") }, "r t w", "", ""},
}

func (s *site) updateTarget(more string) {
	s.Helper()
	s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", more))
}

// restore replaces a stream by its backup.
func (s *site) restore(stream string, flags ...string) {
	backup := filepath.Join(s.TempDir(), "backup")
	harness.Nats(s.T, s.single, append([]string{"stream", "backup", stream, backup, "--no-progress"}, flags...)...)
	s.api("STREAM.DELETE."+stream, "")
	harness.Nats(s.T, s.single, "stream", "restore", backup, "--no-progress")
}

func (f *fate) meet(s *site) {
	retention := `"retention":"workqueue"`
	if f.retention != "" {
		retention = fmt.Sprintf(`"retention":%q`, f.retention)
	}
	s.stream(retention)
	s.target(tooSmall)
	s.consumer(letters)
	for i, word := range []string{"r1", "t1", "w" + strings.Repeat("1", 1000)} {
		s.publish(word)
		s.reply(s.take(word)[word], "+TERM")
		if i < 2 {
			s.letter(uint64(i + 1))
		}
	}
	s.same("redrive", s.redrive(`{"seq":1}`), "1 0")
	s.becomes("pending messages", func() string { return fmt.Sprint(s.api("CONSUMER.INFO.S.C", "").NumAckPending) }, "1")

	f.event(s)
	if f.logged != "" {
		s.logs(`\[WRN\].*` + f.logged)
	}
	if name, value, ok := strings.Cut(f.counter, " "); ok {
		s.becomes(name, s.pages("/metrics", `(?m)^peregrine_`+name+`(?:\{.*\})? (\S+)$`), value)
	}
	s.ask("STREAM.CREATE.S", s.streamConfig("S", "s.>", retention))
	s.ask("STREAM.CREATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", ""))
	s.updateTarget("")
	s.consumer(letters)
	s.same("survivors", s.drain(), f.survivors)
}

// drain works off the consumer and the target, and returns the first dead letters of the payloads.
func (s *site) drain() string {
	seen := map[string]bool{}
	harness.Poll(s.T, "an idle consumer", func() bool {
		info := s.api("CONSUMER.INFO.S.C", "")
		for range info.NumPending {
			m := harness.Value(s.nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience))
			seen[string(m.Data[:1])] = true
			s.ack(m)
		}
		return s.redrive("") == "0 0" && info.NumPending == 0 && info.NumAckPending == 0
	})
	return strings.Join(slices.Sorted(maps.Keys(seen)), " ")
}

// The tests in state_test.go have moves, changes of the leader, migrations and exports.
func TestFatesOfDeadLetters(t *testing.T) {
	t.Parallel()
	for _, f := range fates {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			f.meet(alone(t))
		})
	}
	t.Run("the deletion of a replicated consumer", func(t *testing.T) {
		t.Parallel()
		fates[slices.IndexFunc(fates, func(f fate) bool { return f.name == "the deletion of the consumer" })].meet(
			clustered(t, harness.ClusterOptions{}))
	})
}

// The refusal has no counts, because "remaining": 0 would end the loop of a client.
func TestSecondTryIntoMemoryIsRefused(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.target("")
	for i, origin := range [][2]string{{"", `,"mem_storage":true`}, {`"storage":"memory"`, ""}} {
		s.stream(origin[0])
		s.consumer(letters + origin[1])
		s.publish("a1")
		s.reply(s.take("a1")["a1"], "+TERM")
		s.letter(uint64(i + 1))
		var members map[string]json.RawMessage
		harness.Must(s, json.Unmarshal(harness.Value(s.nc.Request("$JS.API.CONSUMER.REDRIVE.S.C", nil, harness.Patience)).Data, &members))
		s.same("members", slices.Sorted(maps.Keys(members)), "[error type]")
		s.refused(s.ask("CONSUMER.REDRIVE.S.C", ""), 10051, "in memory")
		s.same("letters", s.streamState("DLQ")(), fmt.Sprintf("messages %d, last %d", i+1, i+1))
		s.api("STREAM.DELETE.S", "")
	}
}
