package storeimport

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/codec"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/sublist"
)

// nats-server keeps MQTT sessions in these streams of an account:
//
//	$MQTT_sess      a JSON record for each client, with its filters and their consumers
//	$MQTT_msgs      each message of QoS 1 or 2 once, on $MQTT.msgs.<subject>; the consumers are the queues
//	$MQTT_qos2in    messages of QoS 2 before their PUBREL, on $MQTT.qos2.in.<client>.<packet id>
//	$MQTT_out       PUBRELs to send, on $MQTT.out.pubrel.<hash of the client>
//
// They are imported like other streams. In addition, two streams in the layout of package broker are made of
// them. Retained messages have the same layout in both servers.

// mqttAccount converts the sessions of one account.
type mqttAccount struct {
	*conversion
	from    map[string]*plan // the account's streams, by name
	dir     string           // for findings
	seed    *broker.Seed
	now     time.Time
	clients map[string]*mqttClient
	queues  *sublist.List[mqttQueue]
}

// mqttClient is a session. The exported fields are those of nats-server's record.
type mqttClient struct {
	ID        string                         `json:"id"`
	Clean     bool                           `json:"clean"`
	Subs      map[string]uint8               `json:"subs"` // QoS by subject
	Consumers map[string]*api.ConsumerConfig `json:"cons"` // by subject; the parent of "a.>" is "a fwc"

	filters            []broker.Subscription
	received, released map[uint16]bool // packet ids
}

// mqttQueue is one subject of a filter with QoS 1 or 2.
type mqttQueue struct {
	client  *mqttClient
	filter  broker.Subscription
	subject string
	state   *store.ConsumerChange // nil if nats-server has no consumer for it
}

// planMQTT adds the plans of the streams that have the MQTT sessions.
func (c *conversion) planMQTT(ctx context.Context) error {
	accounts := map[string]map[string]*plan{}
	for _, p := range c.plans {
		if strings.HasPrefix(p.Name, "$MQTT_") {
			if accounts[p.Account] == nil {
				accounts[p.Account] = map[string]*plan{}
			}
			accounts[p.Account][p.Name] = p
		}
	}
	for _, name := range slices.Sorted(maps.Keys(accounts)) {
		a := &mqttAccount{
			conversion: c, from: accounts[name], seed: broker.NewSeed(), now: time.Now().UTC(),
			clients: map[string]*mqttClient{}, queues: sublist.New[mqttQueue](sublist.Options{Shards: 1}),
		}
		// A backup of Peregrine may have brought streams in its own layout.
		sessions := a.from["$MQTT_sess"]
		if sessions == nil || !slices.ContainsFunc(sessions.config.Subjects,
			func(s string) bool { return strings.HasPrefix(s, "$MQTT.sess.") }) ||
			a.from[a.seed.Sessions.Name] != nil || a.from[a.seed.Messages.Name] != nil {
			continue
		}
		a.dir = sessions.Dir
		if err := a.plan(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// read visits the messages of one of nats-server's streams, if it exists. The import of that stream reports its damage.
func (a *mqttAccount) read(ctx context.Context, stream string, visit func(*store.Message) error) error {
	if p := a.from[stream]; p != nil {
		return p.Reread(visit, func(int64) error { return ctx.Err() })
	}
	return nil
}

func (a *mqttAccount) plan(ctx context.Context, account string) error {
	if err := a.readClients(ctx); err != nil || len(a.clients) == 0 {
		return err
	}
	if err := a.readPacketIDs(ctx); err != nil {
		return err
	}
	for _, made := range []struct {
		config  *api.StreamConfig
		first   store.Seq
		produce func(context.Context, emit) error
	}{{a.seed.Sessions, 1, a.records}, {a.seed.Messages, broker.SeedFirstSeq, a.entries}} {
		p := &plan{Stream: &natsstore.Stream{Account: account, Name: made.config.Name, Dir: a.dir}}
		made.config.Replicas = a.from["$MQTT_sess"].config.Replicas
		text, err := json.Marshal(made.config)
		if err == nil {
			err = json.Unmarshal(text, &p.Config)
		}
		p.produce = func(ctx context.Context, visit func(*store.Message) error) error {
			m := store.Message{Seq: made.first - 1, Time: a.now.UnixNano()}
			return made.produce(ctx, func(subject string, payload []byte) error {
				m.Seq, m.Subject, m.Payload = m.Seq+1, []byte(subject), payload
				return visit(&m)
			})
		}
		if err == nil { // each session gets a copy of a message, so only counting tells the room
			p.Last, p.LastTime = uint64(made.first-1), a.now.UnixNano()
			err = p.produce(ctx, func(m *store.Message) error {
				p.Last, p.Msgs, p.Bytes = uint64(m.Seq), p.Msgs+1, p.Bytes+uint64(size(m)+recordOverhead)
				return nil
			})
		}
		if err != nil {
			return err
		}
		if p.opened = a.planStream(p); p.opened {
			a.plans = append(a.plans, p)
		}
	}
	a.note(a.dir,
		"MQTT sessions: %d. Peregrine has them in the streams %s and %s, and does not use this stream, $MQTT_msgs, $MQTT_qos2in and $MQTT_out",
		len(a.clients), a.seed.Sessions.Name, a.seed.Messages.Name)
	return nil
}

func (a *mqttAccount) readClients(ctx context.Context) error {
	err := a.read(ctx, "$MQTT_sess", func(m *store.Message) error {
		client := &mqttClient{received: map[uint16]bool{}, released: map[uint16]bool{}}
		if json.Unmarshal(m.Payload, client) != nil || client.ID == "" {
			a.loss(a.dir, "message %d is not the record of an MQTT session", m.Seq)
		} else if a.clients[client.ID] = client; client.Clean { // the last record of a client counts
			delete(a.clients, client.ID)
		}
		return nil
	})
	states := map[string]*store.ConsumerChange{}
	if p := a.from["$MQTT_msgs"]; p != nil {
		for _, consumer := range p.consumers {
			if consumer.config != nil && !consumer.unplaced {
				states[consumer.config.Name] = &consumer.state
			}
		}
	}
	for _, client := range a.clients {
		for _, subject := range slices.Sorted(maps.Keys(client.Subs)) {
			a.addFilter(client, subject, states)
		}
	}
	return err
}

func (a *mqttAccount) addFilter(client *mqttClient, subject string, states map[string]*store.ConsumerChange) {
	sub := broker.Subscription{Filter: filterOf(subject), QoS: client.Subs[subject]}
	parsed, ok := topic.ParseFilter(sub.Filter)
	if !ok || parsed.Subject != subject || parsed.Group != "" || sub.QoS > 2 {
		a.loss(a.dir, "the subscription of the MQTT client %.100q to the subject %.200q cannot be converted", client.ID, subject)
		return
	}
	if client.filters = append(client.filters, sub); sub.QoS == 0 {
		return
	}
	for i, subject := range parsed.Subjects() {
		q := &mqttQueue{client: client, filter: sub, subject: subject}
		if config := client.Consumers[subject+[...]string{"", " fwc"}[i]]; config != nil {
			q.state = states[config.Durable]
		}
		_ = a.queues.Insert(subject, "", 0, 1, q) // ParseFilter returns only valid subjects
	}
}

// filterOf returns the topic filter that has become a subject.
func filterOf(subject string) string {
	levels := strings.Split(subject, ".")
	for i, token := range levels {
		switch token {
		case "*":
			levels[i] = "+"
		case ">":
			levels[i] = "#"
		default:
			name, _ := topic.AppendName(nil, []byte(token)) // the caller checks the whole filter
			levels[i] = string(name)
		}
	}
	return strings.Join(levels, "/")
}

// readPacketIDs finds the messages of QoS 2 that are halfway through their handshakes.
func (a *mqttAccount) readPacketIDs(ctx context.Context) error {
	byHash := map[string]*mqttClient{}
	for id, client := range a.clients {
		byHash["$MQTT.out.pubrel."+api.Hash(id)] = client
	}
	err := a.read(ctx, "$MQTT_out", func(m *store.Message) error {
		id, err := strconv.ParseUint(string(codec.HeaderGet(m.Header, "Nmqtt-PubRel")), 10, 16)
		if client := byHash[string(m.Subject)]; client != nil && err == nil && id > 0 {
			client.released[uint16(id)] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.read(ctx, "$MQTT_qos2in", func(m *store.Message) error {
		if client, id := a.senderOf(m); client != nil {
			client.received[id] = true
			a.note(a.dir, "a message of QoS 2 from the MQTT client %.100q to the subject %.200q had no PUBREL yet: "+
				"stored sessions get it, but NATS subscribers and streams do not, and it is not retained", client.ID,
				codec.HeaderGet(m.Header, "Nmqtt-Subject"))
		}
		return nil
	})
}

// senderOf returns the session that will release a message of $MQTT_qos2in, or nil.
func (a *mqttAccount) senderOf(m *store.Message) (*mqttClient, uint16) {
	rest := strings.TrimPrefix(string(m.Subject), "$MQTT.qos2.in.")
	dot := strings.LastIndexByte(rest, '.')
	id, err := strconv.ParseUint(rest[dot+1:], 10, 16)
	if dot < 0 || err != nil {
		return nil, 0
	}
	return a.clients[rest[:dot]], uint16(id)
}

// emit receives the next message of a stream that the import makes.
type emit func(subject string, payload []byte) error

func (a *mqttAccount) records(_ context.Context, emit emit) error {
	for _, id := range slices.Sorted(maps.Keys(a.clients)) {
		client, expiry := a.clients[id], uint32(broker.Forever)
		for _, config := range client.Consumers { // the option consumer_inactive_threshold
			if config != nil && config.InactiveThreshold > 0 {
				expiry = uint32(min(config.InactiveThreshold/time.Second+1, broker.Forever))
			}
		}
		if err := emit(a.seed.Record(id, client.filters, expiry, a.now.UnixMilli())); err != nil {
			return err
		}
	}
	return nil
}

func (a *mqttAccount) entries(ctx context.Context, emit emit) error {
	var matched sublist.Result[mqttQueue]
	queue := func(m *message.Message, wants func(*mqttQueue) bool) (err error) {
		a.queues.Match(m.Subject, &matched)
		for _, q := range matched.Plain {
			if qos := min(message.QoS(m.Header), q.filter.QoS); err == nil && qos > 0 && wants(q) && !topic.Hides(q.subject, m.Subject) {
				err = emit(a.seed.Entry(q.client.ID, q.filter.Filter, qos, m))
			}
		}
		return err
	}
	err := a.read(ctx, "$MQTT_msgs", func(m *store.Message) error {
		subject := bytes.TrimPrefix(m.Subject, []byte("$MQTT.msgs."))
		return queue(&message.Message{Subject: subject, Header: m.Header, Payload: m.Payload}, func(q *mqttQueue) bool { return q.needs(m.Seq) })
	})
	if err != nil {
		return err
	}
	// Peregrine delivers a message of QoS 2 before its PUBREL, and remembers only the packet id.
	err = a.read(ctx, "$MQTT_qos2in", func(m *store.Message) error {
		subject := codec.HeaderGet(m.Header, "Nmqtt-Subject")
		if client, _ := a.senderOf(m); client == nil || len(subject) == 0 {
			return nil
		}
		return queue(&message.Message{Subject: subject, Header: []byte("NATS/1.0\r\nNmqtt-Pub:2\r\n\r\n"), Payload: m.Payload},
			func(*mqttQueue) bool { return true })
	})
	for _, id := range slices.Sorted(maps.Keys(a.clients)) {
		if ids := a.clients[id].received; err == nil && len(ids) > 0 {
			err = emit(a.seed.Received(id, ids))
		}
		if ids := a.clients[id].released; err == nil && len(ids) > 0 {
			err = emit(a.seed.Released(id, ids))
		}
	}
	return err
}

// needs reports whether the client has not acknowledged a message of $MQTT_msgs.
func (q *mqttQueue) needs(seq store.Seq) bool {
	if q.state == nil {
		return false
	}
	_, pending := slices.BinarySearchFunc(q.state.Pending, seq,
		func(p store.PendingMessage, seq store.Seq) int { return cmp.Compare(p.Stream, seq) })
	return pending || seq > q.state.Delivered.Stream
}
