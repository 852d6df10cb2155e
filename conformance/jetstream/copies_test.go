package jetstream

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestCopies compares what mirrors and sources make of the same streams.
func TestCopies(t *testing.T) {
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		nc := begin(t, seat)
		for _, name := range []string{"A", "B"} {
			api(t, nc, "STREAM.CREATE."+name, object{"name": name, "subjects": []string{name + ".>"}}, nil)
			for i := range 20 {
				m := nats.NewMsg(fmt.Sprintf("%s.%d.%d", name, i%4, i%3))
				m.Data = fmt.Append(nil, i)
				if i%5 == 0 {
					m.Header.Set("Nats-Msg-Id", name+fmt.Sprint(i))
				}
				if _, err := nc.RequestMsg(m, harness.Patience); err != nil {
					t.Fatal(err)
				}
			}
		}
		api(t, nc, "STREAM.MSG.DELETE.A", object{"seq": 7}, nil)
		text := ""
		for name, copies := range map[string]struct {
			config object
			count  int
		}{
			"MIRROR":   {object{"mirror": object{"name": "A"}}, 19},
			"FILTERED": {object{"mirror": object{"name": "A", "filter_subject": "A.2.*"}}, 4},
			"LATER":    {object{"mirror": object{"name": "A", "opt_start_seq": 10}}, 11},
			"MOVED": {object{"mirror": object{"name": "B",
				"subject_transforms": []object{{"src": "B.1.*", "dest": "m.{{wildcard(1)}}"}, {"src": "B.3.>", "dest": ""}}}}, 10},
			"ONE": {object{"sources": []object{{"name": "B", "opt_start_seq": 15}}}, 6},
			"TWO": {object{"subjects": []string{"own"}, "sources": []object{
				{"name": "A", "filter_subject": "A.1.>"},
				{"name": "B", "subject_transforms": []object{{"src": "B.0.*", "dest": "b.{{wildcard(1)}}"}}},
			}}, 10},
			"TWICE": {object{"sources": []object{{"name": "A", "filter_subject": "A.1.>"}, {"name": "A", "filter_subject": "A.2.>"}}}, 9},
		} {
			copies.config["name"] = name
			api(t, nc, "STREAM.CREATE."+name, copies.config, nil)
			var info struct {
				State struct{ Messages, LastSeq int }
			}
			harness.Poll(t, name+" has all messages", func() bool {
				api(t, nc, "STREAM.INFO."+name, nil, &info)
				return info.State.Messages >= copies.count
			})
			text += name + "\n" + copied(t, nc, name)
		}
		lines := strings.Split(text, "\n\n")
		sort.Strings(lines)
		return strings.Join(lines, "\n\n")
	})
}

// copied lists the messages of a stream: by sequence in a mirror; those of sources, which
// arrive in no certain order, by where they are from.
func copied(t *testing.T, nc *nats.Conn, stream string) string {
	t.Helper()
	var list []string
	for seq := 1; seq <= 40; seq++ {
		m, err := nc.Request("$JS.API.STREAM.MSG.GET."+stream, fmt.Appendf(nil, `{"seq":%d}`, seq), harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		var answer struct {
			Message *struct {
				Subject, Hdrs, Data string
				Seq                 int
			}
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			t.Fatal(err)
		}
		if answer.Message == nil {
			continue
		}
		header, err := base64.StdEncoding.DecodeString(answer.Message.Hdrs)
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(string(header), "\r\n")
		from := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, "Nats-Stream-Source: ") })
		place := fmt.Sprint(seq)
		if from >= 0 {
			place = ""
			lines[from] = withoutIdentity(lines[from])
		}
		list = append(list, fmt.Sprint(place, answer.Message.Subject, lines, answer.Message.Data))
	}
	if strings.Contains(strings.Join(list, ""), "Nats-Stream-Source") {
		sort.Strings(list)
	}
	return strings.Join(list, "\n") + "\n\n"
}

// withoutIdentity takes out what tells a stream from others of its name: it comes from the
// time at which the stream was made.
func withoutIdentity(line string) string {
	if tokens := strings.Split(line, " "); len(tokens) == 7 {
		return strings.Join(tokens[:6], " ")
	}
	return line
}
