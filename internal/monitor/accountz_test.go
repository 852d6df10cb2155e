package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestAccountz(t *testing.T) {
	m, _ := startMonitor(t, new(fakeServer))
	check := func(path string, code int, parts ...string) {
		t.Helper()
		got, body, _ := get(t, m, path)
		for _, part := range parts {
			if got != code || !strings.Contains(body, part) {
				t.Errorf("%s: %d %s, want %s", path, got, body, part)
			}
		}
	}
	check("/accountz", 200, `"accounts": [`, `"$G"`, `"A"`)
	check("/accountz?acc=A", 200, `"account_name": "A"`, `"complete": true`, `"num_inserts": 5`)
	check("/accountz?acc=B", 400, "Account B does not exist")
	check("/accstatz", 200, `"acc": "A"`)
	check("/accstatz?unused=1", 200, `"acc": "$G"`)
	check("/accstatz?unused=x", 400, `Error decoding boolean for 'unused'`)
}

// I5: whatever is asked about one account, the answer is about that one.
func TestAnswerAboutOneAccount(t *testing.T) {
	all := conns()
	all[0].Account = "A"
	m := New(&fakeServer{conns: all}, new(testLog))
	_, services := Services()
	for _, service := range services {
		for _, options := range []string{
			"", `{"acc":"$G","account":"$G","accounts":["$G"],"name":"$G","include_unused":true,"auth":true,"subscriptions":true,"state":2}`,
			`{"Acc":"$G","Account":"$G","Accounts":["$G"],"restrict":"$G","one":false}`, `{"cid":5}`, `{"limit":-1,"offset":-5}`,
		} {
			body, err := m.Answer(service, "A", []byte(options))
			text, _ := json.Marshal(body)
			if err == nil && (strings.Contains(string(text), `"$G"`) || strings.Contains(string(text), `"cid":5`) || strings.Contains(string(text), `"cid":6`)) {
				t.Errorf("%s %s: %s", service, options, text)
			}
		}
	}
}

func TestAnswerErrors(t *testing.T) {
	m := New(new(fakeServer), new(testLog))
	check := func(service, account, options string, want error, text string) {
		t.Helper()
		_, err := m.Answer(service, account, []byte(options))
		if err == nil || want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s %s: %v", service, options, err)
		}
	}
	check("CONNZ", "", "{", ErrOptions, "unexpected end of JSON input")
	check("CONNZ", "", `{"sort":"x"}`, nil, "invalid sorting option: x")
	check("CONNZ", "", `{"filter_subject":"x"}`, nil, "filter by subject only valid with account filtering")
	check("JSZ", "", `{"leader_only":true}`, ErrSilent, "")
	check("JSZ", "A", "", nil, "jetstream not enabled")
	check("STATZ", "$G", "", ErrSilent, "")
	check("INFO", "B", "", nil, "Account B does not exist")
	check("INFO", "", "", nil, "no such service")
	check("VARZ", "A", "", nil, "no such service")
}

// Visits of all connections rest after their work, so that whoever asks without a
// pause leaves most of the loops' time to others.
func TestVisitsRest(t *testing.T) {
	m := New(new(fakeServer), new(testLog))
	m.collect(Query{}, nil)
	if rest := time.Until(m.visits.next); rest > restMax {
		t.Errorf("a short visit rests for %v", rest)
	}
	begun := time.Now()
	m.visits.next = begun.Add(20 * time.Millisecond)
	m.collect(Query{}, nil)
	if waited := time.Since(begun); waited < 20*time.Millisecond {
		t.Errorf("the next one came after %v", waited)
	}
}

// slowVisits begins a visit and ends it when it is told to.
type slowVisits struct {
	fakeServer
	begun, end chan struct{}
}

func (f *slowVisits) Conns(q Query) []*Conn {
	f.begun <- struct{}{}
	<-f.end
	return f.fakeServer.Conns(q)
}

// Readers that have hung up wait for no visit.
func TestReadersThatAreGone(t *testing.T) {
	f := &slowVisits{begun: make(chan struct{}, 32), end: make(chan struct{})}
	handler := New(f, new(testLog)).handler()
	read := func(ctx context.Context, path string) {
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", path, nil))
	}
	var patient, gone sync.WaitGroup
	patient.Go(func() { read(t.Context(), "/connz") })
	<-f.begun
	ctx, hangUp := context.WithCancel(t.Context())
	for range 10 {
		gone.Go(func() { read(ctx, "/connz") })
		gone.Go(func() { read(ctx, "/subsz?subs=1") })
	}
	hangUp()
	late := time.AfterFunc(time.Minute, func() { close(f.end) })
	gone.Wait()
	if !late.Stop() {
		t.Fatal("they waited for the visit of another one")
	}
	close(f.end)
	patient.Wait()
}
