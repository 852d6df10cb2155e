package main

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// A suite is one call of go test.
type suite struct {
	name     string
	target   string   // the make target that runs it
	module   string   // folder of the module; empty for the root module
	packages []string // folders from the root of the repository, in the order in which they start; "..." is the rest of the module
	except   []string
	tags     []string
	run      string // pattern for top-level tests
	skip     string // the same
	flags    []string
	servers  []server
}

const (
	sim      = "internal/testworld/sim"
	smoke    = "conformance/smoke"
	promise  = "conformance/promise"
	replicas = "conformance/replicated"
	contract = "conformance/contract"
)

var (
	invariants  = []string{"invariants"}
	uncached    = []string{"-count=1"} // Go's test cache does not see the source of the binaries that a test starts
	bothServers = []server{peregrine, reference}
	overlapped  = []string{fmt.Sprint("-p=", runtime.GOMAXPROCS(0)+1)} // many tests wait for timers or the disk
)

// slow matches the longest tests of the root module, in any package. make test leaves them to make extras.
var slow = exactly([]string{
	"TestCacheFollowsGets", "TestCorruptionEverywhere", "TestDamage", "TestEitherSideCrashes", "TestFaultAtEveryCall", "TestIdleMemory",
	"TestInspectDamage", "TestLoads", "TestMutants", "TestPhases", "TestReadOfMovedMessage", "TestSmallDiskNeverRefuses",
	"TestSourceGoesOnAfterAnOutage", "TestSourceUpdates",
})

// ownContract is the part of the checker for core NATS that needs no other server.
const ownContract = "^TestContract$"

var suites = []suite{
	{name: "packages", target: "test", packages: []string{"..."}, except: []string{sim, "raft"}, skip: slow, flags: overlapped},
	{name: "raft", target: "test", packages: []string{"raft"}, tags: invariants},
	// Without the tag, this suite shares the compiled server with the others. The suite sim has other seeds.
	{name: "sim-sample", target: "test", packages: []string{sim}, run: "^TestSeeds$", flags: []string{"-servers=1,3", "-seed=41", "-runs=12"}},
	{name: "smoke", target: "test", module: "conformance", packages: []string{smoke, promise}, flags: uncached, servers: []server{peregrine}},
	{
		name: "contract", target: "test", module: "conformance", flags: uncached, servers: []server{peregrine},
		packages: []string{contract}, run: ownContract,
	},
	{name: "testrun", target: "test", module: "tools", packages: []string{"tools/testrun"}, flags: uncached},

	// CI gives this suite only idle CPU time, which is enough in virtual time.
	{name: "sim", target: "simulations", packages: []string{sim}, tags: invariants, flags: []string{"-timeout=80m"}},

	{name: "slow", target: "extras", packages: []string{"..."}, except: []string{sim, "raft"}, run: slow, flags: overlapped},
	// The tag changes the code of these packages.
	{name: "invariants", target: "extras", packages: []string{"loop", "internal/base/invariant"}, tags: invariants},
	{name: "store-invariants", target: "extras", packages: []string{"jetstream/store"}, tags: invariants, run: "Invariants"},
	// Without the tag, a failed assertion stops its replica instead of panicking.
	{name: "raft-assertions", target: "extras", packages: []string{"raft"}, run: "Assertions"},
	{name: "tools", target: "extras", module: "tools", packages: []string{"..."}, except: []string{"tools/testrun"}, flags: uncached},

	{name: "benchmarks", target: "conformance", module: "benchmarks", packages: []string{"..."}, flags: uncached},
	// These tests mostly wait for servers, so three packages run at once even on two cores. The longest ones start first.
	{
		name: "comparisons", target: "conformance", module: "conformance", flags: []string{"-count=1", "-p=3"}, servers: bothServers,
		packages: []string{"conformance", "conformance/mqtt", "conformance/jetstream", "conformance/clients", "conformance/manual", "..."},
		except:   []string{smoke, promise, replicas, contract},
	},
	{
		name: "contract-mixed", target: "conformance", module: "conformance", flags: uncached, servers: bothServers,
		packages: []string{contract}, skip: ownContract,
	},
	// This suite runs alone, because servers that get no CPU for seconds lose their leaders.
	{name: "replicated", target: "conformance", module: "conformance", packages: []string{replicas}, flags: uncached, servers: bothServers},
}

// A job is the part of a suite in one package.
type job struct {
	folder string
	tests  []string
}

// jobs returns the packages of the suite in their order, with the top-level tests that must run.
func (s suite) jobs(tree []folder) (jobs []job) {
	for _, name := range s.packages {
		for _, f := range tree {
			isRest := f.module == s.module && !slices.Contains(s.packages, f.name) && !slices.Contains(s.except, f.name)
			if name != f.name && (name != "..." || !isRest) {
				continue
			}
			tests, builds := f.tests(s.tags)
			tests = slices.DeleteFunc(tests, s.leavesOut)
			if len(tests) > 0 || (builds && s.run == "") { // a package without tests must still compile
				jobs = append(jobs, job{f.name, tests})
			}
		}
	}
	return jobs
}

func (s suite) leavesOut(test string) bool {
	return !matches(s.run, test) || (s.skip != "" && matches(s.skip, test))
}

func matches(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }

// importPath relies on each module being named after its folder.
func importPath(folder string) string { return strings.TrimSuffix("peregrine/"+folder, "/.") }
