package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/base62"
	"peregrine/jetstream/api"
)

// The metadata of the streams of sessions and messages.
const (
	layoutKey     = "peregrine.mqtt.layout"
	idKey         = "peregrine.mqtt.id"
	layoutVersion = "1"
	idLength      = 8
)

// New streams have this metadata, because an outdated answer would lose or repeat a message.
const readsKey, strongReads = "peregrine.reads", "strong"

const (
	retainedStream = "$MQTT_rmsgs"
	retainedPrefix = "$MQTT.rmsgs."
)

// stream is the stream of sessions or of messages.
type stream struct {
	name, id    string
	stored      string // prefix of its subjects
	republished string // prefix of the subjects to which it republishes
	pushes      bool   // it republishes
	durable     uint64 // a sequence up to which all messages are on disk
}

// streams is the state of the broker's streams.
type streams struct {
	*env
	broker    *Broker
	directory *directory
	liveness  *liveness
	requests  *requests
	scaler    *scaler

	sessions, messages stream
	domain             string // of the streams, if the server has links
	retainedTTL        bool   // the stream of retained messages accepts Nats-TTL

	elections []func() // end the subscriptions to the advisories about new leaders

	ready   bool    // all records have been read
	opening bool    // the streams are being looked up
	early   []*Conn // wait for ready
	earlyAt int64   // when the first of them has come
	checkAt int64   // when the streams are looked up again; 0: never

	recovering  bool   // the broker does not know yet whether the account has sessions
	unrecovered error  // why it has given up; nil: it has not
	held        func() // continues the event that waits for that result; nil: none
	heldAt      int64
}

// streamKind describes the stream of sessions or of messages.
type streamKind struct {
	token       string // in its name and its subjects
	tail        string // the wildcards after the token
	source      string // the part of these that is republished
	republished string
}

var (
	sessionsKind = streamKind{"sess", "*", "*", "news"}
	messagesKind = streamKind{"msgs", "*.*", "*.q", "push"}
)

// streamInfo is the part of the answer to STREAM.INFO that the broker reads.
type streamInfo struct {
	Config struct {
		Name        string            `json:"name"`
		Replicas    int               `json:"num_replicas"`
		AllowDirect bool              `json:"allow_direct"`
		Republish   *api.Republish    `json:"republish"`
		AllowTTL    bool              `json:"allow_msg_ttl"`
		Metadata    map[string]string `json:"metadata"`
	} `json:"config"`
	State struct {
		LastSeq uint64 `json:"last_seq"`
	} `json:"state"`
	text []byte // the whole answer; borrowed
}

var errNoStreams = errors.New("the account has no MQTT streams")

// Recover reads the sessions of earlier runs, if the account has any. They get the messages of other servers
// and of NATS clients from then on, and they expire.
// With links, the broker also opens streams that another server creates later, because it publishes that server's wills after a crash.
func (b *Broker) Recover() {
	st := &b.streams
	if st.ready {
		return
	}
	st.recovering = true
	if b.settings.Linked && st.elections == nil {
		for _, name := range [...]string{"$MQTT_msgs", "$MQTT_peregrine_msgs", retainedStream} {
			st.elections = append(st.elections, b.host.Listen(electedPrefix+name), b.host.Listen(createdPrefix+name))
		}
	}
	st.open()
}

// Imports says how a broker takes the messages that clients of its server publish in other accounts.
type Imports struct {
	Accepts bool   // it takes jobs with a share
	Mark    string // for message.AppendImportMark; empty: other servers need none
}

// Imports returns the present state.
func (b *Broker) Imports() Imports {
	switch {
	case b.streams.ready:
		return Imports{Accepts: true, Mark: b.KeptMark()}
	case b.streams.recovering:
		return b.settings.ImportsDuringRecovery()
	}
	return Imports{}
}

// ImportsDuringRecovery returns the state after Broker.Recover. The jobs wait for its result. A single leaf node without JetStream
// has no mark yet, so it leaves the messages to the owners of the sessions.
func (s *Settings) ImportsDuringRecovery() Imports {
	return Imports{Accepts: s.Local || s.Alias != "", Mark: s.Alias}
}

// whenRecovered continues the present event with f when the recovery has ended. Later events wait.
func (st *streams) whenRecovered(f func()) {
	st.held = f
	st.heldAt = st.now.Nanos
	st.directory.awaited = true
	st.open()
}

// continueRecovery takes the result of open. Only one event waits in vain, so an importer without JetStream delays its exporter once.
func (st *streams) continueRecovery(err error) {
	held := st.held
	noSessions := err == errNoStreams || (!st.settings.Local && errors.Is(err, api.ErrNotEnabledForAccount))
	overdue := held != nil && st.now.Nanos-st.heldAt >= int64(st.settings.Timeout)
	switch {
	case err == errNoStreams && !overdue && (st.opening || st.checkAt != 0): // the streams may have been created meanwhile
	case err == nil || noSessions || overdue:
		st.recovering = false
		st.held = nil
		st.unrecovered = nil
		if !noSessions {
			st.unrecovered = err
		}
		if held != nil {
			st.directory.awaited = false
			held()
		}
	case held != nil:
		st.checkAt = st.now.Nanos + int64(openDelay)
	}
}

// open looks the streams up, and reads all records unless they are known. It creates streams only for clients.
func (st *streams) open() {
	if st.opening {
		return
	}
	st.opening = true
	st.checkAt = 0
	synced, durable := st.directory.synced, st.messages.durable
	st.openStream(&sessionsKind, func(sessions stream) {
		st.openStream(&messagesKind, func(messages stream) {
			setBack := sessions.durable < synced || messages.durable < durable
			st.openRetained(func() { st.learnDomain(func() { st.adopt(sessions, messages, setBack) }) })
		})
	})
}

// learnDomain asks for the domain of the streams. A retained message crosses links, and each domain acknowledges it.
func (st *streams) learnDomain(then func()) {
	if !st.settings.Linked {
		then()
		return
	}
	st.requests.callAs(lookupRequest, "INFO", nil, func(answer []byte, err error) {
		if err != nil {
			st.opened(fmt.Errorf("INFO: %w", err))
			return
		}
		st.domain = domainOf(answer)
		then()
	})
}

// adopt begins to use the streams that open has found. setBack means that one has lost its newest messages, as after a restore.
func (st *streams) adopt(sessions, messages stream, setBack bool) {
	if sessions.id != st.sessions.id || messages.id != st.messages.id || setBack {
		if st.sessions.id != "" {
			st.host.Warnf("MQTT in account %q: a stream of the sessions was deleted or restored; all clients have to connect again",
				st.settings.Account)
		}
		st.ready = false
		st.broker.forgetAll()
		st.sessions, st.messages = sessions, messages
		st.directory.follow()
	}
	st.messages.pushes = messages.pushes
	if st.settings.Linked {
		st.followElections()
		st.liveness.start()
		st.broker.readAllAgain()
	}
	st.directory.sync(st.opened)
}

// readAllAgain lets all connected sessions read their queues, because pushes may have been lost or have just been turned on.
func (b *Broker) readAllAgain() {
	var online []*session
	for _, s := range b.sessions {
		if s.online() && s.stored {
			online = append(online, s)
		}
	}
	slices.SortFunc(online, func(s, t *session) int { return cmp.Compare(s.key, t.key) })
	for _, s := range online {
		b.listen(s)
		b.sender.readAgain(s)
	}
}

// electedPrefix precedes the name of a stream in the subject of the advisory about its new leader.
const electedPrefix = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED."

// createdPrefix is the same for a new stream.
const createdPrefix = "$JS.EVENT.ADVISORY.STREAM.CREATED."

func (st *streams) followElections() {
	old := st.elections
	st.elections = nil
	for _, name := range [...]string{st.sessions.name, st.messages.name, retainedStream} {
		st.elections = append(st.elections, st.host.Listen(electedPrefix+name))
	}
	for _, stop := range old {
		stop()
	}
}

// elected follows a change of a leader. The former one may have taken requests and republished messages with it.
func (st *streams) elected() {
	st.recovering = !st.ready
	st.requests.repeat(true)
	st.liveness.disturbedAt = st.now.Nanos
	st.checkAt = earlier(st.checkAt, st.now.Nanos+int64(openDelay))
}

// opened ends open.
func (st *streams) opened(err error) {
	defer st.continueRecovery(err)
	early := st.early
	st.opening = false
	st.early = nil
	st.ready = st.ready || err == nil
	if err == nil {
		st.scaler.restart()
	}
	switch {
	case err == errNoStreams && len(early) > 0: // the clients have come during Recover
		st.early = early
		st.open()
		return
	case len(early) > 0 && st.comingUp(err) && st.now.Nanos-st.earlyAt < int64(st.settings.Timeout):
		st.early = early
		st.checkAt = st.now.Nanos + int64(openDelay)
		return
	case err != nil && err != errNoStreams && (st.ready || len(early) > 0):
		st.complain("open the streams", err)
	}
	// A cluster may be starting or electing.
	if set := st.settings; err != nil && err != errNoStreams && !st.broker.leaving &&
		((set.Replicated && set.Local) || (set.Linked && st.ready)) {
		st.checkAt = st.now.Nanos + int64(recoverDelay)
	}
	for _, c := range early {
		if st.ready {
			st.broker.admit(c)
		} else {
			c.close(mqtt.ServerUnavailable, "JetStream is not available for the account")
		}
	}
}

// openDelay is the time between two attempts to reach a JetStream that is coming up.
const openDelay = 50 * time.Millisecond

// recoverDelay is that time while no client waits.
const recoverDelay = 2 * time.Second

// comingUp reports whether an error may end soon. A link may be connecting, and an account with a token gets its JetStream
// only after its first login.
func (st *streams) comingUp(err error) bool {
	return (st.settings.Local || st.settings.Linked) &&
		(errors.Is(err, errNoResponders) || errors.Is(err, api.ErrNotEnabledForAccount) || errors.Is(err, api.ErrClusterNotAvail))
}

// suspect schedules a look at the streams after a request has had no answer: an operator may have deleted one.
func (st *streams) suspect() {
	if st.ready && !st.opening && st.checkAt == 0 && st.broker.conns > 0 {
		st.checkAt = st.now.Nanos + int64(retryDelay)
	}
}

func (st *streams) tick() {
	if st.checkAt != 0 && st.checkAt <= st.now.Nanos {
		st.checkAt = 0
		if st.opening {
			st.checkAt = st.now.Nanos + int64(refusalDelay)
		}
		st.open()
	}
	if d := st.directory; d.pollAt != 0 && d.pollAt <= st.now.Nanos {
		d.pollAt = 0
		st.directory.sync(nil)
	}
}

// openStream finds or creates a stream and calls then. After an error it calls opened instead.
func (st *streams) openStream(kind *streamKind, then func(stream)) {
	usual, other := "$MQTT_"+kind.token, "$MQTT_peregrine_"+kind.token
	use := func(info *streamInfo) {
		meta := info.Config.Metadata
		if _, ok := base62.Parse([]byte(meta[idKey])); meta[layoutKey] != layoutVersion || !ok || len(meta[idKey]) != idLength {
			st.opened(fmt.Errorf("stream %s has layout %q, but this version knows only layout %s", info.Config.Name, meta[layoutKey], layoutVersion))
			return
		}
		prefix := "$MQTT." + meta[idKey] + "."
		found := stream{info.Config.Name, meta[idKey], prefix + kind.token + ".", prefix + kind.republished + ".", true, info.State.LastSeq}
		changes := map[string]any{}
		if info.Config.Republish == nil && st.settings.Linked {
			changes["republish"] = kind.republish(found.id)
		}
		found.pushes = info.Config.Republish != nil || st.settings.Linked
		st.update(info, changes, func(*streamInfo) { then(found) })
	}
	st.lookUp(other, use, func() {
		st.lookUp(usual, func(info *streamInfo) {
			if info.Config.Metadata[layoutKey] != "" {
				use(info)
				return
			}
			if st.broker.conns > 0 {
				st.host.Warnf("MQTT in account %q: stream %s belongs to nats-server and is left as it is; this server uses %s",
					st.settings.Account, usual, other)
			}
			st.create(st.configOf(kind, other), use)
		}, func() { st.create(st.configOf(kind, usual), use) })
	})
}

func (st *streams) configOf(kind *streamKind, name string) *api.StreamConfig {
	return st.configWith(kind, name, st.newID())
}

func (st *streams) configWith(kind *streamKind, name, id string) *api.StreamConfig {
	prefix := "$MQTT." + id + "."
	c := st.config(name, prefix+kind.token+"."+kind.tail)
	if st.settings.Linked {
		c.Republish = kind.republish(id)
	}
	c.AllowRollup, c.AllowAtomic = true, kind == &messagesKind
	c.Metadata[layoutKey], c.Metadata[idKey] = layoutVersion, id
	return c
}

// republish returns the setting with which other servers learn of new messages. A stream gets it from the first server with links.
func (kind *streamKind) republish(id string) *api.Republish {
	prefix := "$MQTT." + id + "."
	return &api.Republish{Source: prefix + kind.token + "." + kind.source, Destination: prefix + kind.republished + ".{{wildcard(1)}}"}
}

// update changes some settings of a stream, and keeps all others.
func (st *streams) update(info *streamInfo, changes map[string]any, then func(*streamInfo)) {
	if len(changes) == 0 {
		then(info)
		return
	}
	config := info.wholeConfig()
	maps.Copy(config, changes)
	st.manage("UPDATE."+info.Config.Name, config, then, 0, nil)
}

// wholeConfig returns a copy of all settings, including those that the broker does not know.
func (info *streamInfo) wholeConfig() map[string]any {
	var whole struct{ Config map[string]json.RawMessage }
	_ = json.Unmarshal(info.text, &whole) // describe has read the same text
	config := make(map[string]any, len(whole.Config))
	for key, value := range whole.Config {
		config[key] = value
	}
	return config
}

func (st *streams) config(name, subject string) *api.StreamConfig {
	return &api.StreamConfig{
		Name: name, Subjects: []string{subject}, Storage: api.StorageFile, Replicas: st.settings.firstReplicas(),
		AllowDirect: true, AllowMsgTTL: true,
		Metadata: map[string]string{readsKey: strongReads},
	}
}

// openRetained finds or creates the stream of retained messages. A stream of nats-server gets the settings that it lacks.
func (st *streams) openRetained(then func()) {
	use := func(info *streamInfo) {
		changes := map[string]any{}
		if !info.Config.AllowDirect {
			changes["allow_direct"] = true
		}
		if !info.Config.AllowTTL && st.settings.Linked { // fences expire
			changes["allow_msg_ttl"] = true
		}
		st.update(info, changes, func(info *streamInfo) {
			st.retainedTTL = info.Config.AllowTTL
			then()
		})
	}
	st.lookUp(retainedStream, use, func() {
		c := st.config(retainedStream, retainedPrefix+">")
		c.MaxMsgsPerSubject = 1
		st.create(c, use)
	})
}

func (st *streams) lookUp(name string, found func(*streamInfo), missing func()) {
	st.manage("INFO."+name, nil, found, api.ErrStreamNotFound, missing)
}

func (st *streams) create(c *api.StreamConfig, then func(*streamInfo)) {
	if st.broker.conns == 0 {
		st.opened(errNoStreams)
		return
	}
	st.describe("CREATE."+c.Name, c, func(info *streamInfo, err error) {
		switch {
		case err == nil:
			then(info)
		case errors.Is(err, api.ErrStreamNameExist): // another server was faster
			st.manage("INFO."+c.Name, nil, then, 0, nil)
		case st.settings.Replicas == 0 && c.Replicas > 1 && tooManyReplicas(err):
			c.Replicas--
			st.create(c, then)
		default:
			st.opened(err)
		}
	})
}

// manage is describe for a step of open. The error expected calls otherwise, and any other one ends open.
func (st *streams) manage(endpoint string, body any, then func(*streamInfo), expected api.Code, otherwise func()) {
	st.describe(endpoint, body, func(info *streamInfo, err error) {
		switch {
		case err == nil:
			then(info)
		case otherwise != nil && errors.Is(err, expected):
			otherwise()
		default:
			st.opened(err)
		}
	})
}

// describe calls an endpoint that answers with the description of a stream.
func (st *streams) describe(endpoint string, body any, done func(*streamInfo, error)) {
	st.requests.callAs(lookupRequest, "STREAM."+endpoint, body, func(answer []byte, err error) {
		info := &streamInfo{text: answer}
		if err == nil && (json.Unmarshal(answer, info) != nil || info.Config.Name == "") {
			err = errAnswer
		}
		if err != nil {
			done(nil, fmt.Errorf("STREAM.%s: %w", endpoint, err))
			return
		}
		st.scaler.note(info)
		done(info, nil)
	})
}

// purge removes the messages on subject from the stream of messages: those below a sequence, or all if below is 0.
func (st *streams) purge(subject string, below uint64, done func(error)) {
	st.requests.call("STREAM.PURGE."+st.messages.name, &api.StreamPurgeRequest{Subject: subject, Sequence: below},
		func(_ []byte, err error) { done(err) })
}

// The last tokens of a session's subjects in the stream of messages.
const (
	queueToken    = ".q"
	receivedToken = ".in"
	windowToken   = ".out"
	claimToken    = ".own"
	liveToken     = ".live"
	asideToken    = ".off-" // the key of a filter follows

	unpublishedToken = ".pub"
)

func (st *streams) subjectOf(s *session, token string) string {
	return st.messages.stored + s.key + token
}

// pollInterval is the time between two reads of a connected session's queue, on a server with links. A push that a broken link
// has lost is found by the next push, or by this read. The directory is read as often.
const pollInterval = 30 * time.Second

// firstPoll is that time after a CONNECT, when other servers may not know the subscription to the pushes yet.
const firstPoll = time.Second

func (st *streams) asideSubject(s *session, filter string) string {
	return st.subjectOf(s, asideToken+keyOf(filter))
}

func (st *streams) noteDurable(seq uint64) {
	st.messages.durable = max(st.messages.durable, seq)
}
