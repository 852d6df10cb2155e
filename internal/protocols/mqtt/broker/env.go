package broker

import (
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/base/base62"
	"peregrine/internal/protocols/mqtt/message"
)

// env is what a broker shares with all its components: the host, the settings and the time of the step, and buffers.
type env struct {
	host     Host
	settings *Settings
	now      Time
	boot     string // identifies this broker in subjects and records
	ids      uint64 // counts the ids of messages and batches
	warnedAt int64

	bytes, cleanBytes int // the memory of all sessions, and of the clean ones

	encoder                  message.Encoder
	subject, header, payload []byte // memory for one outgoing message
	packet                   []byte
	outgoing                 message.Message

	stepShare int // Settings.Share in this step; 0: not asked yet
}

func (e *env) newID() string { return base62.Random(idLength, e.host.Random) }

// newMessageID returns an id for a message or a batch that no other one has.
func (e *env) newMessageID() string {
	e.ids++
	return e.boot + strconv.FormatUint(e.ids, 36)
}

// complain logs a failure of JetStream, at most once a second.
func (e *env) complain(what string, err error) {
	if err != errFenced && (e.warnedAt == 0 || e.now.Nanos-e.warnedAt >= int64(time.Second)) {
		e.warnedAt = e.now.Nanos
		e.host.Errorf("MQTT in account %q: unable to %s: %v", e.settings.Account, what, err)
	}
}

func (e *env) publish(subject, reply, header, payload []byte, request uint64) {
	e.outgoing = message.Message{Subject: subject, Reply: reply, Header: header, Payload: payload}
	e.host.Publish(&e.outgoing, request)
}

// attempt is publish for a request with a repetition, and for the other messages of its batch.
func (e *env) attempt(subject, reply, header, payload []byte, request uint64) {
	e.outgoing = message.Message{Subject: subject, Reply: reply, Header: header, Payload: payload}
	e.host.Attempt(&e.outgoing, request)
}

// fits reports whether a message of size bytes can reach the streams.
func (e *env) fits(size int) bool {
	return e.settings.StoredMax == 0 || size <= e.settings.StoredMax
}

// natsServerListens reports whether a nats-server with MQTT wants the copy of a message. It leaves the copy's subject in e.subject.
func (e *env) natsServerListens(subject []byte) bool {
	e.subject = append(append(e.subject[:0], "$MQTT.msgs."...), subject...)
	return e.host.Interested(e.subject)
}

// appendEntryTTL lets the stream remove an expired entry. An entry of QoS 2 stays, because a delivery that has begun must be completed.
func (e *env) appendEntryTTL(header []byte, en *entry) []byte {
	if expires := message.Expires(en.job.Message.Header); expires != 0 && en.qos == 1 {
		return e.appendTTL(header, expires)
	}
	return header
}

func (e *env) appendTTL(header []byte, expires int64) []byte {
	seconds := min(max((expires-e.now.UnixMillis)/1000, 0)+1, Forever)
	return codec.AppendHeaderLine(header, "Nats-TTL", strconv.FormatInt(seconds, 10))
}

// send sends a packet without a message. packet is e.packet with the bytes appended.
func (e *env) send(c *Conn, packet []byte) {
	e.packet = packet[:0]
	c.Peer.Send(packet)
}

func (e *env) sendAck(c *Conn, t mqtt.Type, id uint16, code mqtt.Code) {
	e.send(c, mqtt.AppendAck(e.packet, c.Version, t, id, code))
}
