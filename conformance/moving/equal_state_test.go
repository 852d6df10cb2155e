package moving

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/internal/testworld/poll"
)

// A scenario is the random state of one seed: a stream with consumers, and perhaps a mirror or a stream that sources it.
type scenario struct {
	keptAcked        bool // the original has all messages of the copy, and further ones
	changedByRestore bool // nats-server also drops these messages when it restores its own archive

	*rand.Rand
	setting
	stream, follower       string
	config, followerConfig object
	consumers              map[string]object            // configurations
	held                   map[string]map[uint64]string // the reply subjects of unanswered deliveries, by consumer and sequence
	lastReceived           map[string]uint64            // the highest delivered sequence, by consumer
	only                   map[uint64]bool              // if not nil, the sequences that are compared
	except                 []uint64                     // sequences that are not compared
	refiltered             map[string]bool              // the consumers whose filters were updated
	lowered                bool                         // the stream exceeds a limit, so nats-server refuses a plain archive of it
	purged                 bool                         // by a request or a rollup
	failedAtPurge          []uint64                     // the messages that were at their last attempt during a purge
	duplicated             bool                         // the follower may have dropped a message of the stream
	beforeRestart          string                       // the messages of nats-server before it stopped
	published              int
	story                  []string
}

// setting is what all scenarios on a set of servers share.
type setting struct {
	minor    int // of nats-server's version
	replicas int
	restarts bool // the original restarts, which loses the state in its memory
}

// answerTime is the wait for a server that may have no leader.
const answerTime = 5 * time.Second

func newScenario(seed uint64, s setting) *scenario {
	return &scenario{Rand: rand.New(rand.NewPCG(seed, 0)), setting: s, stream: fmt.Sprint("S", seed), consumers: map[string]object{},
		held: map[string]map[uint64]string{}, lastReceived: map[string]uint64{}, refiltered: map[string]bool{}}
}

func pick[T any](s *scenario, choices ...T) T { return choices[s.IntN(len(choices))] }

func (s *scenario) oneIn(n int) bool { return s.IntN(n) == 0 }

func (s *scenario) subject() string { return s.stream + "." + pick(s, "a", "b", "c") }

func (s *scenario) tell(format string, args ...any) {
	s.story = append(s.story, fmt.Sprintf(format, args...))
}

// callAPI makes one request. response may be nil.
func callAPI(nc *nats.Conn, subject string, request object, response any) error {
	return callAPIWithin(answerTime, nc, subject, request, response)
}

func callAPIWithin(patience time.Duration, nc *nats.Conn, subject string, request object, response any) error {
	var body []byte
	if request != nil {
		body, _ = json.Marshal(request)
	}
	m, err := nc.Request("$JS.API."+subject, body, patience)
	if err != nil {
		return err
	}
	var r struct{ Error *nats.APIError }
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return err
	}
	if r.Error != nil {
		return r.Error
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(m.Data, response)
}

// try makes a random request, which the server may refuse.
func (s *scenario) try(nc *nats.Conn, subject string, request object) bool {
	err := callAPIWithin(settleTime, nc, subject, request, nil)
	s.tell("%s %v: %v", subject, request, err)
	return err == nil
}

// maybe adds each group of settings with a chance of one in n.
func (s *scenario) maybe(config object, n int, groups ...object) {
	for _, group := range groups {
		if s.oneIn(n) {
			maps.Copy(config, group)
		}
	}
}

func (s *scenario) create(nc *nats.Conn) error {
	s.config = object{"name": s.stream, "subjects": []string{s.stream + ".*"}, "retention": pick(s, "limits", "interest", "workqueue"),
		"num_replicas": s.replicas, "duplicate_window": time.Hour, "allow_rollup_hdrs": true}
	s.maybe(s.config, 6, object{"max_msgs": 5 + s.IntN(20)}, object{"max_bytes": 600 + s.IntN(1500)},
		object{"max_msgs_per_subject": 1 + s.IntN(4)}, object{"discard": "new"}, object{"max_age": 24 * time.Hour},
		object{"first_seq": 100}, object{"placement": object{"cluster": ""}}, object{"max_consumers": -2}, object{"compression": "s2"})
	if !s.restarts {
		s.maybe(s.config, 6, object{"storage": "memory", "compression": "none"}, object{"num_replicas": 1})
	}
	if s.minor >= 11 {
		s.maybe(s.config, 6, object{"allow_msg_ttl": true})
	}
	configs := []object{s.config}
	if s.config["retention"] == "limits" && !s.oneIn(3) {
		s.follower = "F" + s.stream
		if s.restarts { // nats-server 2.15 would take the restarted origin for a new stream
			delete(s.config, "first_seq")
		}
		from := object{"name": s.stream}
		s.maybe(from, 3, object{"filter_subject": s.stream + ".a"})
		config := object{"name": s.follower, "num_replicas": s.replicas}
		maps.Copy(config, pick(s, object{"mirror": from}, object{"sources": []object{from}}, object{"sources": []object{from}}))
		if config["mirror"] != nil && from["filter_subject"] != nil && s.replicas > 1 {
			delete(s.config, "first_seq") // nats-server 2.15 would stop the mirror with "expected sequence does not match store"
		}
		s.followerConfig = config
		configs = append(configs, config)
	}
	for _, config := range configs {
		if !poll.WithBackoff(time.Minute, pauseMax, func() bool { return s.try(nc, fmt.Sprint("STREAM.CREATE.", config["name"]), config) }) {
			return fmt.Errorf("cannot create %s", config["name"])
		}
	}
	return nil
}

// change runs random operations.
func (s *scenario) change(nc *nats.Conn, steps int, publishes bool) {
	for range steps {
		name := pick(s, "a", "b", "c")
		switch n := s.IntN(20); {
		case n < 6 && publishes:
			for range 1 + s.IntN(5) {
				s.publish(nc)
			}
		case n == 6:
			s.changeStream(nc)
		case s.consumers[name] == nil:
			s.addConsumer(nc, name)
		case n == 7:
			s.changeConsumer(nc, name)
		default:
			s.work(nc, name)
		}
	}
}

func (s *scenario) publish(nc *nats.Conn) {
	s.published++
	m := &nats.Msg{Subject: s.subject(), Data: fmt.Append(nil, "m", s.published), Header: nats.Header{}}
	switch {
	case s.oneIn(2):
		m.Header.Set("Nats-Msg-Id", string(m.Data))
	case s.oneIn(20) && s.follower == "":
		m.Header.Set("Nats-Rollup", "sub")
		s.notePurge()
	case s.oneIn(3) && s.config["allow_msg_ttl"] != nil && s.follower == "":
		m.Header.Set("Nats-TTL", "10h")
	}
	s.tell("publish %s %s %v: %s", m.Subject, m.Data, m.Header, outcomeOf(nc, m))
}

func outcomeOf(nc *nats.Conn, m *nats.Msg) string {
	answer, err := nc.RequestMsg(m, settleTime)
	if errors.Is(err, nats.ErrNoResponders) { // the interest of a new leader is still on its way
		poll.WithBackoff(settleTime, pauseMax, func() bool {
			answer, err = nc.RequestMsg(m, settleTime)
			return !errors.Is(err, nats.ErrNoResponders)
		})
	}
	var ack struct {
		nats.PubAck
		Error *nats.APIError
	}
	if err == nil {
		err = json.Unmarshal(answer.Data, &ack)
	}
	switch {
	case err != nil:
		return err.Error()
	case ack.Error != nil:
		return fmt.Sprint("error ", ack.Error.ErrorCode)
	case ack.Duplicate:
		return fmt.Sprint("duplicate of ", ack.Sequence)
	}
	return fmt.Sprint(ack.Sequence)
}

// sequence returns a random sequence up to more after the stream's end.
func (s *scenario) sequence(more int) int {
	first, _ := s.config["first_seq"].(int)
	return max(first, 1) + s.IntN(max(s.published, 1)+more)
}

func (s *scenario) notePurge() {
	s.purged = true
	for name := range s.consumers {
		s.failedAtPurge = slices.AppendSeq(s.failedAtPurge, maps.Keys(s.lastAttempts(name)))
	}
}

func (s *scenario) changeStream(nc *nats.Conn) {
	switch n := s.IntN(5); {
	case n == 0:
		s.notePurge()
		s.try(nc, "STREAM.PURGE."+s.stream, pick(s, object{}, object{"keep": 3}, object{"filter": s.subject()}))
	case n == 1:
		s.config["max_msgs"] = 8 + s.IntN(20)
		s.try(nc, "STREAM.UPDATE."+s.stream, s.config)
	case n <= 3 && s.follower != "":
		s.try(nc, "STREAM.PURGE."+s.follower, pick(s, object{}, object{"keep": 1}, object{"filter": s.subject()}))
	default:
		s.try(nc, "STREAM.MSG.DELETE."+s.stream, object{"seq": s.sequence(0), "no_erase": s.oneIn(2)})
	}
}

func (s *scenario) addConsumer(nc *nats.Conn, name string) {
	config := object{"durable_name": name, "ack_policy": "explicit", "ack_wait": 10 * time.Hour}
	if s.config["retention"] == "workqueue" {
		config["filter_subject"] = s.stream + "." + pick(s, name, name, name, "*")
	} else {
		config["ack_policy"] = pick(s, "explicit", "explicit", "explicit", "all", "none")
		maps.Copy(config, pick(s, nil, nil, object{"filter_subject": s.subject()},
			object{"filter_subjects": []string{s.stream + ".a", s.stream + ".c"}}))
		maps.Copy(config, pick(s, nil, nil, object{"deliver_policy": "new"}, object{"deliver_policy": "last"},
			object{"deliver_policy": "last_per_subject", "filter_subject": s.stream + ".*", "filter_subjects": nil},
			object{"deliver_policy": "by_start_sequence", "opt_start_seq": s.sequence(pick(s, 0, 60))},
			object{"deliver_policy": "by_start_time", "opt_start_time": time.Now().Add(pick(s, -time.Hour, 0, 0)).UTC()}))
	}
	if config["ack_policy"] != "none" {
		s.maybe(config, 3, object{"max_deliver": 1 + s.IntN(3)})
		s.maybe(config, 8, object{"max_ack_pending": 4 + s.IntN(4)},
			object{"backoff": []time.Duration{10 * time.Hour, 11 * time.Hour}, "max_deliver": 4})
	}
	s.maybe(config, 10, object{"headers_only": true}, object{"deliver_subject": "push." + s.stream + "." + name})
	if config["deliver_policy"] == "last_per_subject" { // nats-server stops pushing at each initial message that was removed
		delete(config, "deliver_subject")
	}
	// A restart forgets a start beyond the end. Only 2.10 has moved that start at once.
	var info nats.StreamInfo
	if start, ok := config["opt_start_seq"].(int); ok && s.restarts && s.minor > 10 {
		_ = callAPI(nc, "STREAM.INFO."+s.stream, nil, &info)
		config["opt_start_seq"] = min(start, int(info.State.LastSeq)+1)
	}
	if !s.putConsumer(nc, name, config) {
		return
	}
	s.held[name] = map[uint64]string{}
	if s.restarts && config["deliver_policy"] == "last_per_subject" { // nats-server has the list of these messages only in memory
		s.receive(nc, name, 3, initialExpiry)
	}
}

func (s *scenario) putConsumer(nc *nats.Conn, name string, config object) bool {
	ok := s.try(nc, "CONSUMER.CREATE."+s.stream+"."+name, object{"stream_name": s.stream, "config": config})
	if ok {
		s.consumers[name] = config
	}
	return ok
}

func (s *scenario) changeConsumer(nc *nats.Conn, name string) {
	path, config := s.stream+"."+name, maps.Clone(s.consumers[name])
	switch n := s.IntN(5); {
	case n == 0:
		s.try(nc, "CONSUMER.DELETE."+path, nil)
		delete(s.consumers, name)
		delete(s.lastReceived, name)
	case n == 1 && s.minor >= 11:
		s.try(nc, "CONSUMER.PAUSE."+path, object{"pause_until": time.Now().Add(10 * time.Hour).UTC()})
	case n == 2 && s.minor >= 14 && config["deliver_policy"] == nil:
		request := pick(s, object{}, object{"seq": s.sequence(0)})
		if s.config["retention"] != "limits" { // nats-server removes skipped messages at a random time
			clear(request)
		}
		s.try(nc, "CONSUMER.RESET."+path, request)
		clear(s.held[name])
		delete(s.lastReceived, name)
	case n == 3 && s.config["retention"] == "limits" && config["deliver_policy"] == nil:
		s.refilter(nc, name, s.subject())
	default:
		config["description"] = "changed"
		s.putConsumer(nc, name, config)
	}
}

const (
	pullExpiry = 30 * time.Millisecond
	// Under the policy last_per_subject, nats-server skips an initial message whose request has expired.
	initialExpiry = 3 * time.Second
)

// pull returns up to n messages that are ready now. It makes a request for each, because in a cluster of nats-server the end of a
// batch can overtake its messages.
func (s *scenario) pull(nc *nats.Conn, name string, n int, expiry time.Duration) (msgs []*nats.Msg) {
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil
	}
	defer sub.Unsubscribe()
	request := fmt.Appendf(nil, `{"batch":1,"expires":%d}`, expiry.Nanoseconds())
	for len(msgs) < n {
		_ = nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+s.stream+"."+name, sub.Subject, request)
		m, err := sub.NextMsg(settleTime)
		if err != nil || m.Reply == "" {
			break
		}
		msgs = append(msgs, m)
	}
	return msgs
}

func (s *scenario) receive(nc *nats.Conn, name string, n int, expiry time.Duration) {
	var got []string
	for _, m := range s.pull(nc, name, n, expiry) {
		meta, _ := m.Metadata()
		s.lastReceived[name] = max(s.lastReceived[name], meta.Sequence.Stream)
		got = append(got, fmt.Sprintf("%d#%d", meta.Sequence.Stream, meta.NumDelivered))
		if s.consumers[name]["ack_policy"] != "none" {
			s.held[name][meta.Sequence.Stream] = m.Reply
		}
	}
	s.tell("%s gets %v", name, got)
}

// work takes some messages, and answers some of those that the client holds.
func (s *scenario) work(nc *nats.Conn, name string) {
	var info consumerInfo
	if callAPI(nc, "CONSUMER.INFO."+s.stream+"."+name, nil, &info) != nil || info.Paused || info.Config.DeliverSubject != "" {
		return
	}
	expiry := pullExpiry
	const subjects = 3
	initial := info.Config.DeliverPolicy == nats.DeliverLastPerSubjectPolicy && info.Delivered.Consumer < subjects
	if initial && info.NumPending > 0 {
		expiry = initialExpiry
	}
	s.receive(nc, name, 1+s.IntN(4), expiry)
	refused := 0
	var told []string
	for _, seq := range slices.Sorted(maps.Keys(s.held[name])) {
		verb := pick(s, "", "", "+ACK", "+ACK", "+ACK", "+ACK", "+TERM", "+WPI", "-NAK", "-NAK", `-NAK {"delay":3600000000000}`)
		if verb == "" {
			continue
		}
		_, _ = nc.Request(s.held[name][seq], []byte(verb), answerTime) // a lost answer gives another state
		told = append(told, fmt.Sprintf("%d %.6s", seq, verb))
		if verb == "-NAK" {
			refused++
		} else if verb == "+ACK" || verb == "+TERM" {
			delete(s.held[name], seq)
		}
	}
	s.tell("%s answers %s", name, strings.Join(told, ", "))
	s.receive(nc, name, refused, pullExpiry)
}

// dropUnplaced deletes the consumers without a stored position. nats-server gives them a new start when it restarts, and skips
// their backlog.
func (s *scenario) dropUnplaced(nc *nats.Conn) error {
	for name, config := range s.consumers {
		var info consumerInfo
		if !poll.WithBackoff(time.Minute, pauseMax, func() bool { return callAPI(nc, "CONSUMER.INFO."+s.stream+"."+name, nil, &info) == nil }) {
			return fmt.Errorf("nats-server has no leader for the consumer %s", name)
		}
		if s.minor < 15 && config["deliver_policy"] != nil && info.Delivered.Consumer == 0 && (info.Delivered.Stream == 0 || s.replicas > 1) {
			s.try(nc, "CONSUMER.DELETE."+s.stream+"."+name, nil)
			delete(s.consumers, name)
		}
	}
	return nil
}

type consumerInfo struct {
	nats.ConsumerInfo
	Paused bool
}

// pauseMax is the longest pause between two checks of a condition.
const pauseMax = 500 * time.Millisecond
