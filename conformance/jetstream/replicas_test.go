package jetstream

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// The tests in this file play the scripts of one server on three Peregrines and on three nats-servers. The answers of a
// cluster of nats-servers differ from those of a single one, partly by chance. So each answer of Peregrine must be that of
// the three nats-servers, or that of one. Without SOAK=1, only a sample of the files takes part.

// A setup is one of the three kinds of servers that play a script.
type setup int

const (
	oneReference setup = iota
	threeReferences
	threePeregrines
)

// outcomes has the steps of a script with their answers, by setup. The three nats-servers may lack the last steps.
type outcomes [3][]string

// referencePatience is the time after which three nats-servers count as silent. They leave some requests unanswered.
const referencePatience = 10 * time.Second

func (s setup) patience() time.Duration {
	if s == threeReferences {
		return referencePatience
	}
	return *patience
}

// start starts the servers, and returns the one for the clients. jetStream is the content of the block jetstream.
func (s setup) start(t *testing.T, config, jetStream string) *harness.Server {
	if s == oneReference {
		return own(t, harness.Reference, fmt.Sprintf("%sjetstream {\n%s\n}\n%s", ownServer, jetStream, config)).server
	}
	o := harness.ClusterOptions{Size: 3, Config: config, JetStream: jetStream + "\n"}
	if s == threeReferences {
		o.Seat = harness.Reference
	}
	cluster := harness.StartCluster(t, o)
	return cluster.Servers[0]
}

func startSetups(t *testing.T, config, jetStream string) (servers [3]*harness.Server) {
	for s := range servers {
		servers[s] = setup(s).start(t, config, jetStream)
	}
	return servers
}

// forgiving ends the goroutine of a script at its first failure, and lets the test go on.
type forgiving struct{ testing.TB }

func (forgiving) Fatal(...any)          { runtime.Goexit() }
func (forgiving) Fatalf(string, ...any) { runtime.Goexit() }

// playSetups runs play for all setups side by side. play fills the outcome as it goes.
func playSetups(t *testing.T, ours *harness.Verdict[[]string], play func(t testing.TB, s setup, outcome *[]string)) (o outcomes) {
	var wg sync.WaitGroup
	wg.Go(func() { play(forgiving{t}, threeReferences, &o[threeReferences]) })
	for s, name := range map[setup]string{oneReference: "reference", threePeregrines: "peregrine"} {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				if s == oneReference {
					harness.OnlyReference(t)
					play(t, s, &o[s])
					return
				}
				o[s] = ours.Outcome(func() (outcome []string) {
					play(t, s, &outcome)
					return outcome
				})
			})
		})
	}
	wg.Wait()
	return o
}

// differences returns the answers of Peregrine that are those of no reference.
func (o outcomes) differences() (text string) {
	times := [2]map[string]string{{}, {}}
	for i, got := range o[threePeregrines] {
		report, accepted := "", strings.HasPrefix(got, "loose ") || slices.Contains(ownAnswers, strings.TrimSpace(got))
		for s, name := range []string{"one nats-server", "three nats-servers"} {
			if i < len(o[s]) {
				want := o[s][i]
				answer := sameTimes(want, got, times[s])
				accepted = accepted || answer == want
				report += "\n" + name + ": " + differing(want, answer)
			}
		}
		if !accepted {
			text += report
		} else if strings.Contains(got, "\n    "+inVain) || strings.Contains(got, broken) {
			text += "\n" + got
		}
	}
	return text
}

// compareSetups plays a script in the rounds of a harness.Verdict. In a cluster each script has a margin, because a stall causes elections.
func compareSetups(t *testing.T, margin time.Duration, play func(t testing.TB, s setup, round int, outcome *[]string)) {
	ours := &harness.Verdict[[]string]{Margin: min(cmp.Or(margin, harness.ElectionMargin), harness.ElectionMargin)}
	for {
		o := playSetups(t, ours, func(t testing.TB, s setup, outcome *[]string) { play(t, s, ours.Round(), outcome) })
		if t.Failed() || !ours.Again(t, o.differences()) {
			return
		}
	}
}

// sample returns the files of a folder below testdata: all of them with SOAK=1, or else the named ones.
func sample(t *testing.T, folder string, names ...string) []string {
	files, err := filepath.Glob("testdata/" + folder + "/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	return slices.DeleteFunc(files, func(file string) bool {
		return os.Getenv("SOAK") == "" && !slices.Contains(names, strings.TrimSuffix(filepath.Base(file), ".txt"))
	})
}

// fewAtATime runs subtests side by side. Many clusters at work would let short times pass between two steps.
func fewAtATime(t *testing.T, names []string, run func(t *testing.T, i int)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, 6)
	for i, name := range names {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) {
				if slices.ContainsFunc(otherInACluster, func(title string) bool { return strings.HasPrefix(name, title) }) {
					t.Skip("the case applies only to a single server")
				}
				run(t, i)
			})
		})
	}
	wg.Wait()
}

const (
	threeReplicas = `,"num_replicas":3`
	roomForAll    = "max_memory_store: 1GB, max_file_store: 20GB"
)

// TestThreeReplicas takes the steps of testdata/behaviour with streams of three replicas. Cases with a server of their own
// take no part; conformance/replicated has the restarts of clusters.
func TestThreeReplicas(t *testing.T) {
	var list []*behaviour
	var titles []string
	for _, file := range sample(t, "behaviour", "atomic", "counters", "fast", "reading", "transforms") {
		for _, b := range readBehaviours(t, file) {
			if b.config == "" {
				list, titles = append(list, b), append(titles, b.title)
			}
		}
	}
	servers := startSetups(t, accountsOf(list), roomForAll)
	fewAtATime(t, titles, func(t *testing.T, i int) {
		compareSetups(t, marginOf(list[i].steps...), func(t testing.TB, s setup, round int, outcome *[]string) {
			p := newPlayer(t, servers[s], list[i].users(i)[round])
			p.patience, p.steady.anyServer = s.patience(), true
			if s != oneReference {
				p.replicas = threeReplicas
			}
			defer func() { *outcome = anyUser(p.out, list[i].users(i)[round]) }()
			p.play(list[i].steps)
		})
	})
}

// clusterMembers are the members of answers that tell a cluster from a single server.
var clusterMembers = regexp.MustCompile(
	`,"cluster":\{[^{}]*(\{[^{}]*\}[^{}]*)*\}|,"num_replicas":\d|"server":"\w+",|,"leader":"n\d","replicas":\[.*?\]`)

// TestThreeReplicasOfConsumers takes the steps of testdata/consumers with streams of three replicas.
func TestThreeReplicasOfConsumers(t *testing.T) {
	var cases []*behaviour
	var titles []string
	for _, file := range sample(t, "consumers", "filters") {
		for _, c := range readBehaviours(t, file) {
			cases, titles = append(cases, c), append(titles, c.title)
		}
	}
	servers := startSetups(t, caseAccounts(harness.Rounds*len(cases)), roomForAll)
	fewAtATime(t, titles, func(t *testing.T, i int) {
		compareSetups(t, marginOf(cases[i].steps...), func(t testing.TB, s setup, round int, outcome *[]string) {
			p := newVerbatimPlayer(t, servers[s], fmt.Sprint("case", harness.Rounds*i+round))
			defer p.hangUp()
			p.patience = s.patience()
			if s != oneReference {
				p.replicas = threeReplicas
			}
			p.playUntilBroken(cases[i].steps)
			for _, step := range p.outcome() {
				*outcome = append(*outcome, clusterMembers.ReplaceAllString(step, ""))
			}
		})
	})
}

// TestThreeServersAnswerRequests plays the tables of testdata/requests, whose streams have one replica.
func TestThreeServersAnswerRequests(t *testing.T) {
	parts := regexp.MustCompile(`(?s)server_name: one\n(.*)jetstream \{\n(.*)\}`)
	for _, file := range sample(t, "requests", "limits") {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			config, failed := os.ReadFile(strings.TrimSuffix(file, ".txt") + ".conf")
			blocks := parts.FindStringSubmatch(string(config))
			if err != nil || failed != nil || blocks == nil {
				t.Fatalf("%v, %v, configuration %q", err, failed, config)
			}
			servers := startSetups(t, blocks[1], blocks[2])
			compareSetups(t, 0, func(t testing.TB, s setup, _ int, outcome *[]string) {
				p := newRecorder(t, servers[s])
				p.patience, p.steady.anyServer = s.patience(), true
				defer func() { *outcome = p.steps }()
				p.play(string(text))
			})
		})
	}
}

// otherInACluster are the beginnings of the titles of cases that take no part.
var otherInACluster = []string{
	"the system account", "accounts can not", "max_concurrent_io", // they start a single server
	"there are no replicas", "requests that need a higher level", // they are about a single server
	"refused restores",                                          // its limit has no room for three replicas
	"messages are not republished to", "a message that is only", // the log line and the hop depend on the leader
}

// ownAnswers are requests of the tables that three Peregrines answer in their own way.
var ownAnswers = []string{
	// Only the system account has these subjects. nats-server stays silent.
	"ACCOUNT.PURGE.A\n< status 503", "ACCOUNT.STREAM.MOVE.A.S {}\n< status 503", `SERVER.REMOVE {"peer":"x"}` + "\n< status 503",
	// nats-server gives no reason.
	`STREAM.CREATE.Z {"name":"Z","placement":{"cluster":"x","tags":["a"]}}` + "\n" +
		`{"error":{"code":400,"description":"no suitable peers for placement, ` +
		`jetstream not enabled in cluster","err_code":10005},"type":"io.nats.jetstream.api.v1.stream_create_response"}`,
	// These requests have two faults, and nats-server names the other one.
	"STREAM.LEADER.STEPDOWN.S\n" +
		`{"error":{"code":412,"description":"JetStream minimum api level ` +
		`required","err_code":10185},"type":"io.nats.jetstream.api.v1.stream_leader_stepdown_response"}`,
	`STREAM.RESTORE.T {"config":{"name":"T","max_bytes":2000000000}}` + "\n" +
		`{"deliver_subject":"","error":{"code":400,"description":"no suitable peers for placement, ` +
		`insufficient storage","err_code":10005},"type":"io.nats.jetstream.api.v1.stream_restore_response"}`,
}
