package jetstream

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

var (
	record = flag.Bool("record", false, "write the answers of the reference into the tables")
	table  = flag.String("table", "testdata/requests/*.txt", "`files` to play")
)

func TestRequests(t *testing.T) {
	files, err := filepath.Glob(*table)
	if err != nil || len(files) == 0 {
		t.Fatalf("%q: no files, %v", *table, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if *record {
				if err := os.WriteFile(file, []byte(play(t, harness.Reference, file, string(text)).table.String()), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			ours := &harness.Verdict[*recorder]{Margin: time.Second} // the tables have TTLs and schedules
			for ours.Again(t, playTable(t, file, string(text), ours)) {
			}
		})
	}
}

// playTable plays a table on both servers and returns what differs from it, and between them.
func playTable(t *testing.T, file, text string, ours *harness.Verdict[*recorder]) (differ string) {
	want, got := both(t, ours, func(t *testing.T, seat harness.Seat) *recorder { return play(t, seat, file, text) })
	if t.Failed() {
		return ""
	}
	differ = compare(text, want.table.String()) + compare(text, got.table.String())
	for i := range min(len(want.answers), len(got.answers)) { // whole answers; the tables have parts of them
		if want.answers[i] != got.answers[i] {
			differ += "\n" + differing(want.answers[i], got.answers[i])
		}
	}
	return differ
}

// compare returns the first requests whose answers differ from a table.
func compare(want, got string) (text string) {
	const most = 20
	wants, gots := strings.Split(want, "\n> "), strings.Split(got, "\n> ")
	differ := 0
	for i, w := range wants {
		if gots[i] == w {
			continue
		}
		if differ++; differ <= most {
			text += fmt.Sprintf("\n> %.2000s\nwant: %.2000s", gots[i], w)
		}
	}
	if differ > 0 {
		text += fmt.Sprintf("\n%d of %d requests are answered otherwise", differ, len(wants))
	}
	return text
}

// recorder asks a server and writes the table with its answers.
type recorder struct {
	t        testing.TB
	patience time.Duration
	nc       *nats.Conn
	header   nats.Header // of the next request
	table    strings.Builder

	steady  steadier
	answers []string // with the requests
	steps   []string // each request with its whole answer, or with its part of the table
}

func play(t *testing.T, seat harness.Seat, file, text string) *recorder {
	config, err := filepath.Abs(strings.TrimSuffix(file, ".txt") + ".conf")
	if err != nil {
		t.Fatal(err)
	}
	p := newRecorder(t, harness.Start(t, seat, "-c", config, "-js", "-sd", t.TempDir()))
	p.play(text)
	return p
}

func newRecorder(t testing.TB, server *harness.Server) *recorder {
	nc, err := nats.Connect(server.URL(), nats.UserInfo("a", "a"), nats.Timeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	return &recorder{t: t, nc: nc, patience: harness.Patience, header: nats.Header{}, steady: steadier{times: map[string]string{}}}
}

// play plays a table, and closes the connection.
func (p *recorder) play(text string) {
	defer p.nc.Close()
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for i, line := range lines {
		mark, rest, _ := strings.Cut(line, " ")
		if mark == "<" || mark == "=" {
			continue
		}
		p.table.WriteString(line + "\n")
		switch mark {
		case "==":
			p.reset()
		case "^":
			key, value, _ := strings.Cut(expand(rest), ": ")
			p.header[key] = append(p.header[key], value)
		case ">":
			wait := p.patience
			if *record || (i+1 < len(lines) && lines[i+1] == "< silent") {
				wait = time.Second
			}
			table, answers := p.table.Len(), len(p.answers)
			p.ask(expand(rest), wait)
			if len(p.answers) > answers {
				p.steps = append(p.steps, p.answers[answers])
			} else {
				p.steps = append(p.steps, fmt.Sprintf("%.300s\n%s", rest, p.table.String()[table:]))
			}
		}
	}
}

// reset deletes all streams.
func (p *recorder) reset() {
	var names struct{ Streams []string }
	m, err := p.nc.Request("$JS.API.STREAM.NAMES", nil, harness.Patience)
	if err == nil {
		err = json.Unmarshal(m.Data, &names)
	}
	for _, name := range names.Streams {
		if err == nil {
			_, err = p.nc.Request("$JS.API.STREAM.DELETE."+name, nil, harness.Patience)
		}
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *recorder) ask(request string, wait time.Duration) {
	subject, body, _ := strings.Cut(request, " ")
	if published, ok := strings.CutPrefix(subject, "/"); ok {
		subject = published
	} else if !strings.HasPrefix(subject, "$") {
		subject = "$JS.API." + subject
	}
	m, err := p.nc.RequestMsg(&nats.Msg{Subject: subject, Header: p.header, Data: []byte(body)}, wait)
	p.header = nats.Header{}
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		p.table.WriteString("< status 503\n")
	case errors.Is(err, nats.ErrTimeout):
		p.table.WriteString("< silent\n")
	case err != nil:
		p.t.Fatalf("%s: %v", request, err)
	default:
		p.answered(subject, m)
		if !strings.Contains(subject, "MSG.GET") { // the client sends headers in any order
			answer := timeName.ReplaceAllString(p.steady.json(m.Data), "<time>")
			p.answers = append(p.answers, fmt.Sprintf("%.300s\n%s", request, answer))
		}
	}
}

// changing is what differs between two plays of a table. The client sends headers in any order.
var changing = regexp.MustCompile(`"_nats\.(level|ver)":"[^"]*",?|"(time|hdrs)":"[^"]*"`)

// defaultWindow matches the duplicate window that only Peregrine gives a stream with sources.
var defaultWindow = regexp.MustCompile(`"duplicate_window":120000000000,("sources":)`)

func lasting(s string) string {
	key, value, _ := strings.Cut(s, ":")
	switch key {
	case `"time"`:
		return `"time":""`
	case `"hdrs"`:
		block, _ := base64.StdEncoding.DecodeString(strings.Trim(value, `"`))
		lines := strings.Split(strings.TrimSpace(string(block)), "\r\n")
		slices.Sort(lines[1:])
		return `"hdrs":"` + base64.StdEncoding.EncodeToString([]byte(strings.Join(lines, "\r\n")+"\r\n\r\n")) + `"`
	}
	return ""
}

// answered writes the answer, and what a table keeps of one that is no error.
func (p *recorder) answered(subject string, m *nats.Msg) {
	if status := m.Header.Get("Status"); status != "" {
		fmt.Fprintf(&p.table, "< status %s %s\n", status, m.Header.Get("Description"))
		return
	}
	if len(m.Data) == 0 {
		p.table.WriteString("< empty\n")
		return
	}
	var answer struct {
		Type  string
		Error *struct {
			Code        int
			ErrCode     int `json:"err_code"`
			Description string
		}
		Config json.RawMessage
	}
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		p.t.Fatalf("%s: %v in %s", subject, err, m.Data)
	}
	if e := answer.Error; e != nil {
		fmt.Fprintf(&p.table, "< %d %d %s\n", e.Code, e.ErrCode, strings.ReplaceAll(e.Description, "\n", " "))
		return
	}
	p.table.WriteString("< ok\n")
	const longest = 5000 // of a configuration
	kept := m.Data
	if answer.Type != "" && !strings.Contains(subject, "MSG.GET") {
		kept = answer.Config
		if len(kept) >= longest || (!strings.Contains(subject, "CREATE") && !strings.Contains(subject, "UPDATE")) {
			kept = nil
		}
	}
	if len(kept) > 0 {
		text := changing.ReplaceAllStringFunc(string(kept), lasting)
		text = defaultWindow.ReplaceAllString(text, "$1")
		p.table.WriteString("= " + strings.ReplaceAll(text, ",}", "}") + "\n")
	}
}

var (
	repeated = regexp.MustCompile(`<<(.+?)\*(\d+)>>`)
	later    = regexp.MustCompile(`<now\+(\w+)>`)
)

// expand writes out repeated texts and times to come.
func expand(line string) string {
	line = later.ReplaceAllStringFunc(line, func(s string) string {
		after, _ := time.ParseDuration(later.FindStringSubmatch(s)[1])
		return time.Now().Add(after).UTC().Format("2006-01-02T15:04:05.000000000Z")
	})
	return repeated.ReplaceAllStringFunc(line, func(s string) string {
		part := repeated.FindStringSubmatch(s)
		n, _ := strconv.Atoi(part[2])
		return strings.Repeat(part[1], n)
	})
}
