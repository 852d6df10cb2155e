package findings

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// source is a server whose figures a test sets.
type source struct {
	sample.Source
	server     survey.Server
	counters   sample.Counters
	conns      []survey.Conn
	js         survey.JetStream
	peers      []survey.Peer
	configured int
	answer     func() []byte // of each peer
	hang       chan struct{} // JetStream waits for it, unless it is nil
}

func (s *source) Server() *survey.Server {
	server := s.server
	server.Now = time.Now()
	return &server
}

func (s *source) Counters() sample.Counters {
	c := s.counters
	c.Now = time.Now()
	return c
}

func (s *source) Members() ([]survey.Peer, int) { return s.peers, s.configured }
func (s *source) AskPeer(string, []byte) []byte { return s.answer() }
func (s *source) Conns(bool) []survey.Conn      { return slices.Clone(s.conns) }

func (s *source) JetStream() *survey.JetStream {
	if s.hang != nil {
		<-s.hang
	}
	return new(s.js)
}

func reporting(skew time.Duration, findings ...survey.Finding) func() []byte {
	return func() []byte {
		text, _ := json.Marshal(report{Findings: findings, Now: time.Now().Add(skew)})
		return text
	}
}

func TestCheckUsesAnEarlierReportOnlyIfTheCallerAcceptsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &source{peers: []survey.Peer{{Name: "b", Answers: true}}, answer: reporting(0)}
		b := New(sample.New(s))
		b.Check(t.Context(), 0)
		s.answer = reporting(0, survey.Finding{Title: "The reload has failed"})
		if got := b.Check(t.Context(), time.Second).Status.Findings; len(got) != 0 {
			t.Errorf("the member was asked again: %v", got)
		}
		if got := b.Check(t.Context(), 0).Status.Findings; len(got) != 1 {
			t.Errorf("the findings are %v", got)
		}
	})
}

// TestFindings changes a healthy server after its start. "!" marks a critical finding.
func TestFindings(t *testing.T) {
	finds := func(want string, change func(s *source)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s := &source{
				server:   survey.Server{Name: "a", ConnectionsMax: 10, PendingMax: 100, OutboundLimit: 100},
				counters: sample.Counters{Loops: []time.Duration{0}},
				js:       survey.JetStream{StorageMax: 100, MemoryMax: 100, Disk: &survey.Disk{Size: 100, Free: 50}},
				peers:    []survey.Peer{{Name: "b", Answers: true}, {Name: "old"}}, configured: 3, answer: reporting(0),
			}
			b := New(sample.New(s))
			b.Observe()
			time.Sleep(ObserveInterval)
			change(s)
			got := ""
			for _, f := range b.Check(t.Context(), 0).Status.Findings {
				got += map[bool]string{true: "!"}[f.Critical] + f.Title + ";"
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			if s.hang != nil {
				close(s.hang)
			}
		})
	}
	finds("", func(*source) {})
	finds("!Stream A > S has no leader, and 1 more;", func(s *source) {
		s.js.Replication = &survey.Replication{Meta: new(survey.Meta),
			Leaderless: []survey.LeaderlessStream{{Account: "A", Name: "S"}, {Account: "A", Name: "T"}}}
	})
	finds("Stream S has 2 of its 3 replicas;Stream T has a replica that is not current;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "S", WantedReplicas: 3, Replicas: []survey.Replica{{Current: true}}},
			{Name: "T", WantedReplicas: 3, Replicas: []survey.Replica{{Current: true}, {Name: "b"}}}}
	})
	finds("Server c is cordoned, and gets no replicas;", func(s *source) {
		s.js.Replication = &survey.Replication{Meta: &survey.Meta{Cordoned: []survey.Cordoned{{Name: "c"}}}}
	})
	finds("", func(s *source) { s.js.Streams = []survey.Stream{{Name: "S", WantedReplicas: 3, Follows: true}} })
	finds("Server old has left the cluster;", func(s *source) { // both members report it
		s.peers[1].Lost = time.Now()
		s.answer = reporting(0, survey.Finding{Kind: "member", Title: "Server old has left the cluster"})
	})
	finds("JetStream of server b is offline;Server c has left the cluster;", func(s *source) {
		s.js.Replication = &survey.Replication{
			Meta: &survey.Meta{Replicas: []survey.Replica{{Name: "b", Offline: true}, {Name: "c", Offline: true}, {Name: "old"}}},
		}
	})
	finds("The cluster has 3 of the 5 servers in its configured routes;", func(s *source) { s.configured = 5 })
	finds("!Server b does not answer;", func(s *source) { s.answer = func() []byte { return []byte("{") } })
	finds("!Server b does not answer;JetStream does not answer;", func(s *source) {
		s.hang = make(chan struct{})
		s.answer = func() []byte {
			<-s.hang
			return nil
		}
	})
	finds("!There;!Here;", func(s *source) {
		s.server.Health.Errors = []string{"Here"}
		s.answer = reporting(0, survey.Finding{Critical: true, Title: "There"})
	})
	finds("The clocks of the servers differ by more than 2s;", func(s *source) { s.answer = reporting(-3 * time.Second) })
	finds("The disk is 95 % full;", func(s *source) { s.js.Disk = &survey.Disk{Size: 100, Free: 5} })
	finds("", func(s *source) { s.js.Disk = &survey.Disk{Size: 100, Reserved: 50, Free: 10} })
	finds("!A write to the disk does not end;", func(s *source) { s.js.Log.DiskWait = time.Minute })
	finds("Streams use 91 % of max_file_store;Streams use 92 % of max_memory_store;", func(s *source) { s.js.Storage, s.js.Memory = 91, 92 })
	finds("Stream NEW is at 90 % of its limit;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "NEW", Msgs: 9, MaxMsgs: 10, DiscardsNew: true}, {Name: "OLD", Msgs: 10, MaxMsgs: 10}}
	})
	finds("Consumer lately of stream S has given up messages;", func(s *source) {
		now := time.Now().UnixNano()
		s.js.Streams = []survey.Stream{{Name: "S", Consumers: []survey.Consumer{{Name: "earlier", GivenUp: 1, GaveUpAt: now - int64(time.Hour)},
			{Name: "keeps", GivenUp: 1, GaveUpAt: now, Queue: &survey.Queue{DeadLetters: true}}, {Name: "lately", GivenUp: 1, GaveUpAt: now}}}}
	})
	finds("Stored messages may have been lost;", func(s *source) { s.js.Rescues = 1 })
	finds("Stream ALL copies nothing from shop OUT, and 1 more;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "ALL",
			Origins: []survey.Origin{{Name: "OUT", API: "$JS.shop.API", Error: "full"}, {}, {Error: "x"}}}}
	})
	finds("Stream M hears nothing from its origin;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "M", Origins: []survey.Origin{{Silent: time.Minute}}}}
	})
	finds("Client #4 reads too slowly: its queue is at 30 % of max_pending;", func(s *source) {
		s.conns = []survey.Conn{{ID: 3}, {ID: 4, Pending: 30}}
	})
	finds("!The server has reached max_connections;There was a slow consumer in the last minutes;", func(s *source) {
		s.counters.SlowConsumers, s.server.Connections = 1, 10
	})
	finds("Client shop of user ann is slowed by a rate limit;", func(s *source) {
		s.conns = []survey.Conn{{ID: 3, RatePauses: 9}, {ID: 4, Name: "shop", User: "ann", Slowed: true}}
	})
	finds("!There are no keys of OIDC issuer a;The keys of OIDC issuer b cannot be fetched;", func(s *source) {
		s.server.ClientAccess.Issuers = []survey.Issuer{{URL: "a"}, {URL: "b", Keys: 1}, {URL: "c", Keys: 1, Up: true}}
	})
	finds("Waiting messages use 80 % of outbound_limit;", func(s *source) { s.server.Outbound = 80 })
	finds("An event loop is busy 100 % of the time;Publishers are being slowed down;", func(s *source) {
		s.counters = sample.Counters{Stalls: 1, Loops: []time.Duration{ObserveInterval}}
	})
	finds("!The certificate for cluster connections has expired;The certificate for client connections expires on 2000-01-03;",
		func(s *source) {
			s.server.Certificates = []survey.Certificate{{Listener: "client", NotAfter: time.Now().AddDate(0, 0, 2)},
				{Listener: "cluster", NotAfter: time.Now()}, {Listener: "gateway", NotAfter: time.Now().AddDate(1, 0, 0)}}
		})
}

// The asked member lists its own streams without a limit. A member of 0.4.0 reports the same title without a list.
func TestAffectedStreamsAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &source{server: survey.Server{Name: "a"}, peers: []survey.Peer{{Name: "b", Answers: true}}}
		s.js.Replication = &survey.Replication{Meta: new(survey.Meta)}
		for i := range affectedMax + 1 {
			s.js.Replication.Leaderless = append(s.js.Replication.Leaderless,
				survey.LeaderlessStream{Account: "A", Name: fmt.Sprint("S", i), Absent: []string{"c"}})
		}
		s.answer = reporting(0, survey.Finding{Kind: "quorum", Critical: true, Title: "Stream A > S0 has no leader, and 10000 more"},
			survey.Finding{Server: "b", Affected: make([]survey.Affected, affectedMax+1)})
		got := New(sample.New(s)).Check(t.Context(), 0).Status.Findings
		if len(got) != 2 || len(got[0].Affected) != affectedMax+1 || len(got[1].Affected) != affectedMax {
			t.Fatalf("%d findings, the first names %d streams", len(got), len(got[0].Affected))
		}
		if want := (survey.Affected{Account: "A", Stream: "S7", Problem: "no leader; down: c"}); got[0].Affected[7] != want {
			t.Errorf("got %v, want %v", got[0].Affected[7], want)
		}
	})
}

func TestLocate(t *testing.T) {
	check := func(dashboard, address, want string) {
		t.Helper()
		if got := locate(dashboard, address); got != want {
			t.Errorf("%s at %s: got %q, want %q", dashboard, address, got, want)
		}
	}
	check("http://0.0.0.0:8222/dashboard/", "192.0.2.1", "http://192.0.2.1:8222/dashboard/")
	check("https://[::]:8222/nats/dashboard/", "2001:db8::1", "https://[2001:db8::1]:8222/nats/dashboard/")
	check("http://n1.example:8222/dashboard/?a#b", "192.0.2.1", "http://n1.example:8222/dashboard/")
	check("http://127.0.0.1:8222/dashboard/", "127.0.0.1", "http://127.0.0.1:8222/dashboard/")
	check("http://localhost:8222/dashboard/", "192.0.2.1", "")
	check("http://:8222/dashboard/", "", "")
	check("javascript:alert(1)", "192.0.2.1", "")
	check("", "192.0.2.1", "")
}

func TestLossByStop(t *testing.T) {
	check := func(name, want string, replicas ...survey.Replica) {
		t.Helper()
		if got := describeLed(&survey.Stream{Replicas: replicas}, name, "a").lossByStop(nil); got != want {
			t.Errorf("%s of %v: got %q, want %q", name, replicas, got, want)
		}
	}
	const quorum = "would lose its quorum: it needs 2 of its %d replicas, and 1 would be current"
	b, c := survey.Replica{Name: "b", Current: true}, survey.Replica{Name: "c", Current: true}
	behind, joining := survey.Replica{Name: "c"}, survey.Replica{Name: "c", Current: true, Pending: true}
	check("a", "would lose its only copy")
	check("a", "would lose its only copy", joining)
	check("c", "", joining)
	check("a", "", b, c)
	check("b", "", b, c)
	check("b", fmt.Sprintf(quorum, 2), b)
	check("b", fmt.Sprintf(quorum, 2), b, joining)
	check("a", fmt.Sprintf(quorum, 3), b, behind)
	check("b", fmt.Sprintf(quorum, 3), b, behind)
	check("c", "", b, behind)
}

// A stream of the server needs the consent of a leader, and any leader may object.
func TestObstacles(t *testing.T) {
	own := &stopAnswer{Own: []survey.Obstacle{{Stream: "S", Reason: "silent", Unknown: true}}}
	consent := &stopAnswer{Led: []ledStream{{Stream: "S"}}}
	objection := &stopAnswer{Led: []ledStream{{Stream: "S", Needed: true, Voters: 2}}}
	check := func(want string, answers map[string]*stopAnswer) {
		t.Helper()
		got := ""
		for _, o := range obstaclesOf("a", nil, answers) {
			got += fmt.Sprintf("%s %t;", o.Stream, o.Unknown)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check("", map[string]*stopAnswer{"a": own, "b": consent})
	check("S true;", map[string]*stopAnswer{"a": own, "b": nil})
	check("S false;", map[string]*stopAnswer{"a": own, "b": consent, "c": objection})
	check(" true;", map[string]*stopAnswer{"b": consent})
}

// The server a leads a stream, and is to stop. Its followers look current: b, which leads the meta group, and c of an older release.
func TestCanStopCountsOnlyFitMembers(t *testing.T) {
	check := func(answer string, leaving []string, reason string) {
		t.Helper()
		b, c := survey.Replica{Name: "b", Current: true}, survey.Replica{Name: "c", Current: true}
		meta := &survey.Meta{Leader: "b", Replicas: []survey.Replica{{Name: "a"}, c}, Size: 3, Quorum: 2, Leaving: leaving}
		s := &source{
			server: survey.Server{Name: "a"}, peers: []survey.Peer{{Name: "b", Answers: true}, {Name: "c"}},
			js: survey.JetStream{
				Streams: []survey.Stream{{Name: "S", Replicas: []survey.Replica{b, c}}}, Replication: &survey.Replication{Meta: meta},
			},
			answer: func() []byte { return []byte(answer) },
		}
		var want []survey.Obstacle
		if reason != "" {
			want = []survey.Obstacle{
				{Reason: "the meta group would lose its quorum: it needs 2 of its 3 servers, and 1 would run; " + reason},
				{Stream: "S", Reason: "would lose its quorum: it needs 2 of its 3 replicas, and 1 would be current; " + reason},
			}
		}
		synctest.Test(t, func(t *testing.T) {
			if got, err := New(sample.New(s)).CanStop(t.Context(), "a"); err != nil || !slices.Equal(got.Obstacles, want) {
				t.Errorf("answer %s: got %+v, %v, want %+v", answer, got, err, want)
			}
		})
	}
	check(`{}`, nil, "")
	check(`{"leaving":["a"]}`, nil, "")
	check(`{}`, []string{"b"}, "b is shutting down")
	check(`{"leaving":["c"]}`, nil, "c is shutting down")
	check(`{"stopping":true}`, nil, "b is about to stop")
	check(`null`, nil, "b does not answer")
	check(``, nil, "b does not answer")
	waiting := new(source)
	waiting.js.Log.DiskWait = diskStalled
	check(string(New(sample.New(waiting)).Answer(askStop+"a")), nil, "b waits for its disk")
}

func TestStopWaitsOnlyIfThatCanSaveAStream(t *testing.T) {
	check := func(waits bool, stream survey.Stream) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s := &source{server: survey.Server{Name: "a"}, js: survey.JetStream{Streams: []survey.Stream{stream}}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if safe := New(sample.New(s)).AwaitStop(ctx, func([]survey.Obstacle) {}); safe == waits {
				t.Errorf("%+v: the stop is safe: %t", stream, safe)
			}
		})
	}
	check(false, survey.Stream{Name: "of a single server"})
	check(false, survey.Stream{Name: "unreplicated", WantedReplicas: 1})
	check(true, survey.Stream{Name: "moves", WantedReplicas: 1, Replicas: []survey.Replica{{Name: "b", Pending: true}}})
	check(false, survey.Stream{Name: "leaderless", WantedReplicas: 2, Follows: true})
	check(true, survey.Stream{Name: "leaderless", WantedReplicas: 3, Follows: true})
}
