package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// TestHistoryGivesTheSameAnswers plays a random history twice: on an undisturbed server, and on servers that restart, elect leaders,
// scale, move and restore the stream between any two requests. All answers must be equal.
func TestHistoryGivesTheSameAnswers(t *testing.T) {
	first := seeds.Of(t, 1)
	began := time.Now()
	for seed := first; seed-first < cmp.Or(*runs, seeds.Count[uint64](6, 24)); seed++ {
		if t.Failed() || (*duration > 0 && time.Since(began) > *duration) {
			return
		}
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			calm := playHistory(t, seed, 1, nil)
			playHistory(t, seed, []int{1, 4, 4}[seed%3], calm)
		})
	}
}

const (
	historySteps = 60
	historyKeys  = 3
	// tokenTTL is the TTL of a burst of messages, and tokenBurst is more than the server expires or reports in one step.
	tokenTTL   = 10 * time.Second
	tokenBurst = 4500
)

// A historyRun is a random sequence of requests to the bucket S and its consumer C. S has the sources A and B, and R republishes into it.
type historyRun struct {
	*scene
	requests virtual.Random // the same in both runs
	events   virtual.Random
	want     []string // the answers of the undisturbed run; nil in that run
	answers  []string
	story    []string // answers and events

	depth, replicas int
	placement       string
	filter          string
	victims         []uint64
	fences          int
}

// playHistory returns the answers. With want, it disturbs the servers and compares the answers.
func playHistory(t *testing.T, seed uint64, servers int, want []string) []string {
	c := newScene(seed)
	h := &historyRun{scene: c, requests: c.Random("requests"), events: c.Random("events"), want: want, replicas: 1, filter: "S.k.0"}
	settings := node.Draw(c.Random("settings"), servers)
	settings.SyncInterval = 0
	settings.Cipher = store.NoCipher // so that a message can be damaged alone
	settings.LogSegments = 256
	failure := c.Run(func() {
		c.network = node.NewNetwork(c.Scheduler)
		for i := range servers {
			settings.Tags = nil
			for other := range servers {
				if other != i {
					settings.Tags = append(settings.Tags, fmt.Sprint("not-n", other+1))
				}
			}
			c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
		}
		c.Sleep(5 * time.Second)
		h.play()
		for _, n := range c.nodes {
			n.ShutDown()
		}
	})
	if failure != nil {
		t.Fatalf("%v\n%s\nrepeat it with: make sim KIND=history SEED=%d SEQUENCES=1\n%s", failure, strings.Join(h.story, "\n"), seed,
			strings.Join(c.log[max(len(c.log)-20, 0):], ""))
	}
	return h.answers
}

func (h *historyRun) play() {
	h.depth = virtual.Pick(h.requests, 1, 1, 3)
	for _, origin := range []string{"A", "B"} {
		h.call("STREAM.CREATE."+origin, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.>"],"duplicate_window":3600000000000}`, origin), nil)
	}
	h.call("STREAM.CREATE.R", `{"name":"R","subjects":["R.>"],"duplicate_window":3600000000000,"republish":{"src":"R.>","dest":"S.>"}}`, nil)
	h.call("STREAM.CREATE.S", h.config(), nil)
	h.configureConsumer(time.Hour)
	steps := []func(){h.put, h.put, h.put, h.copy, h.copy, h.copy, h.copy, h.fetch, h.fetch, h.fetch, h.refilter, h.refilter, h.shortenAckWait,
		h.remove, h.look, h.look}
	rare := map[int]func(){}
	for _, step := range []func(){h.damage, h.damage, h.expire} {
		rare[h.requests.IntN(historySteps)] = step
	}
	for i := range historySteps {
		if step := rare[i]; step != nil {
			step()
		}
		if h.events.Percent(20) {
			h.disturb(0, func() {})
		}
		virtual.Pick(h.requests, steps...)()
	}
	h.look()
}

func (h *historyRun) config() string {
	source := `{"name":%q,"subject_transforms":[{"src":"%[1]s.>","dest":"S.>"}]}`
	return fmt.Sprintf(`{"name":"S","subjects":["S.>"],"num_replicas":%d,"max_msgs_per_subject":%d,"duplicate_window":3600000000000,`+
		`"allow_direct":true,"allow_rollup_hdrs":true,"allow_msg_ttl":true,"subject_delete_marker_ttl":%d,"sources":[%s,%s]%s}`,
		h.replicas, h.depth, tokenTTL, fmt.Sprintf(source, "A"), fmt.Sprintf(source, "B"), h.placement)
}

// note records an answer, and compares it with the undisturbed run.
func (h *historyRun) note(format string, args ...any) {
	answer := fmt.Sprintf(format, args...)
	h.story = append(h.story, answer)
	if h.want != nil {
		i := len(h.answers)
		h.require(answer == h.want[i], "got %q, but the undisturbed server has answered %q", answer, h.want[i])
	}
	h.answers = append(h.answers, answer)
}

// historyAnswer has the members of all responses that the history compares.
type historyAnswer struct {
	Error     *api.Error
	Seq       uint64
	Duplicate bool
	Purged    uint64
	Message   api.StoredMsg
}

func (a historyAnswer) String() string {
	if a.Error != nil {
		return fmt.Sprintf("error %d", a.Error.Code)
	}
	return fmt.Sprintf("%d %q duplicate=%v purged=%d", a.Seq+a.Message.Sequence, a.Message.Data, a.Duplicate, a.Purged)
}

// ask repeats a request while the stream is unavailable.
func (h *historyRun) ask(to, header, body string) (answer node.Message, decoded historyAnswer) {
	m := node.Message{To: to, Payload: []byte(body)}
	if header != "" {
		m.Header = []byte("NATS/1.0\r\n" + header + "\r\n\r\n")
	}
	h.await(func() (problem string) {
		answer, problem = h.try(m, nil)
		decoded = historyAnswer{}
		_ = json.Unmarshal(answer.Payload, &decoded) // a message is no JSON
		if answer.To == "" || statusOf(answer) == "503" || (decoded.Error != nil && decoded.Error.Code == api.ErrClusterNotAvail) {
			return problem
		}
		return ""
	})
	return answer, decoded
}

func statusOf(m node.Message) string {
	if rest, ok := bytes.CutPrefix(m.Header, []byte("NATS/1.0 ")); ok {
		return string(rest[:3])
	}
	return ""
}

func (h *historyRun) get(subject string) historyAnswer {
	_, a := h.ask("$JS.API.STREAM.MSG.GET.S", "", fmt.Sprintf(`{"last_by_subj":%q}`, subject))
	return a
}

func (h *historyRun) key() string { return fmt.Sprint("k.", h.requests.IntN(historyKeys)) }

// message draws from few messages, so that ids meet again with the same content and with another one.
func (h *historyRun) message() (key, header, value string) {
	id := h.requests.IntN(8)
	value = fmt.Sprint("value ", id, virtual.Pick(h.requests, "", "", "", "b"))
	return fmt.Sprint("k.", id%historyKeys), fmt.Sprint("Nats-Msg-Id: ", id), value
}

func (h *historyRun) put() {
	key, header, value := h.message()
	if h.requests.Percent(60) {
		header = ""
	}
	_, ack := h.ask("S."+key, header, value)
	h.note("put %s %q %q: %v", key, header, value, ack)
}

// copy publishes to an origin, and waits until S has decided about the copy.
func (h *historyRun) copy() {
	origin := virtual.Pick(h.requests, "A", "B", "R")
	key, header, value := h.message()
	h.ask(origin+"."+key, header, value)
	h.fences++
	h.ask(origin+".fence", "", fmt.Sprint(h.fences))
	h.await(func() string {
		if a := h.get("S.fence"); string(a.Message.Data) != fmt.Sprint(h.fences) {
			return fmt.Sprint("the fence from ", origin, " is ", a)
		}
		return ""
	})
	h.note("copy from %s %s %q %q: %v", origin, key, header, value, h.get("S."+key))
}

func (h *historyRun) remove() {
	endpoint, body := "PURGE", fmt.Sprintf(`{"filter":"S.%s"}`, h.key())
	if len(h.victims) > 0 && h.requests.Percent(50) {
		endpoint, body = "MSG.DELETE", fmt.Sprintf(`{"seq":%d}`, virtual.Pick(h.requests, h.victims...))
	}
	_, a := h.ask("$JS.API.STREAM."+endpoint+".S", "", body)
	h.note("%s %s: %v", endpoint, body, a)
}

// look reads all keys through all servers, and the damaged messages.
func (h *historyRun) look() {
	h.Sleep(100 * time.Millisecond) // for the followers
	for k := range historyKeys {
		subject := fmt.Sprint("S.k.", k)
		var direct []string
		for _, h.via = range h.nodes {
			m, _ := h.ask("$JS.API.DIRECT.GET.S."+subject, "", "")
			direct = append(direct, statusOf(m)+string(m.Payload))
		}
		h.via = nil
		h.note("get %s: %v, directly %q", subject, h.get(subject), slices.Compact(direct))
	}
	for _, seq := range h.victims {
		_, a := h.ask("$JS.API.STREAM.MSG.GET.S", "", fmt.Sprintf(`{"seq":%d}`, seq))
		h.note("get %d: %v", seq, a)
	}
	state := h.infoOf("S").State
	h.note("%d messages up to %d", state.Msgs, state.LastSeq)
}

// configureConsumer leaves num_ack_pending out, which can count a removed message that the filter no longer matches.
func (h *historyRun) configureConsumer(ackWait time.Duration) {
	var info api.ConsumerInfo
	h.call("CONSUMER.CREATE.S.C", fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit",`+
		`"filter_subject":%q,"ack_wait":%d}}`, h.filter, ackWait), &info)
	h.note("consumer with %s and %v: %d left", h.filter, ackWait, info.NumPending)
}

func (h *historyRun) refilter() {
	h.filter = virtual.Pick(h.requests, "S.k.*", "S.none", "S."+h.key(), "S."+h.key())
	h.configureConsumer(time.Hour)
}

// shortenAckWait must not end the delay of any NAK.
func (h *historyRun) shortenAckWait() {
	h.configureConsumer(time.Second)
	h.Sleep(1500 * time.Millisecond)
	h.configureConsumer(time.Hour)
	h.fetch()
}

// fetch answers each message, so that no result depends on ack_wait.
func (h *historyRun) fetch() {
	for range h.requests.Between(1, 3) {
		m, _ := h.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "", virtual.Pick(h.requests, `{"no_wait":true}`, `{"expires":100000000}`))
		verb := virtual.Pick(h.requests, "+ACK", "+ACK", "+ACK", "-NAK", `-NAK {"delay":3600000000000}`)
		ack, delivered := api.ParseAck([]byte(m.Reply))
		if !delivered {
			h.note("fetch: %s", statusOf(m))
			return
		}
		h.ask(m.Reply, "", verb)
		h.note("fetch: %d %q, delivery %d, %s", ack.StreamSeq, m.Payload, ack.Deliveries, verb)
	}
}

// damage flips a bit in the newest value of a key, on all replicas.
func (h *historyRun) damage() {
	subject := "S." + h.key()
	value := fmt.Sprint("VICTIM", len(h.victims))
	_, ack := h.ask(subject, "", value)
	h.victims = append(h.victims, ack.Seq)
	h.await(func() string { // a replica may have the value only in its log at first, and then repairs the others
		h.rest()
		h.restart(node.Stop, func() {
			for _, n := range h.nodes {
				for n.DamageAt(node.Flipped, ".blk", []byte(value)) {
				}
			}
		})
		a := h.get(subject)
		for end := h.Now() + int64(node.ScrubTime); a.Error != nil && h.Now() < end; a = h.get(subject) {
			if strings.Contains(a.Error.Description, "lost") {
				return ""
			}
			h.Sleep(100 * time.Millisecond)
		}
		return fmt.Sprint("the damaged value is ", a)
	})
	h.rest()
	h.note("damage message %d on %s", ack.Seq, subject)
}

// expire lets a burst of messages expire, and reads the last one as early as possible.
func (h *historyRun) expire() {
	conn := h.nodes[0].Dial(false)
	conn.Subscribe("burst")
	h.Sleep(10 * time.Millisecond)
	for i := range tokenBurst {
		m := node.Message{To: fmt.Sprint("S.t.", i), Header: []byte("NATS/1.0\r\nNats-TTL: 10\r\n\r\n"), Payload: []byte("token")}
		if i == tokenBurst-1 {
			m.Reply = "burst"
		}
		conn.Publish(m)
	}
	var ack struct{ Seq uint64 }
	m, err := conn.Next(tokenTTL / 2)
	h.require(err == nil && json.Unmarshal(m.Payload, &ack) == nil && ack.Seq > 0, "the burst: %s, %v", m.Payload, err)
	conn.Close()
	h.disturb(tokenTTL+2*time.Second, func() { h.note("expired token: %v", h.readsEarly(fmt.Sprint("S.t.", tokenBurst-1), "token")) })
	h.await(func() string {
		if last := h.infoOf("S").State.LastSeq; last != ack.Seq+tokenBurst {
			return fmt.Sprintf("%d markers for %d messages", last-ack.Seq, tokenBurst)
		}
		return ""
	})
	h.call("STREAM.PURGE.S", `{"filter":"S.t.*"}`, nil)
}

// readsEarly reports whether one of the first answers to direct gets has a value.
func (h *historyRun) readsEarly(subject, value string) bool {
	conns := map[*node.Node]*node.Conn{}
	inbox := func(n *node.Node) string { return "early." + n.Name() }
	for answers, end := 0, h.Now()+int64(time.Minute); answers < 3*len(h.nodes); {
		h.require(h.Now() < end, "nobody answers gets")
		h.Sleep(time.Millisecond)
		for _, n := range h.nodes {
			if n.Unwell() {
				continue
			}
			if conns[n] == nil {
				conns[n] = n.Dial(false)
				conns[n].Subscribe(inbox(n))
				defer conns[n].Close()
			}
			conns[n].Publish(node.Message{To: "$JS.API.DIRECT.GET.S." + subject, Reply: inbox(n)})
			m, err := conns[n].Next(10 * time.Millisecond)
			if string(m.Payload) == value {
				return true
			}
			if err == nil && statusOf(m) != "503" {
				answers++
			}
		}
	}
	return false
}

// disturb causes a random event that takes at least a time, and calls early before the servers are at rest again.
func (h *historyRun) disturb(pause time.Duration, early func()) {
	if h.want == nil {
		h.Sleep(pause)
		early()
		return
	}
	h.Sleep(time.Second) // for the consumer state that no client waits for
	events := []string{"stop", "kill", "power cut", "restore"}
	if len(h.nodes) > 1 && pause == 0 {
		events = append(events, "scale", "scale", "scale", "move", "election", "election")
	}
	event := virtual.Pick(h.events, events...)
	h.story = append(h.story, fmt.Sprintf("--- %s with %d replicas at %v", event, h.replicas, virtual.Elapsed(h.Now())))
	switch event {
	case "restore":
		h.restore(pause)
	case "scale":
		h.replicas = 4 - h.replicas
		h.call("STREAM.UPDATE.S", h.config(), nil)
	case "move":
		h.move()
	case "election":
		_, members := h.settle("S")
		h.lead("S", members[len(members)-1])
	default:
		h.restart(node.Ending(event), func() { h.Sleep(pause) })
	}
	early()
	h.rest()
}

// rest waits until all streams have their replicas.
func (h *historyRun) rest() {
	for _, n := range h.nodes {
		h.await(func() string { return map[bool]string{true: n.Name() + " is down"}[n.Unwell()] })
	}
	h.infoOf("R")
	h.await(func() string {
		if info, _ := h.settle("S"); len(info.Cluster.Replicas) >= h.replicas {
			return "S has too many replicas"
		}
		return ""
	})
}

// settle is scene.settle, also for a single server.
func (h *historyRun) settle(stream string) (info api.StreamInfo, members []*node.Node) {
	if len(h.nodes) > 1 {
		return h.scene.settle(stream)
	}
	h.infoOf(stream)
	return api.StreamInfo{Cluster: new(api.ClusterInfo)}, h.nodes
}

func (h *historyRun) restart(how node.Ending, meanwhile func()) {
	for _, n := range h.nodes {
		n.EndUntilRestart(how)
	}
	for _, n := range h.nodes {
		h.await(func() string { return map[bool]string{false: n.Name() + " still runs"}[n.Exited()] })
	}
	meanwhile()
	for _, n := range h.nodes {
		n.Restart()
	}
}

// move takes the stream away from its leader.
func (h *historyRun) move() {
	_, members := h.settle("S")
	h.placement = fmt.Sprintf(`,"placement":{"tags":["not-%s"]}`, members[0].Name())
	h.call("STREAM.UPDATE.S", h.config(), nil)
	h.await(func() string {
		if _, now := h.settle("S"); slices.Contains(now, members[0]) {
			return "S has not moved"
		}
		return ""
	})
}

// restore replaces the stream by its archive, after a pause.
func (h *historyRun) restore(pause time.Duration) {
	conn := h.nodes[0].Dial(false)
	defer conn.Close()
	conn.Subscribe("archive")
	h.Sleep(10 * time.Millisecond)
	var snapshot api.StreamSnapshotResponse
	h.call("STREAM.SNAPSHOT.S", `{"deliver_subject":"archive"}`, &snapshot)
	var chunks [][]byte
	for len(chunks) == 0 || len(chunks[len(chunks)-1]) > 0 {
		m, err := conn.Next(10 * time.Second)
		h.require(err == nil && statusOf(m) != "500", "snapshot: %s, %v", m.Header, err)
		chunks = append(chunks, m.Payload)
		if m.Reply != "" {
			conn.Publish(node.Message{To: m.Reply})
		}
	}
	h.call("STREAM.DELETE.S", "", nil)
	h.Sleep(pause)
	request, _ := json.Marshal(api.StreamRestoreRequest{Config: *snapshot.Config, State: *snapshot.State})
	var upload api.StreamRestoreResponse
	h.call("STREAM.RESTORE.S", string(request), &upload)
	for _, chunk := range chunks {
		_, problem := h.try(node.Message{To: upload.DeliverSubject, Payload: chunk}, nil)
		h.require(problem == "", "restore: %s", problem)
	}
}
