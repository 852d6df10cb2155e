package replicated

import (
	"flag"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

var saveRelease = flag.Bool("save-release", false, "write the directories of the previous release to testdata")

// The directories that earlier releases have written open with all their content. This needs no history.
func TestUpdateFromSavedDirectories(t *testing.T) {
	t.Parallel()
	if *saveRelease {
		previous, ok := harness.PreviousBinary(t)
		if !ok {
			t.Fatal("this checkout has no history")
		}
		old := savedOptions()
		old.Command = func(int) []string { return []string{previous} }
		writeSavedMembers(t, old, "testdata/"+harness.PreviousRelease+".zip")
	}
	for _, release := range []string{"3b144cf8", "98f9f1c4", "5b5ef353", harness.PreviousRelease} {
		t.Run(release, func(t *testing.T) { checkSavedMembers(t, unpackMembers(t, savedOptions(), "testdata/"+release+".zip")) })
	}
}

// An update is a cluster whose servers run either the previous release or this one.
type update struct {
	*testing.T
	cluster *harness.Cluster
	load    *load
	random  *rand.Rand
	isNew   [3]bool
	ended   []*harness.Server // the earlier processes
	rounds  int
}

// A cluster under load goes from the previous release to this one and back, one server at a time. A fault follows each step.
// KILLS sets the number of all faults.
func TestUpdateFromThePreviousRelease(t *testing.T) {
	previous, ok := harness.PreviousBinary(t) // first, because the compiler would starve the servers of other tests
	t.Parallel()
	if !ok {
		t.Skip("git does not have the previous release, and PREVIOUS_BIN is not set: only TestUpdateFromSavedDirectories tests the update")
	}
	u := &update{T: t, random: rand.New(rand.NewPCG(harness.Seed(t), 0))}
	o := options(3)
	o.Cuttable = true
	o.Config += "\nperegrine { no_leader_balancing: true }"
	o.Command = func(i int) []string {
		if s := u.cluster.Servers[i]; s != nil {
			u.ended = append(u.ended, s)
		}
		if u.isNew[i] {
			return []string{harness.Binary(t, harness.Peregrine)}
		}
		return []string{previous}
	}
	u.cluster = harness.NewCluster(t, o)
	u.cluster.Start(0, 1, 2)
	u.cluster.AwaitHealth(0, 1, 2)
	u.load = startLoad(connect(t, u.cluster))
	u.load.goesOn(2, "at the start")
	u.rounds = u.random.IntN(len(faults))

	u.install(0, true)
	u.install(1, true)
	u.install(2, true)
	u.install(1, false)
	u.install(0, false)
	u.install(2, false)
	u.load.verify()
	u.checkLogs()
}

// install restarts a server with another release, and then causes faults. The previous release gets the directory after a
// crash too, so it replays the log of this one.
func (u *update) install(i int, isNew bool) {
	u.Helper()
	if isNew || u.random.IntN(2) == 0 {
		u.cluster.Stop(i)
	} else {
		u.cluster.Kill(i)
	}
	u.isNew[i] = isNew
	u.cluster.Start(i)
	u.cluster.AwaitHealth(0, 1, 2)
	u.load.goesOn(2, "after the installation")
	u.noReplicaIsLost(i)
	for range max(kills(u.T, 0)/6, 1) {
		u.rounds++
		fault, victim := faults[u.rounds%len(faults)], u.random.IntN(3)
		u.Logf("new: %v, %s n%d", u.isNew, fault.name, victim)
		u.load.survive(fault, victim, u.rounds)
	}
}

// noReplicaIsLost checks that a server has started with the data that the other release has left.
func (u *update) noReplicaIsLost(i int) {
	u.Helper()
	kept, err := filepath.Glob(filepath.Join(u.cluster.Dir(i), "jetstream", "quarantine", "*"))
	s := u.cluster.Servers[i]
	if len(kept) > 0 || err != nil || s.Log.Count(`replaces the replica|copies the meta state|is not started|is not opened`) > 0 {
		u.Fatalf("n%d has lost data: %v %v\n%s", i, kept, err, s.Log.Tail(40))
	}
}

// checkLogs fails if a server has received a frame or a record that it does not know.
func (u *update) checkLogs() {
	unknown := regexp.MustCompile(`(?i)JetStream.*(unknown|malformed|invalid|later version)`)
	for _, s := range slices.Concat(u.ended, u.cluster.Servers) {
		for _, line := range s.Log.Lines() {
			if unknown.MatchString(line) && !strings.Contains(line, "the outcome is unknown") { // of publishes, at a stop
				u.Error(line)
			}
		}
	}
}
