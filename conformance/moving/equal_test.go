package moving

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var equalSeeds = flag.Int("seeds", 0, "the number of seeds of TestEqual, from SEED on")

// TestEqual builds random state on nats-server, moves it in each way, and runs the same workload on the original and its copies.
func TestEqual(t *testing.T) {
	t.Parallel()
	first := harness.Seed(t)
	for _, size := range []int{1, 3} {
		count, perSet := 200, 100/size
		if *equalSeeds > 0 {
			count = *equalSeeds
		} else if testing.Short() {
			count = 18 / size
		}
		for done := 0; done < count; done += perSet {
			for name, move := range map[string]func(*trial){"import": (*trial).byImport, "migrate": (*trial).byMigrate} {
				t.Run(fmt.Sprintf("%s/servers=%d/from=%d", name, size, first+uint64(done)), func(t *testing.T) {
					if testing.Short() {
						t.Parallel()
					}
					move(&trial{t: t, size: size, first: first + uint64(done), count: min(perSet, count-done)})
				})
			}
		}
	}
}

// A trial has many scenarios on one set of servers.
type trial struct {
	t           *testing.T
	size, count int
	first       uint64
	config      string // further lines for each server
	scenarios   []*scenario
	restarted   []*harness.Server // the members of the original after an import
	reports     []string          // the output of each member's import
	diverged    []*scenario       // the replicas of the original disagree about these
}

var clusterBlock = regexp.MustCompile(`(?s)cluster \{.*?\}`)

// servers starts a single server or a cluster. An empty program stands for that of the seat.
func (r *trial) servers(seat harness.Seat, program string) *harness.Cluster {
	c := harness.NewCluster(r.t, harness.ClusterOptions{Size: r.size, Config: clusterAccounts + "\n" + r.config})
	if r.size == 1 {
		c.Edit = func(_ int, config string) string { return clusterBlock.ReplaceAllString(config, "") }
	}
	if r.size > 1 && program != "" {
		r.startOlder(c, program)
	} else {
		startAs(c, seat, program)
	}
	return c
}

func startAs(c *harness.Cluster, seat harness.Seat, program string) {
	c.Seat = seat
	c.Command = nil
	if program != "" {
		c.Command = func(int) []string { return []string{program} }
	}
	c.Start(c.All()...)
	if c.Size > 1 {
		c.AwaitHealth(c.All()...)
	}
	if c.Size > 1 && seat == harness.Reference {
		c.AwaitRoutes()
	}
}

func (r *trial) party(name string, c *harness.Cluster, announced string) *party {
	nc := connect(r.t, c.Servers[0], accounts[0]).Conn
	return &party{name: name, Conn: nc, announced: announced}
}

// each runs a step of all scenarios at once.
func (r *trial) each(step func(*scenario) error) {
	var group sync.WaitGroup
	for _, s := range r.scenarios {
		group.Go(func() {
			if err := step(s); err != nil {
				r.t.Errorf("SEED=%s: %v\n| %s", s.stream[1:], err, strings.Join(s.story, "\n| "))
			}
		})
	}
	group.Wait()
	if r.t.Failed() {
		r.t.FailNow()
	}
}

// begin builds the first part of each state.
func (r *trial) begin(nc *nats.Conn, restarts bool) {
	shared := setting{replicas: r.size, restarts: restarts}
	_, err := fmt.Sscanf(nc.ConnectedServerVersion(), "2.%d", &shared.minor)
	harness.Must(r.t, err)
	for i := range r.count {
		r.scenarios = append(r.scenarios, newScenario(r.first+uint64(i), shared))
	}
	r.each(func(s *scenario) error { return s.create(nc) })
	r.each(func(s *scenario) error {
		s.change(nc, s.IntN(25), true)
		return s.awaitFollower(nc)
	})
}

// goOn builds the second part. Without publishes, a lagging member has the same last sequence as the others.
func (r *trial) goOn(nc *nats.Conn, event string) {
	r.each(func(s *scenario) error {
		s.tell("%s", event)
		s.change(nc, 5+s.IntN(15), s.published < 10 || s.oneIn(2))
		s.edit(nc)
		return s.awaitFollower(nc)
	})
}

func (s *scenario) awaitFollower(nc *nats.Conn) error {
	begun := time.Now()
	if s.follower != "" && !poll.WithBackoff(linkTime, pauseMax, func() bool {
		waited := time.Since(begun)
		var info nats.StreamInfo
		if callAPI(nc, "STREAM.INFO."+s.follower, nil, &info) != nil {
			return false
		}
		link := append(info.Sources, info.Mirror)[0]
		if link == nil || link.Active < 0 || link.Error != nil {
			return false
		}
		return s.minor > 11 || link.Active < waited // 2.10 and 2.11 report no error while a source is stalled
	}) {
		return errors.New("nats-server does not reach the origin")
	}
	return nil
}

func (r *trial) compare(parties ...*party) {
	for _, p := range parties[1:] {
		excused, all := 0, 0
		for _, s := range r.scenarios {
			for name := range s.consumers {
				all++
				if p.excuses(s.stream, name) || s.blamesFilter(p, name, "") {
					excused++
				}
			}
		}
		r.t.Logf("%s: %d seeds; %d of %d consumers have an announced loss", p.name, r.count, excused, all)
		r.t.Logf("%s: %d lines with UNVERIFIED", p.name, strings.Count(p.announced, "UNVERIFIED"))
		if excused > all/2+3 {
			r.t.Errorf("too little is left to compare:\n%s", p.announced)
		}
	}
	var mu sync.Mutex
	var unreplayed, undecided []*scenario
	r.each(func(s *scenario) error {
		err := s.compare(parties)
		if s.keptAcked {
			r.t.Logf("WEAKENED: %s is compared by its deliveries, because only the original has some messages", s.stream)
		}
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
		case r.lostFollower(s, err):
			unreplayed = append(unreplayed, s)
		case slices.Contains(r.diverged, s):
			r.t.Logf("%s: %v", s.stream, err)
			undecided = append(undecided, s)
		default:
			return err
		}
		return nil
	})
	r.drop(unreplayed, "nats-server cannot replay the log of its mirror")
	r.drop(undecided, "the replicas of nats-server disagree")
}

var announcement = regexp.MustCompile(`(?m)^(NOT COPIED:.*|UNVERIFIED:.*|note: .*/streams/.* (is unknown|may drop|had skipped).*)$`)

// announcements returns one line for each stream, also where the command has listed several.
func announcements(output string) (lines string) {
	for _, line := range announcement.FindAllString(output, -1) {
		parts := strings.SplitN(line, ": ", 3)
		if len(parts) < 3 || parts[0] == "note" {
			lines += line + "\n"
			continue
		}
		for stream := range strings.SplitSeq(parts[1], ", ") {
			lines += parts[0] + ": " + stream + ": " + parts[2] + "\n"
		}
	}
	return cmp.Or(lines, "\n")
}

// importCluster imports the stopped members of old, and starts Peregrine. Both sides use the same store_dir, in which each has its own
// folder.
func (r *trial) importCluster(old *harness.Cluster, flags ...string) (ours *harness.Cluster, announced string) {
	ours = harness.NewCluster(r.t, old.ClusterOptions)
	ours.Edit = func(i int, config string) string {
		if old.Edit != nil {
			config = old.Edit(i, config)
		}
		return strings.Replace(config, fmt.Sprintf("%q", ours.Dir(i)), fmt.Sprintf("%q", old.Dir(i)), 1)
	}
	for _, i := range old.All() {
		member := &site{t: r.t, config: old.Dir(i) + ".conf"}
		report := member.peregrine(0, strings.Join(append([]string{"store import"}, flags...), " "), "Imported and verified")
		r.reports = append(r.reports, report)
		announced += announcements(report)
	}
	startAs(ours, harness.Peregrine, "")
	return ours, announced
}

func (r *trial) byImport() {
	old := r.servers(harness.Reference, *older)
	nc := r.party("", old, "").Conn
	r.begin(nc, true)
	if r.size > 1 {
		old.Stop(2)
		r.each(func(s *scenario) error { return s.awaitLeaders(nc, "n2") })
	}
	r.goOn(nc, "in a cluster, n2 has stopped")
	r.each(func(s *scenario) error { return s.dropUnplaced(nc) })
	if r.size > 1 {
		r.findDiverged(old.Servers[:2], haveSameCounts)
	}
	r.each(func(s *scenario) (err error) {
		s.beforeRestart, err = s.contentOf(nc, s.stream)
		return err
	})
	old.Stop(old.All(2)...)

	ours, announced := r.importCluster(old)
	if r.size > 1 {
		r.findDivergedAtShutdown(r.reports[0], r.reports[1])
	}
	// The lagging member stays away, because nats-server may elect it, and then brings finished jobs back itself.
	// The reference stands in for an older version, because 2.10 drops failed messages when it restarts.
	old.Command = nil
	old.Start(old.All(2)...)
	r.restarted = old.Servers[:min(r.size, 2)]
	original := r.party("original", old, "")
	r.awaitRestart(original)
	imported := r.party("import", ours, announced)
	r.dropChangedByRestart(original, imported)
	r.dropForgottenByPurge(original, imported)
	r.compare(original, imported)
}

// dropChangedByRestart leaves out the scenarios in which nats-server drops messages when it restarts, such as jobs that have reached
// max_deliver. That requires the import to have exactly the messages that nats-server had before it stopped.
func (r *trial) dropChangedByRestart(original, imported *party) {
	var changed []*scenario
	for _, s := range r.scenarios {
		if s.beforeRestart == "" {
			continue
		}
		var theirs string
		var err error
		poll.WithBackoff(2*settleTime, pauseMax, func() bool { // nats-server may elect its meta leader after the stream leaders
			theirs, err = s.contentOf(original.Conn, s.stream)
			return err == nil
		})
		harness.Must(r.t, err)
		ours, err := s.contentOf(imported.Conn, s.stream)
		harness.Must(r.t, err)
		if ours == s.beforeRestart && theirs != s.beforeRestart {
			changed = append(changed, s)
		}
	}
	r.drop(changed, "only the import has kept all messages")
}

// dropForgottenByPurge leaves out the scenarios in which the import lacks only failed messages that a purge has made nats-server record
// as acknowledged. The restarted original usually removes them too, but a cluster may keep them.
func (r *trial) dropForgottenByPurge(original, imported *party) {
	var forgotten []*scenario
	for _, s := range r.scenarios {
		if len(s.failedAtPurge) == 0 || s.config["retention"] == "limits" {
			continue
		}
		theirs, err := messagesOf(original.Conn, s.stream)
		harness.Must(r.t, err)
		ours, err := messagesOf(imported.Conn, s.stream)
		harness.Must(r.t, err)
		if lacksOnly(ours, theirs, s.failedAtPurge) {
			forgotten = append(forgotten, s)
		}
	}
	r.drop(forgotten, "a purge has made nats-server forget a failed message")
}

// lacksOnly reports whether copied differs from original, and only by the absence of some of the given sequences.
func lacksOnly(copied, original []storedMessage, seqs []uint64) bool {
	expected := slices.DeleteFunc(slices.Clone(original), func(m storedMessage) bool {
		kept := slices.ContainsFunc(copied, func(other storedMessage) bool { return other.Seq == m.Seq })
		return !kept && slices.Contains(seqs, m.Seq)
	})
	return len(copied) < len(original) && slices.EqualFunc(copied, expected, func(a, b storedMessage) bool { return reflect.DeepEqual(a, b) })
}

func TestLacksOnly(t *testing.T) {
	original := []storedMessage{{Seq: 1}, {Seq: 2}, {Seq: 3}}
	for name, c := range map[string]struct {
		copied []storedMessage
		want   bool
	}{
		"a failed message is missing": {[]storedMessage{{Seq: 1}, {Seq: 3}}, true},
		"nothing is missing":          {original, false},
		"another message is missing":  {[]storedMessage{{Seq: 1}}, false},
		"another message differs":     {[]storedMessage{{Seq: 1}, {Seq: 3, Data: []byte("x")}}, false},
	} {
		if got := lacksOnly(c.copied, original, []uint64{2}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func (r *trial) drop(list []*scenario, reason string) {
	for _, s := range list {
		r.t.Logf("WEAKENED: %s is not compared further, because %s", s.stream, reason)
	}
	r.scenarios = slices.DeleteFunc(r.scenarios, func(s *scenario) bool { return slices.Contains(list, s) })
	if dropped := r.count - len(r.scenarios); dropped > r.count/4+1 {
		r.t.Error("too little is left to compare")
	}
}

// awaitLeaders waits until the streams and consumers have a leader other than a stopped server.
func (s *scenario) awaitLeaders(nc *nats.Conn, stopped string) error {
	subjects := []string{"STREAM.INFO." + s.stream}
	for name := range s.consumers {
		subjects = append(subjects, "CONSUMER.INFO."+s.stream+"."+name)
	}
	for _, subject := range subjects {
		var err error
		if !poll.WithBackoff(2*settleTime, pauseMax, func() bool {
			var info struct{ Cluster *nats.ClusterInfo }
			err = callAPI(nc, subject, nil, &info)
			return err == nil && (s.replicas == 1 || (info.Cluster != nil && info.Cluster.Leader != "" && info.Cluster.Leader != stopped))
		}) {
			return fmt.Errorf("nats-server has no leader for %s: %v", subject, err)
		}
	}
	return nil
}

func (r *trial) migrate(from, to *harness.Cluster, quiet string) *harness.Server {
	return startMigrate(r.t, login(from.Servers[0], accounts[0]), login(to.Servers[0], accounts[0]), "--quiet", quiet, "--accept-loss",
		"--no-progress")
}

func (r *trial) finish(run *harness.Server) (announced string) {
	select {
	case <-run.Exited():
	case <-time.After(4 * harness.Patience):
	}
	r.each(func(s *scenario) error {
		if run.Log.Count("^DIFFERS: F?"+s.stream+":") > 0 {
			return errors.New(regexp.MustCompile("DIFFERS: F?" + s.stream + ":.*").FindString(strings.Join(run.Log.Lines(), "\n")))
		}
		return nil
	})
	out := finish(r.t, run, 0)
	if announcement.MatchString(out) == strings.Contains(out, "Both sides are equal") {
		r.t.Errorf("the verdict does not fit the losses:\n%s", out)
	}
	return announcements(out)
}

func (r *trial) byMigrate() {
	old := r.servers(harness.Reference, *older)
	ours := r.servers(harness.Peregrine, "")
	original := r.party("original", old, "")
	r.begin(original.Conn, false)

	// A publisher keeps the command following until the state is complete.
	busy := &client{r.t, original.Conn}
	busy.stream("BUSY", `,"max_msgs":1`)
	from, stop := keepBusy(r.t, old.Servers[0], "BUSY.x")
	run := startMigrate(r.t, from, login(ours.Servers[0], accounts[0]), "--quiet", "2s", "--accept-loss", "--no-progress")
	run.Await("Caught up|migrate:")
	r.goOn(original.Conn, "migrate follows")
	stop()
	forth := r.party("migrate", ours, r.finish(run))
	if r.size > 1 {
		r.findDiverged(old.Servers, haveSameSize)
	}

	// It starts late, so that the restores end before its orphan check; see TestOrphanCheckDuringARestore.
	back := r.servers(harness.Reference, "")
	announced := forth.announced + r.finish(r.migrate(ours, back, "200ms"))
	if r.size > 1 {
		awaitCatchUp(r.t, back.Servers)
	}
	parties := []*party{original, forth, r.party("migrate and back", back, announced)}
	if r.size == 1 && *older == "" {
		restored := r.party("backup and restore", r.servers(harness.Reference, ""), announced)
		restored.alone = true
		for _, s := range r.scenarios {
			if !s.lowered {
				copyByArchive(&client{r.t, forth.Conn}, &client{r.t, restored.Conn}, s.stream)
			}
		}
		r.findChangedByRestore(original, restored)
		parties = append(parties, restored)
	}
	r.compare(parties...)
}

// findChangedByRestore marks the scenarios in which nats-server drops messages from Peregrine's archive, and the same ones from its own.
// It does so with messages of an interest stream that have reached max_deliver and lie below all ack floors.
func (r *trial) findChangedByRestore(original, restored *party) {
	control := r.party("control", r.servers(harness.Reference, ""), "")
	for _, s := range r.scenarios {
		if s.lowered || s.config["retention"] != "interest" {
			continue
		}
		content := func(p *party) string {
			text, err := s.contentOf(p.Conn, s.stream)
			harness.Must(r.t, err)
			return text
		}
		if content(restored) == content(original) {
			continue
		}
		copyByArchive(&client{r.t, original.Conn}, &client{r.t, control.Conn}, s.stream)
		if content(control) == content(restored) {
			s.changedByRestore = true
			r.t.Logf("WEAKENED: %s is not compared after a restore, because nats-server restores its own archive the same way", s.stream)
		}
	}
}

// keepBusy returns a URL of the server for migrate. Until stop is called, each round of the command finds a new message, however slow
// the machine is.
func keepBusy(t *testing.T, server *harness.Server, subject string) (url string, stop func()) {
	c := connect(t, server, accounts[0])
	ctx, stop := context.WithCancel(t.Context())
	return tap(t, server, func(data []byte) {
		if bytes.Contains(data, []byte("$JS.API.STREAM.LIST")) {
			poll.WithBackoff(harness.Patience, pauseMax, func() bool {
				if ctx.Err() != nil {
					return true
				}
				_, err := c.Request(subject, nil, answerTime)
				return err == nil
			})
		}
	}), stop
}

// copyByArchive does what `nats stream backup` and `nats stream restore` do.
func copyByArchive(from, to *client, stream string) {
	chunks := harness.Subscribe(from.t, from.Conn, from.NewInbox(), "")
	snapshot := from.api("STREAM.SNAPSHOT."+stream, fmt.Sprintf(`{"deliver_subject":%q}`, chunks.Subject))
	request, _ := json.Marshal(object{"config": snapshot["config"], "state": snapshot["state"]})
	subject := to.api("STREAM.RESTORE."+stream, string(request))["deliver_subject"].(string)
	for {
		m, err := chunks.NextMsg(harness.Patience)
		harness.Must(from.t, err)
		if len(m.Data) == 0 {
			to.send(subject, "")
			return
		}
		_ = m.Respond(nil) // not each chunk wants an answer
		var answer *nats.Msg
		harness.Poll(to.t, "the subscription of the restore to reach this server", func() bool {
			answer, err = to.Request(subject, m.Data, harness.Patience)
			return !errors.Is(err, nats.ErrNoResponders)
		})
		if err != nil || len(answer.Data) > 0 {
			to.t.Fatalf("restore of %s: %v %+v", stream, err, answer)
		}
	}
}
