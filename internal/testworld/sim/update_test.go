package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// A fieldUpdate says how to change one field of a configuration. In its JSON, § is the name of the stream or consumer.
type fieldUpdate struct {
	value   string
	base    string // members that the configuration needs for this field
	fixed   bool   // the server refuses the update
	affects string // the observations that the field is meant to change
}

const (
	pushBase     = `"deliver_subject":"out.§"`
	pinnedBase   = `"priority_policy":"pinned_client","priority_groups":["g"],"priority_timeout":1000000000`
	overflowBase = `"priority_policy":"overflow","priority_groups":["g"]`
)

var streamUpdates = map[string]fieldUpdate{
	"name":                      {value: `"T"`, fixed: true},
	"description":               {value: `"new"`},
	"subjects":                  {value: `["s.>","t"]`},
	"retention":                 {value: `"interest"`, affects: "messages ttl duplicate"},
	"max_consumers":             {value: `100`},
	"max_msgs":                  {value: `1000`},
	"max_bytes":                 {value: `100000`},
	"max_age":                   {value: `3600000000000`},
	"max_msgs_per_subject":      {value: `100`},
	"max_msg_size":              {value: `10000`},
	"discard":                   {value: `"new"`},
	"storage":                   {value: `"file"`, base: `"storage":"memory"`, fixed: true},
	"num_replicas":              {value: `1`, affects: "IDLE"}, // there is no leader transfer afterwards, which would prolong its life
	"no_ack":                    {value: `true`},
	"duplicate_window":          {value: `3600000000000`, affects: "duplicate"},
	"placement":                 {value: `{"tags":[]}`},
	"mirror":                    {value: `{"name":"O"}`, fixed: true},
	"sources":                   {value: `[{"name":"O"}]`},
	"compression":               {value: `"s2"`},
	"first_seq":                 {value: `1000`},
	"subject_transform":         {value: `{"src":"s.q","dest":"s.r"}`},
	"republish":                 {value: `{"src":">","dest":"copy.>"}`},
	"allow_direct":              {value: `true`},
	"mirror_direct":             {value: `true`},
	"discard_new_per_subject":   {value: `true`, base: `"discard":"new","max_msgs_per_subject":100`},
	"sealed":                    {value: `true`, affects: "config messages ttl duplicate POSITION PAUSED"},
	"deny_delete":               {value: `true`},
	"deny_purge":                {value: `true`},
	"allow_rollup_hdrs":         {value: `true`},
	"consumer_limits":           {value: `{"max_ack_pending":5000}`},
	"allow_msg_ttl":             {value: `false`, fixed: true},
	"subject_delete_marker_ttl": {value: `1000000000`, base: `"allow_rollup_hdrs":true`},
	"allow_msg_counter":         {value: `true`, fixed: true},
	"allow_atomic":              {value: `true`},
	"allow_msg_schedules":       {value: `true`, base: `"allow_rollup_hdrs":true`},
	"persist_mode":              {value: `"async"`, fixed: true},
	"allow_batched":             {value: `true`},
	"metadata":                  {value: `{"team":"x"}`},
}

var consumerUpdates = map[string]fieldUpdate{
	"durable_name":                {value: `"§"`, base: `"durable_name":"","inactive_threshold":3600000000000`},
	"name":                        {value: `"§"`},
	"description":                 {value: `"new"`},
	"deliver_policy":              {value: `"new"`, fixed: true},
	"opt_start_seq":               {value: `2`, base: `"deliver_policy":"by_start_sequence","opt_start_seq":1`, fixed: true},
	"opt_start_time":              {value: `"1990-01-01T00:00:00Z"`, fixed: true},
	"ack_policy":                  {value: `"all"`, fixed: true},
	"ack_wait":                    {value: `5000000000`, affects: "UNANSWERED"},
	"max_deliver":                 {value: `50`},
	"backoff":                     {value: `[3600000000000]`, affects: "config UNANSWERED"},
	"filter_subject":              {value: `"s.f.*.*"`},
	"filter_subjects":             {value: `["s.f.a.*","s.f.b.*"]`, base: `"filter_subject":"","filter_subjects":["s.f.a.*"]`},
	"replay_policy":               {value: `"original"`, fixed: true},
	"rate_limit_bps":              {value: `1000000000`, base: pushBase},
	"sample_freq":                 {value: `"50%"`},
	"max_waiting":                 {value: `5`, fixed: true},
	"max_ack_pending":             {value: `500`},
	"flow_control":                {value: `true`, base: pushBase + `,"idle_heartbeat":3600000000000`, fixed: true},
	"headers_only":                {value: `true`},
	"max_ack_pending_per_subject": {value: `[{"max_ack_pending":50}]`, affects: "settings"},
	"max_batch":                   {value: `1000`},
	"max_expires":                 {value: `3600000000000`},
	"max_bytes":                   {value: `1000000`},
	"deliver_subject":             {value: `"other.§"`, base: pushBase, affects: "UNANSWERED"},
	"deliver_group":               {value: `"g"`},
	"idle_heartbeat":              {value: `1000000000`, base: pushBase, fixed: true},
	"inactive_threshold":          {value: `3600000000000`, affects: "IDLE"},
	"num_replicas":                {value: `1`},
	"mem_storage":                 {value: `true`, fixed: true},
	"direct":                      {value: `true`, fixed: true},
	"sourcing":                    {value: `true`, fixed: true},
	"metadata":                    {value: `{"team":"x"}`},
	"pause_until":                 {value: `"2200-01-01T00:00:00Z"`}, // only CONSUMER.PAUSE changes it
	"priority_groups":             {value: `["g","h"]`, base: overflowBase},
	"priority_policy":             {value: `"prioritized"`, base: overflowBase},
	"priority_timeout":            {value: `2000000000`, base: pinnedBase},
}

// clusterShare is the number of fields of which a seed with a cluster updates one. A single server costs much less.
const clusterShare = 6

// Each seed plays one history without an update, and then with an update of each field. Both must show the same, at the same times.
func TestUpdateChangesOnlyWhatItNames(t *testing.T) {
	kinds := []struct {
		consumer bool
		config   reflect.Type
		updates  map[string]fieldUpdate
	}{{false, reflect.TypeFor[api.StreamConfig](), streamUpdates}, {true, reflect.TypeFor[api.ConsumerConfig](), consumerUpdates}}
	seeds.Each(t, max(seeds.Count[uint64](2, 3), *runs), func(t *testing.T, seed uint64) {
		for _, kind := range kinds {
			controls := map[string]map[string]string{}
			for member := range kind.config.Fields() {
				field, _, _ := strings.Cut(member.Tag.Get("json"), ",")
				update, ok := kind.updates[field]
				if !ok {
					t.Fatalf("%s.%s is new: say in this file how an update changes it", kind.config.Name(), member.Name)
				}
				h := history{consumer: kind.consumer, fieldUpdate: update, servers: 1}
				if seed%2 == 0 {
					h.servers = 3
					if (member.Index[0]+int(seed/2))%clusterShare != 0 {
						continue
					}
				}
				if controls[update.base] == nil && !update.fixed {
					controls[update.base] = h.play(t, seed)
				}
				h.field = field
				h.compare(t, h.play(t, seed), controls[update.base])
			}
		}
	})
}

// A history has a stream S with one consumer for each kind of state. Its deadlines lie between its observations.
type history struct {
	*scene
	fieldUpdate
	servers  int
	consumer bool   // the field belongs to the consumers
	field    string // "": there is no update

	stream  string // further members of its configuration
	began   int64
	outputs map[string]string // the deliver subject of each consumer
	seen    map[string]string
}

const (
	observationGap = 20 * time.Second
	observations   = 6
	historyTimeout = 70 * time.Second // of the acknowledgements, the pause, the TTL, the duplicate window and the idle consumer
)

var historyConsumers = []string{"POSITION", "UNANSWERED", "DELAYED", "PAUSED", "IDLE"}

func (h history) compare(t *testing.T, got, want map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(got)) {
		topic, member, _ := strings.Cut(key, " ")
		named := topic == "config" && strings.HasSuffix(member, "."+h.field)
		if got[key] != want[key] && !named && !slices.Contains(strings.Fields(h.affects), topic) {
			t.Errorf("an update of %s changes %s:\n got %s\nwant %s", h.field, key, got[key], want[key])
		}
	}
}

func (h history) play(t *testing.T, seed uint64) map[string]string {
	h.scene = newScene(seed)
	h.outputs = map[string]string{}
	h.seen = map[string]string{}
	if _, failure := h.perform(h.servers, func(*scene) { h.run(h.Random("history")) }, roomy); failure != nil {
		t.Fatalf("%s: %v", h.field, failure)
	}
	return h.seen
}

func (h *history) run(r virtual.Random) {
	storage := virtual.Pick(r, "file", "file", "memory")
	restartAfter := virtual.Pick(r, 0, 2, observations+1) // number of observations
	order := virtual.Pick(r, "", `,"peregrine.order_by":">"`)
	h.stream = fmt.Sprintf(`"storage":%q,"num_replicas":%d`, storage, len(h.nodes))
	h.call("STREAM.CREATE.S", h.streamConfig(`"metadata":{"peregrine.backup":"false"}`), nil)
	for _, name := range historyConsumers {
		h.call("CONSUMER.CREATE.S."+name, h.consumerRequest(name, `"metadata":{"peregrine.nak_delay":"1h"`+order+`}`), nil)
	}
	if h.fixed && h.field != "" {
		h.update()
		return
	}
	h.prepare()
	for n := range observations {
		if n == restartAfter && storage == "file" {
			h.restart()
		}
		if n == 1 && h.field != "" {
			h.sleepUntil(observationGap * 3 / 2)
			h.update()
		}
		h.sleepUntil(observationGap * time.Duration(n+1))
		h.observe(n)
	}
	h.observeConfigs()
}

// members joins members of a JSON object. A later member replaces an earlier one.
func members(name string, parts ...string) string {
	all := map[string]json.RawMessage{}
	for _, part := range parts {
		if err := json.Unmarshal([]byte("{"+strings.ReplaceAll(part, "§", name)+"}"), &all); err != nil {
			panic(err)
		}
	}
	text, _ := json.Marshal(all)
	return string(text)
}

func (h *history) streamConfig(more string) string {
	base := h.base
	if h.consumer {
		base = ""
	}
	usual := fmt.Sprintf(`"name":"S","subjects":["s.>"],"allow_msg_ttl":true,"duplicate_window":%d`, historyTimeout)
	return members("S", usual, h.stream, base, more)
}

func (h *history) consumerRequest(name, more string) string {
	parts := []string{fmt.Sprintf(`"durable_name":"§","ack_policy":"explicit","filter_subject":"s.f.a.*","ack_wait":%d`, historyTimeout)}
	if h.consumer {
		parts = append(parts, h.base)
	}
	if name == "IDLE" {
		parts = append(parts, fmt.Sprintf(`"inactive_threshold":%d`, historyTimeout))
	}
	config := members(name, append(parts, more)...)
	var parsed api.ConsumerConfig
	h.require(json.Unmarshal([]byte(config), &parsed) == nil, "%s", config)
	h.outputs[name] = parsed.DeliverSubject
	return `{"stream_name":"S","config":` + config + `}`
}

// update sends the configuration as an application does, without the metadata of the operator.
func (h *history) update() {
	change := fmt.Sprintf("%q:%s", h.field, h.value)
	send := func(endpoint, body string) {
		if !h.fixed {
			h.call(endpoint, body, nil)
			return
		}
		_, problem := h.try(node.Message{To: "$JS.API." + endpoint, Payload: []byte(body)}, nil)
		h.require(strings.Contains(problem, "err_code"), "the update is not refused: %s", problem)
	}
	if !h.consumer {
		send("STREAM.UPDATE.S", h.streamConfig(change))
		return
	}
	for _, name := range historyConsumers {
		send("CONSUMER.CREATE.S."+name, h.consumerRequest(name, change))
	}
}

func (h *history) sleepUntil(d time.Duration) {
	left := time.Duration(h.began-h.Now()) + d
	h.require(left > 0, "the history is late by %v", -left)
	h.Sleep(left)
}

// send publishes messages with one header line, which may be empty.
func (h *history) send(header string, subjects ...string) {
	conn := h.nodes[0].Dial(false)
	defer conn.Close()
	for _, subject := range subjects {
		m := node.Message{To: subject}
		if header != "" {
			m.Header = []byte("NATS/1.0\r\n" + header + "\r\n\r\n")
		}
		conn.Publish(m)
	}
	h.Sleep(200 * time.Millisecond)
}

// take returns the messages that a consumer can deliver.
func (h *history) take(name string) (list []node.Message) {
	to := h.outputs[name]
	push := to != ""
	if !push {
		to = "pulled." + name
	}
	e := h.ear(h.nodes[0], to)
	defer e.Close()
	if !push {
		e.Publish(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.S." + name, Reply: to, Payload: []byte(`{"batch":99,"no_wait":true,"group":"g"}`)})
	}
	for {
		m, err := e.Next(500 * time.Millisecond)
		if err != nil || m.Reply == "" {
			return list
		}
		list = append(list, m)
	}
}

func (h *history) answer(m node.Message, verb string) {
	_, problem := h.try(node.Message{To: m.Reply, Payload: []byte(verb)}, nil)
	h.require(problem == "", "%s", problem)
}

func (h *history) prepare() {
	h.began = h.Now()
	h.send("", "s.f.a.1", "s.f.a.2", "s.f.b.1", "s.f.b.2")
	h.send(fmt.Sprint("Nats-TTL: ", historyTimeout), "s.ttl")
	h.send("Nats-Msg-Id: x", "s.id")
	for _, name := range historyConsumers {
		got := h.take(name)
		h.require(len(got) == 2, "%s delivers %d messages", name, len(got))
		switch name {
		case "UNANSWERED":
			h.answer(got[1], "+ACK")
		case "DELAYED": // one delay is shorter than ack_wait, and one is longer
			h.answer(got[0], fmt.Sprintf(`-NAK {"delay":%d}`, historyTimeout-observationGap))
			h.answer(got[1], fmt.Sprintf(`-NAK {"delay":%d}`, historyTimeout+observationGap))
		default:
			h.answer(got[0], "+ACK")
			h.answer(got[1], "+ACK")
		}
	}
	var info api.ConsumerInfo
	h.call("CONSUMER.INFO.S.PAUSED", "", &info)
	h.call("CONSUMER.PAUSE.S.PAUSED", fmt.Sprintf(`{"pause_until":%q}`, info.Time.Add(historyTimeout).Format(time.RFC3339)), nil)
}

// restart makes the stream and its consumers continue from their stored state.
func (h *history) restart() {
	h.Sleep(time.Second)
	if len(h.nodes) == 1 {
		h.nodes[0].End(node.Kill)
	} else {
		h.try(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN.S"}, nil)
	}
	h.call("STREAM.INFO.S", "", nil)
}

func (h *history) note(key string, values ...any) { h.seen[key] += fmt.Sprintf("%v ", values) }

// observe records the state, and lets the workers finish what they get.
func (h *history) observe(n int) {
	h.send("Nats-Msg-Id: x", "s.id")
	h.send("", fmt.Sprint("s.f.a.new", n))
	var stream api.StreamInfo
	h.call("STREAM.INFO.S", `{"subjects_filter":">"}`, &stream)
	counts := stream.State.Subjects
	h.note("ttl", counts["s.ttl"])
	h.note("duplicate", counts["s.id"])
	h.note("messages", counts["s.f.a.1"], counts["s.f.b.1"], counts[fmt.Sprint("s.f.a.new", n)])
	h.note("IDLE", stream.State.Consumers)
	for _, name := range historyConsumers[:len(historyConsumers)-1] {
		var subjects []string
		for _, m := range h.take(name) {
			h.answer(m, "+ACK")
			if isNew := strings.Contains(m.Subject, "new"); !isNew || name == "POSITION" || name == "PAUSED" {
				subjects = append(subjects, m.Subject)
			}
		}
		var info api.ConsumerInfo
		h.call("CONSUMER.INFO.S."+name, "", &info)
		h.note(name, subjects, info.NumAckPending, info.NumPending, info.Paused)
		if name == "POSITION" {
			h.note(name, info.Delivered.Consumer, info.AckFloor.Consumer)
		}
	}
}

func (h *history) observeConfigs() {
	for _, endpoint := range []string{"STREAM.INFO.S", "CONSUMER.INFO.S.POSITION"} {
		var info struct{ Config map[string]any }
		h.call(endpoint, "", &info)
		metadata, _ := info.Config["metadata"].(map[string]any)
		maps.DeleteFunc(metadata, func(key string, _ any) bool { return !strings.HasPrefix(key, "peregrine.") })
		h.note("settings", metadata)
		delete(info.Config, "metadata")
		for _, updates := range []map[string]fieldUpdate{streamUpdates, consumerUpdates} {
			for field := range updates {
				h.seen["config "+endpoint+"."+field] = fmt.Sprint(info.Config[field])
			}
		}
	}
}
