package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// These tests repeat the faults with which Jepsen made nats-server 2.12.1 lose acknowledged messages, with real processes
// under the load of TestKill. Each test has a fifth of KILLS rounds.

// A trial is a cluster under load, and the source of its faults.
type trial struct {
	*harness.Cluster
	*load
	t      *testing.T
	random *rand.Rand
	disks  []*harness.Disk // nil: ordinary folders
	extra  int             // the number of messages that carryOn has published
}

// newTrial starts no server. The servers sync unreplicated data as seldom as nats-server does.
func newTrial(t *testing.T, size int, cuttable bool) *trial {
	t.Parallel()
	o := options(size)
	o.JetStream += ", sync_interval: 2m"
	o.Cuttable = cuttable
	return &trial{Cluster: harness.NewCluster(t, o), t: t, random: rand.New(rand.NewPCG(harness.Seed(t), 1))}
}

// mountDisks gives each server a disk whose power can be cut.
func (j *trial) mountDisks() {
	for _, i := range j.All() {
		j.disks = append(j.disks, harness.NewDisk(j.t, j.Dir(i)))
	}
	j.Config += "\nperegrine { no_leader_balancing: true }"
	j.Command = func(i int) []string { return append(j.disks[i].Enter(), harness.Binary(j.t, j.Seat)) }
}

func (j *trial) startAll() {
	j.Start(j.All()...)
	j.AwaitHealth(j.All()...)
}

// run causes a fault in each round, while the clients hurry. The cluster must recover by itself. In the end, each
// replica must have all acknowledged messages.
func (j *trial) run(usualRounds int, fault func(round int)) {
	j.load = startLoad(connect(j.t, j.Cluster))
	j.goesOn(2, "at the start")
	for round := range max(usualRounds, kills(j.t, 0)/5) {
		j.hurry.Store(true)
		j.progressOf(0, 10+j.random.Int64N(20))
		fault(round)
		j.hurry.Store(false)
		j.AwaitHealth(j.All()...)
		j.goesOn(2, fmt.Sprint("after round ", round+1))
		if j.t.Failed() {
			return
		}
	}
	j.verify()
}

func (j *trial) streams() []*client { return []*client{j.log, j.queue, j.key} }

// cutPower kills servers at once, and their disks lose all that was not synced.
func (j *trial) cutPower(servers ...int) {
	j.Kill(servers...)
	j.hurry.Store(false)
	for _, i := range servers {
		j.disks[i].Cut()
	}
	for _, i := range servers {
		j.disks[i].Restart()
	}
}

// carryOn waits until these servers alone have leaders for all streams, and have stored further messages. So they
// would give the sequences of lost messages to new ones.
func (j *trial) carryOn(round int, servers ...int) {
	j.t.Helper()
	probe := j.log.via(servers...)
	defer probe.nc.Close()
	j.servedBy(probe, round)
	for range 3 {
		n := j.extra
		probe.await("an acknowledgement", func() error { return j.append(probe, fmt.Sprint(publishers, " ", n)) })
		j.extra++
	}
}

func TestJepsenPowerCutOfAllServers(t *testing.T) {
	j := newTrial(t, 3, false)
	j.mountDisks()
	j.startAll()
	j.run(1, func(round int) {
		late := j.log.leader(theStream)
		if round > 0 {
			late = j.random.IntN(3)
		}
		j.cutPower(j.All()...)
		j.Start(j.All(late)...)
		j.carryOn(round, j.All(late)...)
		j.Start(late)
	})
}

// A paused server misses messages. Then it forms the majority with a server that has had a power cut.
func TestJepsenCrashBesideAPause(t *testing.T) {
	j := newTrial(t, 3, false)
	j.mountDisks()
	j.startAll()
	j.run(1, func(round int) {
		order := j.random.Perm(3)
		behind, crashed, witness := order[0], order[1], order[2]
		resume := j.Pause(behind)
		j.carryOn(round, crashed, witness)
		j.cutPower(crashed)
		resumeWitness := j.Pause(witness)
		resume()
		j.Start(crashed)
		j.carryOn(round, behind, crashed)
		resumeWitness()
	})
}

// damage flips bits in a file, or cuts off its end.
func (j *trial) damage(path string, truncate bool) {
	content, err := os.ReadFile(path)
	j.log.must(err)
	used := max(1, len(bytes.TrimRight(content, "\x00")))
	if truncate || len(content) == 0 {
		content = content[:j.random.IntN(used)]
	} else {
		for range 1 + j.random.IntN(3) {
			content[j.random.IntN(used)] ^= 1 << j.random.IntN(8)
		}
	}
	j.log.must(os.WriteFile(path, content, 0o600))
}

// damageMinority damages some files of the streams of server 2, after a stop or a kill. Flipped bits and truncation take turns.
// lead then makes that server a leader, because Jepsen saw damaged leaders delete the data of the others.
func (j *trial) damageMinority(choose func(paths []string) []string, lead func()) {
	const victim = 2
	j.run(2, func(round int) {
		if round < 2 || j.random.IntN(2) == 0 {
			j.Stop(victim) // it writes its blocks and checkpoints
		} else {
			j.Kill(victim)
		}
		j.hurry.Store(false)
		paths := choose(slices.DeleteFunc(slices.Sorted(maps.Keys(files(j.Dir(victim)))), func(path string) bool {
			return !strings.Contains(path, "/streams/") || strings.Contains(path, "quarantine")
		}))
		if round < 2 && len(paths) == 0 {
			j.t.Fatal("the server has no file to damage")
		}
		for _, path := range paths {
			if round < 2 || j.random.IntN(3) > 0 {
				j.t.Logf("round %d: damage in %s", round+1, strings.TrimPrefix(path, j.Dir(victim)))
				j.damage(path, round%2 == 1)
			}
		}
		j.Start(victim)
		j.AwaitHealth(victim)
		lead()
	})
}

// metaFiles returns the paths in the folder of the meta group. Only that folder has the names of several streams.
func (j *trial) metaFiles(paths []string) []string {
	for _, path := range paths {
		content, err := os.ReadFile(path)
		j.log.must(err)
		if bytes.Contains(content, []byte(j.queue.name)) && bytes.Contains(content, []byte(j.key.name)) {
			return slices.DeleteFunc(slices.Clone(paths), func(other string) bool { return filepath.Dir(other) != filepath.Dir(path) })
		}
	}
	return nil
}

func TestJepsenDamagedBlocksOfAMinority(t *testing.T) {
	j := newTrial(t, 3, false)
	j.startAll()
	blocks := func(paths []string) []string {
		meta := j.metaFiles(paths)
		return slices.DeleteFunc(paths, func(path string) bool { return filepath.Ext(path) != ".blk" || slices.Contains(meta, path) })
	}
	j.damageMinority(blocks, func() {
		for _, c := range j.streams() {
			c.lead(theStream, 2)
		}
		first := j.sequenceOf("0 0")
		j.log.equal("0 0", string(j.log.api("STREAM.MSG.GET.§", fmt.Sprintf(`{"seq":%d}`, first)).Message.Data))
	})
}

func TestJepsenDamagedMetaStateOfAMinority(t *testing.T) {
	j := newTrial(t, 3, false)
	j.startAll()
	j.damageMinority(j.metaFiles, func() {
		op := j.log.operator(0)
		defer op.nc.Close()
		op.await("the damaged server as the meta leader", func() error {
			_, err := op.once(op.call("META.LEADER.STEPDOWN", `{"placement":{"preferred":"n2"}}`), attempt)
			page, _ := harness.Page(j.t, j.Servers[2], "/jsz")["meta_cluster"].(map[string]any)
			return errors.Join(err, op.differs("n2", page["leader"]))
		})
		j.log.equal("3", j.log.api("STREAM.NAMES", "").Total)
	})
}

// One of five servers leaves the cluster and joins it again with an empty disk. Another one is killed or cut off meanwhile.
func TestJepsenChangesOfMembersBesideKillsAndPartitions(t *testing.T) {
	j := newTrial(t, 5, true)
	j.startAll()
	j.run(2, func(round int) {
		replicas := j.streams()[round%3].rests(3)
		j.random.Shuffle(len(replicas), func(a, b int) { replicas[a], replicas[b] = replicas[b], replicas[a] })
		leaving, failing := number(replicas[0]), number(replicas[1])
		op := j.log.operator(number(replicas[2]))
		defer op.nc.Close()
		fault, evacuate := faults[2*(round%2)], round/2%2 == 1 // kill or cut
		j.t.Logf("round %d: n%d leaves (evacuated: %v), %s n%d", round+1, leaving, evacuate, fault.name, failing)
		if evacuate {
			op.order("SERVER.EVACUATE", peer(replicas[0]))
		}
		end := fault.begin(j.Cluster, failing)
		j.hurry.Store(false)
		j.Kill(leaving)
		op.order("SERVER.REMOVE", peer(replicas[0]))
		j.Wipe(leaving)
		if j.random.IntN(2) == 0 {
			j.Start(leaving)
			end()
		} else {
			end()
			j.Start(leaving)
		}
		op.metaShows(number(replicas[2]), "cluster_size", "5")
		for _, c := range j.streams() {
			c.rests(3)
		}
	})
}
