package bench

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// manager makes streams and consumers, and asks about them. It belongs to the goroutine
// of the run.
type manager struct {
	c    *conn
	name string // of the streams that it makes; with several, a number follows
	// cluster is set if streams have three replicas.
	cluster *run
	// bytesMax limits each stream that it makes; 0: no limit.
	bytesMax int64
}

// errAnswered means that JetStream has answered with an error or a status.
var errAnswered = errors.New("JetStream answered")

const manageInbox = "_INBOX.manage"

func (r *run) manager() (*manager, error) {
	c, err := r.dial()
	if err != nil {
		return nil, err
	}
	m, err := newManager(c, r.target)
	if r.target.members != nil {
		m.cluster = r
	}
	if err == nil && r.target.scope != "" {
		err = m.limitStreams()
	}
	return m, err
}

func newManager(c *conn, t *Target) (*manager, error) {
	return &manager{c: c, name: "BENCH" + t.scope}, c.roundTrip([]byte("SUB " + manageInbox + " 1\r\n"))
}

// underway is how many requests wait for an answer at a time.
const underway = 64

// each sends n requests and waits until all are answered. An answer that tells of an error
// ends it.
func (m *manager) each(n int, request func(i int) (subject, body string)) error {
	var out []byte
	for sent, answered := 0, 0; answered < n; answered++ {
		if sent-answered <= underway/2 {
			out = out[:0]
			for ; sent < n && sent-answered < underway; sent++ {
				subject, body := request(sent)
				out = fmt.Appendf(out, "PUB %s %s %d\r\n%s\r\n", subject, manageInbox, len(body), body)
			}
			if err := m.c.write(out); err != nil {
				return err
			}
		}
		if _, err := m.answer(); err != nil {
			return err
		}
	}
	return nil
}

func (m *manager) ask(subject, body string) ([]byte, error) {
	if err := m.c.write(fmt.Appendf(nil, "PUB %s %s %d\r\n%s\r\n", subject, manageInbox, len(body), body)); err != nil {
		return nil, err
	}
	return m.answer()
}

// answer reads the next one.
func (m *manager) answer() ([]byte, error) {
	for {
		line, err := m.c.readLine()
		switch {
		case err != nil:
			return nil, err
		case bytes.HasPrefix(line, []byte("PING")):
			if err := m.c.write([]byte("PONG\r\n")); err != nil {
				return nil, err
			}
		case bytes.HasPrefix(line, []byte("MSG ")), bytes.HasPrefix(line, []byte("HMSG ")):
			fields := bytes.Fields(line)
			size, err := strconv.Atoi(string(fields[len(fields)-1]))
			if err != nil {
				return nil, fmt.Errorf("%w: %.80q", errStray, line)
			}
			body := make([]byte, size+2)
			if _, err := io.ReadFull(connReader{m.c}, body); err != nil {
				return nil, err
			}
			if line[0] == 'H' || bytes.Contains(body, []byte(`"error":`)) {
				return nil, fmt.Errorf("%w %.200q", errAnswered, body[:size])
			}
			return body[:size], nil
		case bytes.HasPrefix(line, []byte("-ERR")):
			return nil, fmt.Errorf("server answered %s", bytes.TrimSpace(line))
		}
	}
}

// connReader is the plain stream of a connection.
type connReader struct{ c *conn }

// Read implements io.Reader.
func (r connReader) Read(b []byte) (int, error) {
	n, err := r.c.read(b)
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// streamName is that of stream i, if there are n.
func (m *manager) streamName(i, n int) string {
	if n == 1 {
		return m.name
	}
	return fmt.Sprintf("%s%05d", m.name, i)
}

// streams makes n file streams with a subject each. extra follows in their configuration.
func (m *manager) streams(n int, subject func(i int) string, extra string) error {
	replicas := 1
	if m.cluster != nil {
		replicas = clusterSize
	}
	err := m.each(n, func(i int) (string, string) {
		name := m.streamName(i, n)
		return "$JS.API.STREAM.CREATE." + name, fmt.Sprintf(
			`{"name":%q,"subjects":[%q],"retention":"limits","max_consumers":100000,"max_msgs":-1,"max_bytes":%d,"max_age":0,"storage":"file",`+
				`"num_replicas":%d%s}`,
			name, subject(i), cmp.Or(m.bytesMax, -1), replicas, extra)
	})
	if m.shrink(err) {
		return m.streams(n, subject, extra)
	}
	if err != nil || n > 1 {
		return err
	}
	return m.lead("STREAM", m.name, 0)
}

// consumers makes n consumers of the stream that has no number. config is that of each.
func (m *manager) consumers(n int, config func(i int) string) error {
	err := m.each(n, func(i int) (string, string) {
		return fmt.Sprintf("$JS.API.CONSUMER.CREATE.%s.C%05d", m.name, i),
			fmt.Sprintf(`{"stream_name":%q,"config":{"name":"C%05d","durable_name":"C%05d",%s}}`, m.name, i, i, config(i))
	})
	if err != nil || n > 1 {
		return err
	}
	return m.lead("CONSUMER", m.name+".C00000", 0)
}

// stored asks how many messages a stream has. It includes those that the limit of the manager has removed.
func (m *manager) stored(stream string) (uint64, error) {
	body, err := m.ask("$JS.API.STREAM.INFO."+stream, "")
	if err != nil {
		return 0, err
	}
	var info struct {
		State struct {
			Messages uint64 `json:"messages"`
			Last     uint64 `json:"last_seq"`
		} `json:"state"`
	}
	err = json.Unmarshal(body, &info)
	if m.bytesMax > 0 {
		return info.State.Last, err
	}
	return info.State.Messages, err
}

// settled waits until a consumer's messages are all acknowledged: the reference counts
// acknowledgements some time after it has read them.
func (m *manager) settled(r *run, consumer string) error {
	for end := nanotime() + int64(r.Patience); ; {
		err := m.open(consumer)
		if err == nil || nanotime() > end {
			return err
		}
		if err := r.pause(awaitPause); err != nil {
			return err
		}
	}
}

// open returns an error if messages of a consumer are not acknowledged.
func (m *manager) open(consumer string) error {
	body, err := m.ask("$JS.API.CONSUMER.INFO."+m.name+"."+consumer, "")
	if err != nil {
		return err
	}
	var info struct {
		Pending     int `json:"num_ack_pending"`
		Redelivered int `json:"num_redelivered"`
	}
	if err := json.Unmarshal(body, &info); err != nil {
		return err
	}
	if info.Pending+info.Redelivered > 0 {
		return fmt.Errorf("%d messages are not acknowledged, %d were delivered again", info.Pending, info.Redelivered)
	}
	return nil
}
