package queues

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// prepare gives the consumer each kind of state: deferred messages, a backlog from a change of the keys, a count of deliveries,
// a returned message, and a dead letter that waits.
func (s *site) prepare() {
	s.stream(`"retention":"workqueue"`)
	s.target("")
	s.consumer(`"max_deliver":3,"metadata":{"peregrine.order_by":"s.>","peregrine.dead_letters":"true"}`)
	s.publish("back1 a1 a2 waits1 waits2 a3 count1")
	got := s.take("back1 a1 waits1 count1")
	s.reply(got["back1"], "+TERM")
	s.letter(1)
	s.reply(got["count1"], "-NAK")
	s.take("count1")
	s.consumer(both + `,"max_deliver":3`)
	s.same("redrive", s.redrive(""), "1 0")
	s.api("STREAM.UPDATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", `"max_msg_size":10`))
	s.reply(got["waits1"], "+TERM why")
	s.keeps("at first")
}

func (s *site) keeps(when string) {
	s.Helper()
	s.same("the state "+when, s.consumerState(), "pending 4, deferred 3, unacknowledged 3, floor 1")
}

// finish works the state of prepare off.
func (s *site) finish() {
	s.Helper()
	answer := func(seq, delivery int, verb string) {
		s.Helper()
		s.reply(&nats.Msg{Reply: fmt.Sprintf("$JS.ACK.S.C.1.%d.%d.1.0", seq, delivery)}, verb)
	}
	s.keeps("at the end")
	s.ack(s.take("back1")["back1"])
	s.api("STREAM.DELETE.DLQ", "")
	s.target("")
	s.same("letter", s.reasonOf(1), "$DLQ.S.C.s.waits waits1 terminated 1 why\n")
	s.becomes("state", s.consumerState, "pending 3, deferred 3, unacknowledged 2, floor 1")
	answer(2, 2, "+ACK")
	answer(7, 5, "-NAK")
	got := s.take("count1 a2 waits2")
	s.reply(got["count1"], "-NAK")
	s.same("letter", s.reasonOf(2), "$DLQ.S.C.s.count count1 max_deliver 3 \n")
	s.ack(got["a2"], got["waits2"])
	s.ack(s.take("a3")["a3"])
	s.becomes("state", s.consumerState, "pending 0, deferred 0, unacknowledged 0, floor 7")
	s.same("messages", s.streamState("S")(), "messages 0, last 7")
}

func TestStateSurvivesRestartsAndBackups(t *testing.T) {
	t.Parallel()
	s := alone(t)
	s.prepare()
	s.single.Kill()
	s = aloneIn(t, s.dir)
	s.keeps("after a kill")
	s.single.Stop()
	s = aloneIn(t, s.dir)
	s.keeps("after a stop")

	backup := filepath.Join(t.TempDir(), "backup")
	harness.Nats(t, s.single, "stream", "backup", "S", backup, "--no-progress")
	s.finish()
	restored := clustered(t, harness.ClusterOptions{})
	harness.Nats(t, restored.servers()[0], "stream", "restore", backup, "--replicas", "3", "--no-progress")
	restored.target(`"max_msg_size":10`)
	restored.finish()
}

func TestStateSurvivesAMigration(t *testing.T) {
	t.Parallel()
	from, to := alone(t), alone(t)
	from.prepare()
	from.peregrine("migrate", "--quiet", "1s", "--from", from.single.URL(), "--to", to.single.URL())
	to.finish()
}

func TestStateSurvivesInACluster(t *testing.T) {
	t.Parallel()
	s := clustered(t, harness.ClusterOptions{})
	s.prepare()
	s.lead("S", 1)
	s.keeps("after a step-down")
	s.cluster.Kill(1)
	s.keeps("after a kill")
	s.cluster.Wipe(1)
	s.cluster.Start(1)
	s.cluster.AwaitHealth(1)
	s.lead("S", 1)
	s.keeps("on a replica that has caught up")
	for _, replicas := range []int{1, 3} {
		s.api("STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","subjects":["s.>"],"retention":"workqueue","num_replicas":%d}`, replicas))
		s.becomes("replicas", func() string { return fmt.Sprint(len(s.api("STREAM.INFO.S", "").Cluster.Replicas) + 1) }, fmt.Sprint(replicas))
		s.keeps(fmt.Sprint("with ", replicas, " replicas"))
	}
	s.lead("S", 2)
	s.keeps("on a new replica")
	s.cluster.StopInTurn()
	exported := filepath.Join(t.TempDir(), "exported")
	s.peregrine("store", "export", "-c", s.cluster.Dir(2)+".conf", exported)
	aloneIn(t, exported).finish()
	s.cluster.Start(0, 1, 2)
	s.connect(s.cluster.Servers[0]).finish()
}

func (s *site) peregrine(args ...string) {
	s.Helper()
	if output, err := exec.CommandContext(s.Context(), harness.Binary(s.T, harness.Peregrine), args...).CombinedOutput(); err != nil {
		s.Fatalf("peregrine %v: %v\n%s", args, err, output)
	}
}

var save = flag.Bool("save", false, "write the saved directories in testdata; never after their release")

// The directories of feature level 2 open with all their state. That of the single server has it in its files, and the
// members have their newest changes only in the log.
func TestSavedDirectories(t *testing.T) {
	t.Parallel()
	const single, members = "testdata/level2.zip", "testdata/level2-members.zip"
	if *save {
		s := alone(t)
		s.prepare()
		s.single.Stop()
		s.pack(single, s.dir)
		s = clustered(t, harness.ClusterOptions{})
		s.prepare()
		s.cluster.Kill(1, 2)
		s.cluster.Stop(0)
		for i := range 3 {
			harness.Must(s, os.Remove(s.cluster.Dir(i)+".conf"))
		}
		s.pack(members, filepath.Dir(s.cluster.Dir(0)))
	}
	s := &site{T: t, dir: t.TempDir(), cluster: harness.NewCluster(t, harness.ClusterOptions{Size: 3})}
	s.unpack(single, s.dir)
	aloneIn(t, s.dir).finish()
	s.unpack(members, filepath.Dir(s.cluster.Dir(0)))
	s.cluster.Start(0, 1, 2)
	s.connect(s.cluster.Servers[0]).finish()
}

func (s *site) pack(name, dir string) {
	var saved bytes.Buffer
	w := zip.NewWriter(&saved)
	harness.Must(s, errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), os.MkdirAll("testdata", 0o755)))
	harness.Must(s, os.WriteFile(name, saved.Bytes(), 0o644))
}

func (s *site) unpack(name, dir string) {
	archive, err := zip.OpenReader(name)
	harness.Must(s, err)
	harness.Must(s, errors.Join(os.CopyFS(dir, archive), archive.Close()))
}
