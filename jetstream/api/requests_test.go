package api

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var otherRequests = flag.String("requests", "", "also play this `file` of requests, as default.txt")

// TestRequests plays the requests of conformance/jetstream/testdata/requests, with the
// answers of nats-server, against a server that keeps configurations and nothing else.
func TestRequests(t *testing.T) {
	dir := filepath.Join("..", "..", "conformance", "jetstream", "testdata", "requests")
	refused := 0
	for name, rules := range map[string]Rules{
		"default":   {Server: serverLimits(1e9), Account: map[string]AccountLimits{"": unlimitedAccount}},
		"consumers": {Server: serverLimits(1e9), Account: map[string]AccountLimits{"": unlimitedAccount}},
		"limits": {
			Server: ServerLimits{MaxMemory: 100e6, MaxStorage: 100e6, MaxAckPending: 100, MaxRequestBatch: 250,
				DuplicateWindow: time.Minute, MaxConsumers: DefaultMaxConsumers},
			Account: map[string]AccountLimits{"": {MaxMemory: 1 << 20, MaxStorage: 10 << 20, MaxStreams: 3, MaxConsumers: 2, MaxAckPending: 50,
				MaxBytesRequired: true, MemoryMaxStreamBytes: 0, StorageMaxStreamBytes: 5 << 20}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join(dir, name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			refused += playRequests(t, &model{rules: rules}, string(text))
		})
	}
	if *otherRequests != "" {
		text, err := os.ReadFile(*otherRequests)
		if err != nil {
			t.Fatal(err)
		}
		playRequests(t, &model{rules: Rules{Server: serverLimits(1e9), Account: map[string]AccountLimits{"": unlimitedAccount}}}, string(text))
	}
	if refused < 250 {
		t.Errorf("only %d requests are refused", refused)
	}
}

func serverLimits(bytes int64) ServerLimits {
	return ServerLimits{MaxMemory: bytes, MaxStorage: bytes, MaxConsumers: DefaultMaxConsumers}
}

var unlimitedAccount = AccountLimits{MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1}

var repeated = regexp.MustCompile(`<<(.+?)\*(\d+)>>`)

// playRequests returns how many requests are refused.
func playRequests(t *testing.T, m *model, text string) (refused int) {
	place, header := "", http.Header{}
	var got []string
	published := false // the last request was a message for a stream
	for i, line := range strings.Split(text, "\n") {
		mark, rest, _ := strings.Cut(line, " ")
		switch mark {
		case "==":
			m.reset()
		case "^":
			key, value, _ := strings.Cut(expand(rest), ": ")
			header[key] = append(header[key], value)
		case ">":
			place = fmt.Sprintf("line %d: %.200s", i+1, line)
			subject, body, _ := strings.Cut(expand(rest), " ")
			if published = strings.HasPrefix(subject, "/"); published {
				continue // package jetstream plays these, the model keeps no messages
			}
			got = m.ask(subject, strings.Join(header["Nats-Required-Api-Level"], ""), []byte(body))
			header = http.Header{}
		case "<", "=":
			if published {
				continue
			}
			if mark == "=" {
				if len(got) < 2 || canonical(t, got[1]) != canonical(t, rest) {
					t.Errorf("%s\n got %.900s\nwant %.900s", place, got, rest)
				}
				continue
			}
			if got[0] != rest {
				t.Errorf("%s\n got %.300s\nwant %.300s", place, got[0], rest)
			}
			if rest != "ok" && rest != "silent" && rest != "empty" {
				refused++
			}
		}
	}
	return refused
}

func expand(line string) string {
	return repeated.ReplaceAllStringFunc(line, func(s string) string {
		part := repeated.FindStringSubmatch(s)
		n, _ := strconv.Atoi(part[2])
		return strings.Repeat(part[1], n)
	})
}

func canonical(t *testing.T, text string) string {
	t.Helper()
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	if c, ok := v.(map[string]any); ok && c["sources"] != nil && c["duplicate_window"] == float64(DefaultDuplicateWindow) {
		delete(c, "duplicate_window") // nats-server has no such default with sources
	}
	b, _ := json.Marshal(v)
	return string(b)
}

// model answers API requests from the rules alone.
type model struct {
	rules   Rules
	streams *StreamSet
	names   int
}

func (m *model) reset() {
	m.streams = &StreamSet{}
	m.rules.Streams = m.streams
	m.rules.HasInterest = func(string) bool { return false }
	m.rules.NewName = func() string { m.names++; return Hash(strconv.Itoa(m.names)) }
}

// ask returns the answer in the words of the table, and a configuration if it has one.
func (m *model) ask(subject, level string, body []byte) []string {
	for prefix, answer := range map[string]func(m *model, name string, body []byte) (any, *Error){
		"STREAM.CREATE.":     (*model).create,
		"STREAM.UPDATE.":     (*model).update,
		"STREAM.DELETE.":     (*model).remove,
		"STREAM.PURGE.":      (*model).purge,
		"STREAM.INFO.":       (*model).info,
		"STREAM.NAMES":       paged[StreamNamesRequest],
		"STREAM.LIST":        paged[StreamListRequest],
		"STREAM.MSG.GET.":    (*model).get,
		"STREAM.MSG.DELETE.": (*model).removeMsg,
		"STREAM.SNAPSHOT.":   (*model).snapshot,
		"STREAM.RESTORE.":    (*model).restore,
		"CONSUMER.NAMES.":    (*model).consumers,
		"CONSUMER.LIST.":     (*model).consumers,
		"CONSUMER.INFO.":     (*model).consumer,
		"CONSUMER.DELETE.":   (*model).consumer,
		"CONSUMER.PAUSE.":    (*model).pause,
		"CONSUMER.UNPIN.":    (*model).unpin,
		"CONSUMER.RESET.":    (*model).restart,
		"INFO":               func(*model, string, []byte) (any, *Error) { return nil, nil },
	} {
		if name, ok := strings.CutPrefix(subject, prefix); ok {
			if LevelTooHigh([]byte(level)) {
				return told(nil, ErrRequiredApiLevel.Err())
			}
			return told(answer(m, name, body))
		}
	}
	if name, ok := strings.CutPrefix(subject, "DIRECT.GET."); ok {
		return []string{m.direct(name, level, body)}
	}
	if name, ok := strings.CutPrefix(subject, "CONSUMER.MSG.NEXT."); ok {
		return []string{m.next(name, level, body)}
	}
	if strings.HasPrefix(subject, "$JS.PUB.") {
		return []string{"status 503"}
	}
	for _, cluster := range []string{".LEADER.", ".PEER.", ".CANCEL_MOVE."} {
		if strings.Contains(subject, cluster) {
			return told(nil, ErrClusterRequired.Err())
		}
	}
	t, ok := ParseConsumerTarget(strings.TrimPrefix(subject, "CONSUMER."))
	if !ok {
		return []string{"silent"}
	}
	return m.createConsumer(t, level, body)
}

func told(config any, err *Error) []string {
	if err == ErrConsumerOffline.Err() {
		return []string{"silent"}
	}
	if err != nil {
		return []string{fmt.Sprintf("%d %d %s", err.Status, err.Code, err.Description)}
	}
	if config == nil {
		return []string{"ok"}
	}
	text, jsonErr := json.Marshal(config)
	if jsonErr != nil {
		panic(jsonErr)
	}
	return []string{"ok", string(text)}
}

func (m *model) create(name string, body []byte) (any, *Error) {
	req, err := DecodeStreamConfig(body, true)
	if err != nil {
		return nil, err
	}
	c, _, err := m.rules.CreateStream(name, req)
	if err != nil {
		return nil, err
	}
	m.put(c)
	return c, nil
}

func (m *model) put(c *StreamConfig) {
	m.streams.Put(c, time.Time{}, "")
	m.rules.Server.ReservedMemory, m.rules.Server.ReservedStorage = 0, 0
	_, m.rules.Server.ReservedMemory = m.streams.Reserved(StorageMemory, 0, "")
	_, m.rules.Server.ReservedStorage = m.streams.Reserved(StorageFile, 0, "")
}

func (m *model) update(name string, body []byte) (any, *Error) {
	req, err := DecodeStreamConfig(body, true)
	if err != nil {
		return nil, err
	}
	c, err := m.rules.UpdateStream(name, req)
	if err != nil {
		return nil, err
	}
	m.put(c)
	return c, nil
}

// find returns the stream, or what is answered without one.
func (m *model) find(name string) (*StreamConfig, *Error) {
	if c := m.streams.Stream(name); c != nil {
		return c, nil
	}
	return nil, ErrStreamNotFound.Err()
}

func (m *model) remove(name string, body []byte) (any, *Error) {
	if !IsEmpty(body) {
		return nil, ErrNotEmptyRequest.Err()
	}
	_, err := m.find(name)
	m.streams.Remove(name)
	return nil, err
}

func (m *model) purge(name string, body []byte) (any, *Error) {
	var req StreamPurgeRequest
	if IsJSON(body) {
		if err := Decode(body, &req, true); err != nil {
			return nil, err
		}
	}
	if !req.Valid() {
		return nil, ErrBadRequest.Err()
	}
	c, err := m.find(name)
	if err != nil {
		return nil, err
	}
	return nil, req.Check(c)
}

func (m *model) info(name string, body []byte) (any, *Error) {
	if _, err := paged[StreamInfoRequest](m, name, body); err != nil {
		return nil, err
	}
	_, err := m.find(name)
	return nil, err
}

func paged[T any](_ *model, _ string, body []byte) (any, *Error) {
	if !IsJSON(body) {
		return nil, nil
	}
	return nil, Decode(body, new(T), true)
}

func (m *model) get(name string, body []byte) (any, *Error) {
	var req MsgGetRequest
	if IsEmpty(body) {
		return nil, ErrBadRequest.Err()
	}
	if err := Decode(body, &req, true); err != nil {
		return nil, err
	}
	if !req.Valid() {
		return nil, ErrBadRequest.Err()
	}
	if _, err := m.find(name); err != nil {
		return nil, err
	}
	return nil, ErrNoMessageFound.Err()
}

func (m *model) removeMsg(name string, body []byte) (any, *Error) {
	var req MsgDeleteRequest
	if IsEmpty(body) {
		return nil, ErrBadRequest.Err()
	}
	if err := Decode(body, &req, true); err != nil {
		return nil, err
	}
	c, err := m.find(name)
	if err != nil {
		return nil, err
	}
	if err = req.Check(c); err != nil {
		return nil, err
	}
	return nil, ErrStreamMsgDeleteFailed.With("stream store EOF")
}

func (m *model) snapshot(name string, body []byte) (any, *Error) {
	var req StreamSnapshotRequest
	if IsEmpty(body) {
		return nil, ErrBadRequest.Err()
	}
	if _, err := m.find(name); err != nil {
		return nil, err
	}
	if err := Decode(body, &req, true); err != nil {
		return nil, err
	}
	return nil, req.Check()
}

func (m *model) restore(name string, body []byte) (any, *Error) {
	var req StreamRestoreRequest
	if IsEmpty(body) {
		return nil, ErrBadRequest.Err()
	}
	if err := Decode(body, &req, true); err != nil {
		return nil, err
	}
	_, err := m.rules.RestoreStream(name, &req)
	return nil, err
}

func (m *model) consumers(name string, body []byte) (any, *Error) {
	if _, err := paged[ConsumersRequest](m, name, body); err != nil {
		return nil, err
	}
	_, err := m.find(name)
	return nil, err
}

func (m *model) findConsumer(names string) (*ConsumerConfig, *Error) {
	stream, name, _ := strings.Cut(names, ".")
	if _, err := m.find(stream); err != nil {
		return nil, err
	}
	if c := m.streams.Consumers(stream).Consumer(name); c != nil {
		return c, nil
	}
	return nil, ErrConsumerNotFound.Err()
}

func (m *model) consumer(names string, body []byte) (any, *Error) {
	if !IsEmpty(body) {
		return nil, ErrNotEmptyRequest.Err()
	}
	_, err := m.findConsumer(names)
	return nil, err
}

func (m *model) pause(names string, body []byte) (any, *Error) {
	if _, err := paged[ConsumerPauseRequest](m, names, body); err != nil {
		return nil, err
	}
	_, err := m.findConsumer(names)
	return nil, err
}

func (m *model) unpin(names string, body []byte) (any, *Error) {
	req, err := DecodeUnpin(body)
	if err != nil {
		return nil, err
	}
	c, err := m.findConsumer(names)
	if err != nil {
		return nil, err
	}
	return nil, judge(rule{!contains(c.PriorityGroups, req.Group), ErrConsumerInvalidPriorityGroup, ""})
}

func contains(list []string, s string) bool {
	return slices.Contains(list, s)
}

// restart is CONSUMER.RESET. Nobody answers for a consumer that is not there.
func (m *model) restart(names string, body []byte) (any, *Error) {
	c, err := m.findConsumer(names)
	if err != nil {
		return nil, ErrConsumerOffline.Err()
	}
	req, err := DecodeReset(body)
	if err != nil {
		return nil, err
	}
	return nil, req.Check(c, 1)
}

func (m *model) createConsumer(t Target, level string, body []byte) []string {
	var req CreateConsumerRequest
	if err := Decode(body, &req, true); err != nil {
		return told(nil, err)
	}
	if LevelTooHigh([]byte(level)) {
		return told(nil, ErrRequiredApiLevel.Err())
	}
	d, err := m.rules.CreateConsumer(t, &req, "")
	if err != nil {
		return told(nil, err)
	}
	m.streams.ConsumerSet(t.Stream).Put(d.Config, "")
	return told(d.Config, nil)
}

// statusOf turns a header block into the words of the table.
func statusOf(block string) string {
	return strings.TrimSuffix("status "+strings.TrimPrefix(block, "NATS/1.0 "), "\r\n\r\n")
}

func (m *model) direct(name, level string, body []byte) string {
	name, subject, _ := strings.Cut(name, ".")
	if c := m.streams.Stream(name); c == nil || !c.AllowDirect {
		return "status 503"
	}
	var req MsgGetRequest
	switch {
	case LevelTooHigh([]byte(level)):
		return statusOf(StatusRequiredAPILevel)
	case len(body) == 0 && subject == "":
		return statusOf(StatusEmptyRequest)
	case len(body) != 0 && json.Unmarshal(body, &req) != nil:
		return statusOf(StatusMalformedRequest)
	}
	if status := req.CheckDirect(subject); status != "" {
		return statusOf(status)
	}
	if len(req.MultiLast) > 0 {
		return statusOf(StatusNoResults)
	}
	return statusOf(StatusMessageNotFound)
}

func (m *model) next(names, level string, body []byte) string {
	c, err := m.findConsumer(names)
	switch {
	case err != nil:
		return "status 503"
	case c.IsPush():
		return "status 409 Consumer is push based"
	case LevelTooHigh([]byte(level)):
		return statusOf(StatusRequiredAPILevel)
	}
	req, bad := ParsePull(body)
	if bad != nil {
		return "status 400 Bad Request - " + bad.Error()
	}
	if code, text := req.Check(c); code != 0 {
		return fmt.Sprintf("status %d %s", code, text)
	}
	if req.NoWait {
		return "status 404 No Messages"
	}
	return "status 408 Request Timeout"
}
