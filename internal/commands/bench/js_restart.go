package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// restarting is streams that are full when the server is killed.
type restarting struct {
	messages int
	streams  int
	payload  int
	together int // messages that each stream gets in a row; 0: one
}

func (s restarting) subject(i int) string { return fmt.Sprintf("bench.%05d", i) }

func (s restarting) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	if err := m.streams(s.streams, s.subject, ""); err != nil {
		return err
	}
	var subjects []string
	for i := range s.streams {
		for range max(s.together, 1) {
			subjects = append(subjects, s.subject(i))
		}
	}
	return r.fill(s.messages, contents{subjects: subjects, payload: s.payload})
}

// restart kills a server whose streams are full and starts it on the same folder. The time
// ends when the server has listed all streams with all their messages.
func (s restarting) restart(ctx context.Context, p *process, begin func() (*process, error), v Values) (*process, error) {
	p.cmd.Process.Kill()
	<-p.done
	start := time.Now()
	p, err := begin()
	if err != nil {
		return nil, err
	}
	for {
		err := s.whole(&p.Target)
		if err == nil {
			break
		}
		if time.Since(start) > startTimeout || ctx.Err() != nil {
			return p, fmt.Errorf("after the restart: %w", err)
		}
		time.Sleep(awaitPause)
	}
	v["start_s"] = time.Since(start).Seconds()
	return p, nil
}

// whole returns an error unless all streams have all their messages.
func (s restarting) whole(t *Target) error {
	c, err := dial(t)
	if err != nil {
		return err
	}
	defer c.close()
	m := &manager{c: c, name: "BENCH"}
	if err := c.roundTrip([]byte("SUB " + manageInbox + " 1\r\n")); err != nil {
		return err
	}
	for listed := 0; listed < s.streams; {
		body, err := m.ask("$JS.API.STREAM.LIST", fmt.Sprintf(`{"offset":%d}`, listed))
		if err != nil {
			return err
		}
		var page struct {
			Streams []struct {
				State struct {
					Messages int `json:"messages"`
				} `json:"state"`
			} `json:"streams"`
		}
		if err := json.Unmarshal(body, &page); err != nil {
			return err
		}
		for _, one := range page.Streams {
			if one.State.Messages != s.messages/s.streams {
				return errors.New("messages are missing")
			}
		}
		if len(page.Streams) == 0 {
			return errors.New("streams are missing")
		}
		listed += len(page.Streams)
	}
	return nil
}
