package jetstream

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// takeBackup keeps the archive of a stream for restoreBackup. request has further members.
func (p *player) takeBackup(stream, request string) {
	c := p.client()
	inbox := fmt.Sprintf("backup.%d", c.asked)
	chunks := c.subscribe(inbox, "")
	if request = strings.Trim(request, "{}"); request != "" {
		request = "," + request
	}
	m := p.request("$JS.API.STREAM.SNAPSHOT."+stream, "", `{"deliver_subject":"`+inbox+`"`+request+`}`)
	var answer struct{ Config, Error json.RawMessage }
	if err := json.Unmarshal([]byte(m.body), &answer); err != nil {
		p.t.Fatal(err)
	}
	p.note("%s", p.steady.message(m))
	if answer.Error != nil {
		return
	}
	p.saved, p.backup = answer.Config, nil
	for {
		m, err := next(chunks, p.patience)
		if err != nil {
			p.t.Fatalf("the backup has no end: %v", err)
		}
		if len(m.body) == 0 {
			p.note("the end: %q", m.header)
			break
		}
		p.backup = append(p.backup, m.body...)
		if m.reply != "" {
			c.publish(m.reply, "", "", "")
		}
	}
	c.unsubscribe(chunks)
}

// restoreBackup makes a stream of the archive, with the given configuration or that of the backup.
// Instead of a configuration there may be a way in which it goes wrong: broken, damaged, stalled (half
// of the archive is sent), or during and a step that is taken in the middle.
func (p *player) restoreBackup(stream, how string) {
	if p.saved == nil {
		p.note("no backup was taken")
		return
	}
	c := p.client()
	config := string(p.saved)
	if strings.HasPrefix(how, "{") {
		config, how = how, ""
	}
	m := p.request("$JS.API.STREAM.RESTORE."+stream, "", `{"config":`+config+`}`)
	p.note("%s", p.steady.message(m))
	var answer struct {
		Subject string `json:"deliver_subject"`
	}
	if err := json.Unmarshal([]byte(m.body), &answer); err != nil {
		p.t.Fatal(err)
	}
	rest := p.backup
	if how == "damaged" {
		rest = slices.Clone(rest)
		rest[len(rest)/2] ^= 0xff
	}
	for answer.Subject != "" {
		n := min(max(1, len(p.backup)/2), len(rest))
		if how == "broken" {
			c.publishBlock(answer.Subject, "", "", string(rest[:n]))
		}
		if step, ok := strings.CutPrefix(how, "during "); ok {
			how = ""
			p.step(step)
		}
		m := p.request(answer.Subject, "", string(rest[:n]))
		if len(m.body) > 0 || n == 0 || m.header != "" {
			p.note("%s", p.steady.message(m))
			return
		}
		rest = rest[n:]
		if how == "stalled" {
			return
		}
	}
}
