package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/internal/base/machine/rawsock"
)

// scripted returns a client that reads answers and whose requests go nowhere.
func scripted(t testing.TB, answers ...string) *client {
	t.Helper()
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { null.Close() })
	return &client{c: &conn{fd: rawsock.Socket(null.Fd())}, in: bufio.NewReader(strings.NewReader(strings.Join(answers, ""))), inbox: "in",
		patience: time.Minute}
}

func answerTo(subject, body string) string {
	return fmt.Sprintf("MSG %s 1 %d\r\n%s\r\n", subject, len(body), body)
}

func acknowledged(i, seq int) string {
	return answerTo(fmt.Sprint("in.", i), fmt.Sprintf(`{"stream":"S","seq":%d}`, seq))
}

// delivered is a consumer's message with the sequence seq and the payload of the message content.
func delivered(subject string, seq, content uint64) string {
	return fmt.Sprintf("MSG %s 1 $JS.ACK.S.C.1.%d.1.1.0 16\r\n%s\r\n", subject, seq, appendPayload(nil, content, 16))
}

// I6: each check accepts the right answers and refuses each kind of wrong ones.
func TestWrongAnswersFail(t *testing.T) {
	checks := func(work func(*stream) error, right string, wrongs ...string) {
		t.Helper()
		if err := work(&stream{client: scripted(t, "PING\r\n", right), name: "S"}); err != nil {
			t.Errorf("%q: %v", right, err)
		}
		for _, answers := range wrongs {
			if err := work(&stream{client: scripted(t, answers), name: "S"}); !errors.Is(err, errWrong) {
				t.Errorf("%q: got %v", answers, err)
			}
		}
	}
	says := func(body string) string { return answerTo("in", body) }
	const noResponders = "HMSG in.1 2 16 16\r\nNATS/1.0 503\r\n\r\n\r\n"
	const heartbeat = "HMSG in 1 16 16\r\nNATS/1.0 100\r\n\r\n\r\n"
	first := acknowledged(0, 1)
	checks(func(s *stream) error { return s.add(publishing{count: 2, payload: 8, subject: fixedSubject("s")}) },
		first+acknowledged(1, 2),
		first+acknowledged(1, 3), first+acknowledged(1, 1), first+noResponders, first+answerTo("in.1", `{"error":{"code":503},"seq":0}`))
	checks(func(s *stream) error { s.last = 9; _, err := s.holds(3); return err },
		says(`{"state":{"messages":3,"last_seq":9}}`),
		says(`{"state":{"messages":2,"last_seq":9}}`), says(`{"state":{"messages":3,"last_seq":8}}`))
	checks(func(s *stream) error { return s.purge("a.>", 1) }, says(`{"purged":1}`), says(`{"purged":0}`), says(`{"purged":2}`))
	checks(func(s *stream) error { return s.fetch("C", 1, 2, 16) },
		delivered("s", 1, 1)+delivered("s", 2, 2),
		delivered("s", 1, 1)+delivered("s", 3, 3), delivered("s", 1, 1)+delivered("s", 1, 1), delivered("s", 1, 2))
	follows := func(s *stream, payload int) *follower { return &follower{client: s.client, of: s, payload: payload} }
	checks(func(s *stream) error { return follows(s, 16).expect(7, []byte("a")) },
		heartbeat+strings.Replace(delivered("a", 7, 7), "ACK.", "ACK.domain.account.", 1),
		delivered("b", 7, 7), delivered("a", 8, 7), delivered("a", 7, 6),
		strings.Replace(delivered("a", 7, 7), string(filler()[8:16]), "12345678", 1))
	checks(func(s *stream) error { return follows(s, 0).expect(7, []byte("a")) }, "MSG a 1 $JS.ACK.S.C.1.7.1.1.0 0\r\n\r\n",
		delivered("a", 7, 7))
	checks(func(s *stream) error { return follows(s, 0).end(5) },
		says(`{"delivered":{"consumer_seq":5}}`)+says(`{}`),
		says(`{"delivered":{"consumer_seq":6}}`), says(`{"delivered":{"consumer_seq":5},"num_pending":1}`))
	checks(func(s *stream) error { return (&fleet{stream: s}).tryConsumer("C", "S.>", "all", 4) },
		says(`{"num_pending":4}`)+says(`{}`), says(`{"num_pending":0}`))
	checks(func(s *stream) error {
		pages, err := (&fleet{stream: s}).subjectPages(1)
		return errors.Join(err, checkPages(pages, 2))
	}, says(`{"total":2,"state":{"subjects":{"S.r1.d11.t1":1}}}`),
		says(`{"total":2}`), says(`{"total":3,"state":{"subjects":{"S.r1.d11.t1":1}}}`),
		says(`{"total":2,"state":{"subjects":{"S.r1.d11.t2":1}}}`))
}

func FuzzClient(f *testing.F) {
	for _, seed := range []string{delivered("a", 1, 1), "HMSG \r\n", "MSG \r\n", "HMSG a 1 9 3\r\nabc\r\n",
		"MSG a 1 99999999999999999999\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		c := scripted(t, input)
		for m, err := c.next(); err == nil; m, err = c.next() {
			if len(m.header)+len(m.body) > len(input) {
				t.Fatalf("a message of %d bytes", len(m.header)+len(m.body))
			}
			m.status()
			m.sequence()
		}
	})
}

func TestSharedRunsFollowTheCatalogue(t *testing.T) {
	chosen, err := FindScenarios("real-subjects-stall,rr1-64,real-kv-keys,real-subjects-tail")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, group := range sharedRuns(chosen) {
		for _, s := range group {
			got = append(got, s.Name)
		}
		got = append(got, "|")
	}
	if text, want := strings.Join(got, " "), "real-subjects-tail real-subjects-stall | rr1-64 | real-kv-keys |"; text != want {
		t.Errorf("%s, want %s", text, want)
	}
}

// sharedBench runs two scenarios together on the fake server. It returns their comparisons.
func sharedBench(t *testing.T, how *sharing, first, second func(*run) error) []Comparison {
	b := &Bench{A: fakeCommand(t), Pairs: 1, Options: quick(), Progress: func(string) {}}
	return b.compareTogether(context.Background(),
		[]*Scenario{{Name: "first", sharing: how, run: first}, {Name: "second", sharing: how, run: second}})
}

func TestSharedServerIsFilledOnce(t *testing.T) {
	fills := 0
	body := onFilled(func(*run) (*int, error) { fills++; return new(int), nil }, func(n *int, r *run) error {
		*n++
		r.values["refused"] = float64(*n)
		return nil
	})
	all := sharedBench(t, &sharing{name: "both"}, body, body)
	for i, c := range all {
		if got := column(c.A, "refused"); c.Err != nil || fills != 1 || !slices.Equal(got, []float64{float64(i + 1)}) {
			t.Errorf("%s: %v; filled %d times; figures %v", c.Scenario.Name, c.Err, fills, got)
		}
	}
}

// Scenarios that share only a wait have a server each, and a failure ends the wait of the other one.
func TestSharedWait(t *testing.T) {
	var pids sync.Map
	failure := errors.New("the second load fails")
	all := sharedBench(t, &sharing{name: "both", waitOnly: true},
		func(r *run) error {
			pids.Store(r.target.PID, true)
			r.loaded()
			return r.pause(time.Hour)
		},
		func(r *run) error {
			if _, same := pids.Load(r.target.PID); same {
				return errors.New("the same server")
			}
			return failure
		})
	for _, c := range all {
		if !errors.Is(c.Err, failure) {
			t.Errorf("%s: %v", c.Scenario.Name, c.Err)
		}
	}
}
