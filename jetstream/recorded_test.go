package jetstream

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

// TestRecorded plays the requests of conformance/jetstream/testdata/requests and compares
// with what nats-server answered.
func TestRecorded(t *testing.T) {
	limited := Unlimited()
	limited.MaxMemory, limited.MaxStorage, limited.MaxStreams, limited.MaxConsumers, limited.MaxAckPending = 1<<20, 10<<20, 3, 2, 50
	limited.MaxBytesRequired, limited.MemoryMaxStreamBytes, limited.StorageMaxStreamBytes = true, 0, 5<<20
	for name, server := range map[string]struct {
		options Options
		account *AccountLimits
	}{
		"default":   {Options{MaxMemory: 1e9, MaxStorage: 1e9}, Unlimited()},
		"consumers": {Options{MaxMemory: 1e9, MaxStorage: 1e9}, Unlimited()},
		"publish":   {Options{MaxMemory: 1e9, MaxStorage: 1e9}, Unlimited()},
		"small":     {Options{MaxMemory: 2000, MaxStorage: 2000}, Unlimited()},
		"limits": {Options{MaxMemory: 100e6, MaxStorage: 100e6, Limits: api.ServerLimits{
			MaxAckPending: 100, MaxRequestBatch: 250, DuplicateWindow: time.Minute,
		}}, limited},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join("..", "conformance", "jetstream", "testdata", "requests", name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			c := newTestCore(t, 2)
			server.options.Limits.MaxConsumers = api.DefaultMaxConsumers
			server.options.Strict, server.options.MaxPayload, server.options.ServerName = true, 1<<20, "server"
			server.options.Shards, server.options.MaxPending = 2, 64<<20
			c.options, c.limits = &server.options, server.account
			c.start(simfs.NewMem())
			defer c.stop()
			(&recording{c: c}).play(string(text))
		})
	}
}

// recording is the state of a table that is played; the table's first lines explain it.
type recording struct {
	c      *testCore
	place  string
	header []string
	got    *testMessage
}

func (r *recording) play(text string) {
	silent := regexp.MustCompile(`(?m)^(>.*)\n< silent$`)
	silences := map[string]bool{}
	for _, m := range silent.FindAllStringSubmatch(text, -1) {
		silences[m[1]] = true
	}
	for i, line := range strings.Split(text, "\n") {
		mark, rest, _ := strings.Cut(line, " ")
		switch mark {
		case "==":
			r.reset()
		case "^":
			r.header = append(r.header, expand(rest))
		case ">":
			r.place = fmt.Sprintf("line %d: %.200s", i+1, line)
			subject, body, _ := strings.Cut(expand(rest), " ")
			if stored, ok := strings.CutPrefix(subject, "/"); ok {
				subject = stored
			} else if !strings.HasPrefix(subject, "$JS.") {
				subject = apiPrefix + subject
			}
			r.ask(subject, body, silences[line])
		case "<":
			if got := r.told(); got != rest {
				r.c.t.Errorf("%s\n got %.300s\nwant %.300s", r.place, got, rest)
			}
		case "=":
			if got := r.content(); got != canonical(r.c.t, []byte(rest)) {
				r.c.t.Errorf("%s\n got %.900s\nwant %.900s", r.place, got, canonical(r.c.t, []byte(rest)))
			}
		}
	}
}

func (r *recording) reset() {
	var names api.StreamNamesResponse
	r.c.call("STREAM.NAMES", nil, &names)
	for _, name := range names.Streams {
		if err := r.c.call("STREAM.DELETE."+name, nil, nil); err != nil {
			r.c.t.Fatal(err)
		}
	}
}

func (r *recording) ask(subject, body string, silent bool) {
	slices.Sort(r.header)
	header := r.header
	r.header = nil
	in := r.c.inbox("answer")
	defer in.leave()
	r.c.publish(0, subject, in.subject, body, header...)
	wait := patience
	if silent {
		wait = 100 * time.Millisecond
	}
	select {
	case r.got = <-in.got:
	case <-time.After(wait):
		r.got = nil
	}
}

// told is the answer in the words of the table.
func (r *recording) told() string {
	switch {
	case r.got == nil:
		return "silent"
	case r.got.Payload == "" && strings.HasPrefix(r.got.Header, "NATS/1.0 "):
		line, _, _ := strings.Cut(r.got.Header, "\r\n")
		return "status " + strings.TrimPrefix(line, "NATS/1.0 ")
	case r.got.Payload == "":
		return "empty"
	}
	var head struct{ Error *api.Error }
	if err := json.Unmarshal([]byte(r.got.Payload), &head); err != nil {
		return r.got.Payload
	}
	if head.Error != nil {
		return fmt.Sprintf("%d %d %s", head.Error.Status, head.Error.Code, head.Error.Description)
	}
	return "ok"
}

// content is the configuration in the answer, or the answer.
func (r *recording) content() string {
	var head struct{ Config json.RawMessage }
	if err := json.Unmarshal([]byte(r.got.Payload), &head); err == nil && head.Config != nil {
		return defaultWindow.ReplaceAllString(canonical(r.c.t, head.Config), "$1")
	}
	return canonical(r.c.t, []byte(r.got.Payload))
}

// defaultWindow matches the duplicate window that only Peregrine gives a stream with sources.
var defaultWindow = regexp.MustCompile(`"duplicate_window":120000000000,(.*"sources":)`)

var repeated = regexp.MustCompile(`<<(.+?)\*(\d+)>>`)

func expand(line string) string {
	return repeated.ReplaceAllStringFunc(line, func(s string) string {
		part := repeated.FindStringSubmatch(s)
		n, _ := strconv.Atoi(part[2])
		return strings.Repeat(part[1], n)
	})
}

// canonical is JSON without what differs from run to run.
func canonical(t *testing.T, text []byte) string {
	t.Helper()
	var v map[string]any
	if err := json.Unmarshal(text, &v); err != nil {
		return string(text)
	}
	if msg, ok := v["message"].(map[string]any); ok {
		msg["time"] = ""
		if hdrs, ok := msg["hdrs"].(string); ok {
			block, err := base64.StdEncoding.DecodeString(hdrs)
			if err != nil {
				t.Fatal(err)
			}
			lines := strings.Split(string(block), "\r\n")
			slices.Sort(lines)
			msg["hdrs"] = lines
		}
	}
	if m, ok := v["metadata"].(map[string]any); ok {
		delete(m, "_nats.ver")
		delete(m, "_nats.level")
	}
	b, _ := json.Marshal(v)
	return string(b)
}
