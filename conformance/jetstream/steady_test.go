package jetstream

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// steadier replaces what differs between two runs by names. A time gets the same name wherever it
// appears again, so two runs also agree on which times are equal.
type steadier struct {
	times     map[string]string
	ids       map[string]string // identifiers by their short names; unless it is nil, messages are written verbatim
	anyServer bool              // leave out the members that tell a cluster from a single server
}

var (
	ids    = regexp.MustCompile(`^[0-9A-Za-z]{22}$`)
	random = regexp.MustCompile(`(\$JS\.SNAPSHOT\.\w+\.[^. ]+\.)[0-9A-Za-z]{22}`)
	// An ack subject ends in the stored time and the number of messages that wait.
	ack = regexp.MustCompile(`^(\$JS\.ACK(?:\.[^. ]+){5}\.)(\d+)(\.\d+)$`)
	// The last word of a source's header tells streams of one name apart.
	// Requests for consumers of other streams have random names in them.
	far    = regexp.MustCompile(`^(back\.[MS]\.|\$JSC\.R\.|JS_(?:MIRROR|SRC)_\w{8}_)\w{8}$`)
	origin = regexp.MustCompile(`^(Nats-Stream-Source: (?:[^ ]+ ){5})[^ ]+$`)
)

func (s *steadier) time(text string) string {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Year() == 1 {
		return text
	}
	key := t.UTC().String()
	if s.times[key] == "" {
		s.times[key] = fmt.Sprintf("<time %d>", len(s.times)+1)
	}
	return s.times[key]
}

// json writes a value with sorted members, one line.
func (s *steadier) json(data []byte) string {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil || decoder.More() {
		return fmt.Sprintf("%.200q", data)
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(s.value("", value)); err != nil {
		return err.Error()
	}
	return strings.TrimSpace(out.String())
}

func (s *steadier) value(key string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		if s.anyServer {
			for _, name := range []string{"cluster", "alternates", "num_replicas", "server", "leader", "replicas"} {
				delete(v, name)
			}
			if _, usage := v["reserved_storage"]; usage { // servers tell each other their usage a little later
				delete(v, "memory")
				delete(v, "storage")
			}
		}
		dropProgress(v)
		if hasDefaultWindow(v) {
			delete(v, "duplicate_window")
		}
		if key == "api" { // counts of requests: a test repeats some until something has happened
			v["total"], v["errors"] = "<number>", "<number>"
			delete(v, "inflight")
		}
		if last, ok := v["last_seq"].(json.Number); ok && last == "0" {
			// Of a stream that never had a message, nats-server may say that sequence 0 was deleted,
			// and after a purge that it begins at 1.
			delete(v, "num_deleted")
			delete(v, "deleted")
			v["first_seq"] = json.Number("0")
		}
		for _, name := range slices.Sorted(maps.Keys(v)) { // names of times count in a steady order
			v[name] = s.value(name, v[name])
		}
	case []any:
		for i, element := range v {
			v[i] = s.value(key, element)
		}
		if key == "sources" { // nats-server has them in any order
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
	case string:
		return s.text(key, v)
	case json.Number:
		switch key {
		case "id": // of a client
			return "<number>"
		case "active", "ack_time", "pause_remaining", "rtt":
			if v != "-1" {
				return "<some>"
			}
		}
	}
	return value
}

// hasDefaultWindow reports whether a stream has sources, and the duplicate window that only Peregrine gives it unasked.
func hasDefaultWindow(config map[string]any) bool {
	window := config["duplicate_window"]
	return config["sources"] != nil && window != nil && (window == json.Number("120000000000") || window == config["max_age"])
}

// dropProgress removes the progress of a mirror or of sources from the response to a create or an update. The copying races with that
// response in both servers.
func dropProgress(response map[string]any) {
	kind, _ := response["type"].(string)
	if !strings.HasSuffix(kind, ".stream_create_response") && !strings.HasSuffix(kind, ".stream_update_response") {
		return
	}
	sources, _ := response["sources"].([]any)
	for _, source := range append(sources, response["mirror"]) {
		if info, ok := source.(map[string]any); ok {
			delete(response, "state")
			for _, name := range []string{"active", "lag", "seq", "error"} {
				delete(info, name)
			}
		}
	}
}

func (s *steadier) text(key, v string) string {
	switch key {
	case "ts", "timestamp", "start", "end":
		return "<now>"
	case "rtt", "host", "server_id":
		return "<some>"
	case "request", "response": // of an audit: JSON in a string
		return s.json([]byte(v))
	case "created", "time", "first_ts", "last_ts", "last_active", "pinned_ts":
		return s.time(v)
	case "hdrs":
		block, err := base64.StdEncoding.DecodeString(v)
		if err != nil {
			return v
		}
		return s.header(strings.TrimSuffix(string(block), "\r\n\r\n"))
	case "data":
		block, err := base64.StdEncoding.DecodeString(v)
		if err != nil {
			return v
		}
		return short(block)
	}
	if ids.MatchString(v) {
		return "<id>"
	}
	return far.ReplaceAllString(random.ReplaceAllString(v, "$1<id>"), "$1<id>")
}

// header writes the lines of a header block in their order.
func (s *steadier) header(block string) string {
	lines := strings.Split(strings.TrimPrefix(block, "NATS/1.0\r\n"), "\r\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "Peregrine-Republished: ") })
	for i, line := range lines {
		name, value, _ := strings.Cut(line, ": ")
		switch name {
		case "Nats-Time-Stamp", "Nats-Schedule-Next":
			lines[i] = name + ": " + s.time(value)
		case "Nats-Subject":
			lines[i] = name + ": " + s.subject(value)
		case "Nats-Pin-Id":
			lines[i] = name + ": <id>"
		case "Nats-Schedule":
			if at, ok := strings.CutPrefix(value, "@at "); ok {
				lines[i] = name + ": @at " + s.time(at)
			}
		default:
			lines[i] = random.ReplaceAllString(origin.ReplaceAllString(line, "$1<stream>"), "$1<id>")
		}
	}
	return strings.Join(lines, " | ")
}

// message writes what came: its subject if a subscription got it, header and body.
func (s *steadier) message(m *frame) string {
	if s.ids != nil {
		return s.verbatim(*m)
	}
	text := ""
	if m.header != "" {
		text = "[" + s.header(strings.TrimSuffix(m.header, "\r\n\r\n")) + "] "
	}
	if strings.HasPrefix(m.body, "{") {
		return text + s.json([]byte(m.body))
	}
	return text + short([]byte(m.body))
}

func (s *steadier) subject(name string) string {
	return far.ReplaceAllString(random.ReplaceAllString(ack.ReplaceAllString(name, "$1<time>$3"), "$1<id>"), "$1<id>")
}

func short(data []byte) string {
	if len(data) > 100 {
		return fmt.Sprintf("%q… %d bytes", data[:20], len(data))
	}
	return fmt.Sprintf("%q", data)
}
