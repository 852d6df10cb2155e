package contract

import (
	"bytes"
	"fmt"
	"strings"
)

// A topic is one of the subjects of a round.
type topic uint8

const (
	plainTopic  topic = iota // has only plain subscribers
	steadyTopic              // also has a queue group whose members stay
	sharedTopic              // also has two queue groups whose members leave
	jobsTopic                // has only a queue group whose members leave
	crowdTopic               // has only the subscribers of topology.crowd
)

var topicNames = []string{"open.plain", "open.steady", "open.shared", "closed.jobs", "closed.crowd"}

// topics is a set, with one bit for each topic.
type topics uint8

func (set topics) has(t topic) bool { return set&(1<<t) != 0 }

// A filter is the subject of a subscription within its round.
type filter struct {
	pattern string
	topics  topics
}

func literal(t topic) filter { return filter{topicNames[t], 1 << t} }

func wildcard(t topic) filter {
	_, last, _ := strings.Cut(topicNames[t], ".")
	return filter{"*." + last, 1 << t}
}

var (
	allOpen      = filter{"open.>", 1<<plainTopic | 1<<steadyTopic | 1<<sharedTopic}
	plainFilters = []filter{allOpen, literal(plainTopic), literal(sharedTopic), wildcard(sharedTopic)}
)

// A message describes itself in its payload. A publisher numbers its messages from 0, over all topics.
type message struct {
	publisher, seq int32
	topic          topic
}

// probeSeq is the number of all messages that find out whether the servers know a subscription.
const probeSeq = -1

const paddingMax = 40 << 10

// padding fills payloads. Each message has another part of it, so that mixed-up buffers show.
var padding = strings.Repeat("abcdefghijklmnopqrstuvwxyz", paddingMax/26+2)

// headFormat has a fixed length, so that the messages of a burst can have identical control lines.
const (
	headFormat = "%02d%d%07d"
	headLength = 10
)

func (m message) padding(size int) string { return padding[(m.seq+1)%26:][:size] }

// shape is what the messages of a burst have in common. The server has different paths for them.
type shape struct {
	padding       int
	reply, header bool
}

func (m message) write(b *strings.Builder, subject string, s shape) {
	const header = "NATS/1.0\r\nKey: value\r\n\r\n"
	if s.reply {
		subject += " reply"
	}
	size := headLength + s.padding
	if s.header {
		fmt.Fprintf(b, "HPUB %s %d %d\r\n%s", subject, len(header), len(header)+size, header)
	} else {
		fmt.Fprintf(b, "PUB %s %d\r\n", subject, size)
	}
	fmt.Fprintf(b, headFormat+"%s\r\n", m.publisher, m.topic, m.seq, m.padding(s.padding))
}

// parseMessage reads a payload and its line end.
func parseMessage(b []byte) (m message, ok bool) {
	b, ok = bytes.CutSuffix(b, []byte("\r\n"))
	if !ok || len(b) < headLength || len(b) > headLength+paddingMax {
		return m, false
	}
	m = message{publisher: int32(number(b[:2])), topic: topic(number(b[2:3])), seq: int32(number(b[3:headLength]))}
	if m.publisher < 0 || int(m.topic) >= len(topicNames) || m.seq < probeSeq {
		return m, false
	}
	return m, string(b[headLength:]) == m.padding(len(b)-headLength)
}
