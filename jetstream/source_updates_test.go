package jetstream

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
)

// alias makes the API answer under another prefix, too.
func (c *testCore) alias(prefix string) {
	c.namespace.listen(testListener{pattern: prefix + ".>", client: func(m *testMessage) {
		var lines []string
		if m.Header != "" {
			lines = strings.Split(strings.TrimSpace(m.Header), "\r\n")[1:]
		}
		if !c.mute.Load() {
			c.publish(0, api.Prefix+strings.TrimPrefix(m.To, prefix), m.Reply, m.Payload, lines...)
		}
	}})
}

// aliasWithout is like alias, but requests and answers lose the headers that begin with some texts. Without its identity,
// a stream that is created again looks like one that has gone back.
func (c *testCore) aliasWithout(prefix string, headers ...string) {
	pass := func(m *testMessage, to, reply string) {
		lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(m.Header), "\r\n")[1:], func(line string) bool {
			return slices.ContainsFunc(headers, func(h string) bool { return strings.HasPrefix(line, h) })
		})
		c.publish(0, to, reply, m.Payload, lines...)
	}
	c.namespace.listen(testListener{pattern: prefix + ".>", client: func(m *testMessage) {
		pass(m, api.Prefix+strings.TrimPrefix(m.To, prefix), strings.TrimSuffix("answer."+m.Reply, "."))
	}})
	c.namespace.listen(testListener{pattern: "answer.>", client: func(m *testMessage) { pass(m, strings.TrimPrefix(m.To, "answer."), "") }})
}

// reboot restarts JetStream without its subscriptions, like a new process. Its requests are not lost any more.
func (c *testCore) reboot(disk vfs.FS) {
	c.exit()
	c.mute.Store(false)
	c.start(disk)
}

// exit stops JetStream and removes its subscriptions.
func (c *testCore) exit() {
	c.stop()
	c.namespace.mu.Lock()
	maps.DeleteFunc(c.namespace.listeners, func(_ int, l testListener) bool { return l.receiver != nil })
	c.namespace.mu.Unlock()
}

func (c *testCore) payloads(stream string) (list []string) {
	c.t.Helper()
	state := c.until(stream, func(*api.StreamInfo) bool { return true }).State
	for seq := max(state.FirstSeq, 1); seq <= state.LastSeq; seq++ {
		var r api.MsgGetResponse
		if c.call("STREAM.MSG.GET."+stream, &api.MsgGetRequest{Seq: seq}, &r) == nil {
			list = append(list, string(r.Message.Data))
		}
	}
	return list
}

// sourceConsumers returns the durable consumers that mirrors and sources have on a stream.
func (c *testCore) sourceConsumers(stream string) []string {
	c.t.Helper()
	var r api.ConsumerNamesResponse
	c.succeeds(c.call("CONSUMER.NAMES."+stream, nil, &r))
	return slices.DeleteFunc(r.Consumers, func(name string) bool { return !strings.HasPrefix(name, "JS_") })
}

func following(i *api.StreamInfo) bool {
	return !slices.ContainsFunc(append(i.Sources, i.Mirror), func(s *api.StreamSourceInfo) bool { return s != nil && s.Active < 0 })
}

// sourceUpdate is one row of the table of updates. The origin gets the messages 1 to 10. From 3 on, the odd ones have the
// subject a; all others have b. The source begins after 2, its stream is full after 4, and the update comes after 8.
type sourceUpdate struct {
	field         string
	before, after string // sources, separated by semicolons, see cell.sources; after has one update for each part between bars
	first         int    // number of messages before the update
	want          string
}

var sourceUpdates = []sourceUpdate{
	{"filter_subject wider", "filter=a", "filter=*", 1, "3 1 2 4 5 6 7 8 9 10"},
	{"filter_subject narrower", "", "filter=a", 4, "1 2 3 4 5 7 9"},
	{"filter_subject other", "filter=a", "filter=b", 1, "3 1 2 4 6 8 10"},
	{"filter_subject removed", "filter=a", "", 1, "3 1 2 4 5 6 7 8 9 10"},
	{"filter_subject split", "", "filter=a;filter=b", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"filter_subject merged", "filter=a;filter=b", "", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"subject_transforms", "move=x", "move=y", 1, "3 5 7 9"},
	{"filter to transform", "filter=a", "move=y", 1, "3 5 7 9"},
	{"opt_start_seq lower", "seq=3", "seq=2", 2, "3 4 2 5 6 7 8 9 10"},
	{"opt_start_seq higher", "", "seq=7", 4, "1 2 3 4 7 8 9 10"},
	{"opt_start_seq passed", "", "seq=2", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"opt_start_time earlier", "time=2", "time=1", 3, "2 3 4 1 5 6 7 8 9 10"},
	{"opt_start_time later", "", "time=7", 4, "1 2 3 4 7 8 9 10"},
	{"external.api", "api=one", "api=two", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"external added", "", "api=two", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"external.deliver", "api=one deliver=x", "api=one deliver=y", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"consumer added", "filter=a", "consumer=right", 1, "3 5 7 9"},
	{"consumer removed", "consumer=right", "filter=a", 1, "3 5 7 9"},
	{"consumer.deliver_subject", "consumer=wrong", "consumer=right", 0, "3 5 7 9"},
	{"name", "filter=a", "other=", 1, "3 other"},
	{"second source", "filter=a", "filter=a;filter=b", 1, "1 2 3 4 5 6 7 8 9 10"},
	{"wider later", "filter=a", "none=|", 1, "3 1 2 4 5 6 7 8 9 10"},
	{"narrower later", "", "none=|filter=a", 4, "1 2 3 4 5 7 9"},
	{"split later", "", "none=|filter=a|filter=a;filter=b", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"merged later", "filter=a;filter=b", "filter=a|", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"opt_start_seq lower later", "seq=3", "none=|filter=* seq=2", 2, "3 4 2 5 6 7 8 9 10"},
	{"mirror to two sources", "mirror=", "filter=a|filter=a;filter=b", 4, "1 2 3 4 5 6 7 8 9 10"},
	{"mirror to source", "mirror=", "", 4, "1 2 3 4 5 6 7 8 9 10"},
}

// cell is a row of the table for one kind of origin.
type cell struct {
	sourceUpdate
	*testCore
	origin    string
	retention api.Retention
	config    api.StreamConfig // of the stream that copies
	times     map[string]time.Time
}

func (c *cell) send(from, to int) {
	for n := from; n <= to; n++ {
		subject := ".b"
		if n >= 3 && n%2 == 1 {
			subject = ".a"
		}
		c.ask(c.origin+subject, strconv.Itoa(n))
		if strings.HasPrefix(c.field, "opt_start_time") { // a message has the time at which its step began
			c.until(c.origin, func(i *api.StreamInfo) bool { c.times[strconv.Itoa(n)] = i.State.LastTime; return true })
		}
	}
}

// sources configures the sources that a text describes.
func (c *cell) sources(text string) {
	c.config.Sources, c.config.Mirror = nil, nil
	for one := range strings.SplitSeq(text, ";") {
		s := &api.StreamSource{Name: c.origin}
		c.config.Sources = append(c.config.Sources, s)
		for setting := range strings.FieldsSeq(one) {
			switch key, value, _ := strings.Cut(setting, "="); key {
			case "filter":
				s.FilterSubject = c.origin + "." + value
			case "move":
				s.SubjectTransforms = []api.SubjectTransform{{Source: c.origin + ".a", Destination: value}}
			case "seq":
				s.OptStartSeq, _ = strconv.ParseUint(value, 10, 64)
			case "time":
				at := c.times[value]
				s.OptStartTime = &at
			case "api":
				s.External = &api.ExternalStream{APIPrefix: "$JS." + value + ".API"}
			case "deliver":
				s.External.DeliverPrefix = value
			case "consumer":
				s.Consumer = &api.SourceConsumer{Name: "GIVEN", DeliverSubject: value + "." + c.origin}
			case "other":
				s.Name = "OTHER"
			case "none":
				c.config.Sources = nil
			case "mirror":
				c.config.Sources, c.config.Mirror = nil, s
			}
		}
	}
}

func (c *cell) begin() {
	c.create(api.StreamConfig{Name: c.origin, Subjects: []string{c.origin + ".*"}, Retention: c.retention})
	if c.retention == api.RetentionInterest { // only the source keeps the subject a
		c.consumer(c.origin, "KEEPER", api.ConsumerConfig{Durable: "KEEPER", AckPolicy: api.AckExplicit, FilterSubject: c.origin + ".b"})
	}
	if strings.HasPrefix(c.field, "consumer") {
		c.must("CONSUMER.CREATE."+c.origin+".GIVEN", &api.CreateConsumerRequest{Stream: c.origin, Config: api.ConsumerConfig{
			Durable: "GIVEN", AckPolicy: api.AckFlowControl, FilterSubject: c.origin + ".a", DeliverSubject: "right." + c.origin}})
	}
	c.send(1, 2)
	c.sources(c.before)
	c.create(c.config)
}

func (c *cell) check() {
	want := strings.Fields(c.want)
	c.until(c.config.Name, func(i *api.StreamInfo) bool {
		return slices.Contains(c.payloads(i.Config.Name), want[len(want)-1]) && i.State.Msgs >= uint64(len(want))
	})
	got := c.payloads(c.config.Name)
	if strings.Contains(c.before+c.after, ";") { // two sources have no common order
		slices.Sort(got)
		slices.Sort(want)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("%s, %v: the stream has %v, want %v", c.field, c.retention, got, want)
	}
	durable := 0
	for _, s := range c.config.Sources {
		if s.Name == c.origin && s.Consumer == nil && c.retention != api.RetentionLimits {
			durable++
		}
	}
	c.eventually(fmt.Sprintf("%s, %v: the origin has %d consumers", c.field, c.retention, durable), func() bool {
		return len(c.sourceConsumers(c.origin)) == durable
	})
}

// Each field of a source changes while its origin has a backlog. Nothing is lost or copied twice, and no consumer stays behind.
// That also holds if the origin is out of reach during the update, and the server restarts before it is back.
func TestSourceUpdates(t *testing.T) {
	for _, away := range []bool{false, true} {
		core, disk := newTestCore(t, 2), simfs.NewMem()
		core.start(disk)
		core.alias("$JS.one.API")
		core.alias("$JS.two.API")
		core.create(api.StreamConfig{Name: "OTHER"})
		core.ask("OTHER", "other")
		var cells []*cell
		for n, row := range sourceUpdates {
			for _, retention := range []api.Retention{api.RetentionLimits, api.RetentionInterest, api.RetentionWorkQueue} {
				if retention == api.RetentionInterest && strings.Contains(row.after, "none=") {
					continue // without a source, the origin drops its backlog
				}
				origin := fmt.Sprintf("O%d_%d", n, retention)
				cells = append(cells, &cell{row, core, origin, retention, api.StreamConfig{Name: "ALL" + origin}, map[string]time.Time{}})
			}
		}
		each := func(step func(*cell)) {
			for _, c := range cells {
				step(c)
			}
		}
		each((*cell).begin)
		each(func(c *cell) {
			c.until(c.config.Name, following)
			c.send(3, 4)
			c.until(c.config.Name, func(i *api.StreamInfo) bool { return i.State.Msgs == uint64(c.first) })
			c.config.Discard, c.config.MaxMsgs = api.DiscardNew, int64(c.first)
			c.must("STREAM.UPDATE."+c.config.Name, &c.config)
			c.send(5, 8)
		})
		core.mute.Store(away)
		each(func(c *cell) {
			updates := strings.Split(c.after, "|")
			for n, text := range updates {
				c.sources(text)
				if n == len(updates)-1 {
					c.config.MaxMsgs = -1
				}
				c.must("STREAM.UPDATE."+c.config.Name, &c.config)
			}
		})
		if away {
			core.reboot(disk)
		}
		each(func(c *cell) {
			c.until(c.config.Name, following)
			c.send(9, 10)
		})
		each((*cell).check)
		core.stop()
	}
}

// A source is removed, and its origin gives the same sequences to other messages. Another source then passes these sequences.
// The source that replaces both copies each new message once.
func TestRemovedSourceHidesNoNewMessages(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"created again", "gone back", "gone back without bookmarks"} {
		for _, last := range []string{"", "filter=a"} {
			t.Run(how+" "+last, func(t *testing.T) {
				t.Parallel()
				hidesNoNewMessages(t, how, last)
			})
		}
	}
}

func hidesNoNewMessages(t *testing.T, how, last string) {
	c := &cell{testCore: newTest(t), origin: "O", config: api.StreamConfig{Name: "ALL"}}
	switch how {
	case "created again":
		c.aliasWithout("$JS.one.API", "Peregrine-Bookmark")
	case "gone back":
		c.aliasWithout("$JS.one.API", "Nats-Stream-Identity")
	default:
		c.aliasWithout("$JS.one.API", "Nats-Stream-Identity", "Peregrine-")
	}
	update := func(text string) {
		c.sources(text)
		c.must("STREAM.UPDATE.ALL", &c.config)
	}
	o := api.StreamConfig{Name: "O", Subjects: []string{"O.*"}}
	c.create(o)
	c.create(c.config)
	c.storeAll("O.a", "old1 old2")
	update("api=one filter=a")
	c.comesToHold("ALL", "old1 old2")
	update("none=")
	c.must("STREAM.DELETE.O", nil)
	c.create(o)
	c.storeAll("O.a", "a1 a2")
	c.storeAll("O.b", "b3")
	update("api=one filter=b")
	c.comesToHold("ALL", "old1 old2 b3")
	update("api=one " + last)
	c.storeAll("O.a", "a4")
	c.comesToHold("ALL", "old1 old2 b3 a1 a2 a4")
}

// TestKeptClaims opens a directory with a source whose claim the origin has yet to confirm. With -keep, it writes another such directory.
func TestKeptClaims(t *testing.T) {
	t.Parallel()
	if *keepFormat != "" {
		keepClaims(t, "testdata/claims-"+*keepFormat+".zip")
	}
	c := newTestCore(t, 2)
	c.start(unpack(t, "testdata/claims-v1.zip"))
	c.comesToHold("ALL", "3 1 2 4")
	c.stop()
}

func keepClaims(t *testing.T, file string) {
	c := &cell{testCore: newTestCore(t, 2), origin: "O", config: api.StreamConfig{Name: "ALL"}, times: map[string]time.Time{}}
	disk := simfs.NewMem()
	c.start(disk)
	c.before = "filter=a"
	c.begin()
	c.send(3, 4)
	c.comesToHold("ALL", "3")
	c.mute.Store(true)
	for _, text := range []string{"none=", ""} {
		c.sources(text)
		c.must("STREAM.UPDATE.ALL", &c.config)
	}
	c.stop()
	if err := os.WriteFile(file, pack(t, disk), 0o644); err != nil {
		t.Fatal(err)
	}
}

// No field of a mirror can change, so the update is refused and not ignored.
func TestMirrorUpdatesAreRefused(t *testing.T) {
	c := &cell{testCore: newTest(t), origin: "O", config: api.StreamConfig{Name: "M"}, times: map[string]time.Time{"1": time.Now()}}
	c.sources("mirror= api=one")
	c.create(c.config)
	for _, change := range []string{"filter=a", "move=x", "seq=2", "time=1", "api=two", "deliver=x", "consumer=right", "other="} {
		c.sources("mirror= api=one " + change)
		if err := c.call("STREAM.UPDATE.M", &c.config, nil); err == nil || err.Code != api.ErrStreamMirrorNotUpdatable {
			t.Errorf("%s: %v", change, err)
		}
	}
}
