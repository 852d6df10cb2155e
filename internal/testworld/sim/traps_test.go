package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var withTraps = flag.Bool("traps", false, "compile the traps into the server, and find each one (make sim KIND=traps)")

// An edit plants a trap: a known way in which a replicated stream loses acknowledged data or breaks a rule of
// queues, MQTT or edges. It replaces the only occurrence of a text in a file. The server has no switches for traps, so the edits go
// into an overlay for the compiler. testdata/traps_test.go.txt names the traps and runs them.
type edit struct{ file, old, new string }

var trapEdits = []edit{
	{"jetstream/engine/group_lead.go", "func (g *Group) Safe() Mark {", "func (g *Group) Safe() Mark { if trap(1) { return g.mark };"},

	{"raft/apply.go", "case proposed && term != r.tip.term:", "case proposed && term != r.tip.term && !trap(2):"},

	{"raft/checkpoint.go", "r.checkpoint == r.tail.applied &&", "(r.checkpoint == r.tail.applied || trap(3)) &&"},
	{"raft/assertions.go", "r.checkpoint > r.commit {", "r.checkpoint > r.commit && !trap(3) {"},

	{"raft/library.go", "r.held[0].mark <= max(r.shard.synced, r.synced) {",
		"(r.held[0].mark <= max(r.shard.synced, r.synced) || trap(4)) {"},

	{"jetstream/engine/replicator_open.go", "case o.Memory:",
		"case o.Memory && trap(5):\nc, err = g.newContent()\nreport = &store.Report{}\ncase o.Memory:"},
	{"raft/replica.go", "func (r *Replica) lose(why string) {", "func (r *Replica) lose(why string) { if trap(5) { return };"},

	{"jetstream/engine/group.go", "unreadable(err error, damaged bool) {", "unreadable(err error, damaged bool) { if trap(6) { return };"},
	{"jetstream/engine/group_repair.go", "func (g *Group) repairs() bool {", "func (g *Group) repairs() bool { if trap(6) { return false };"},
	{"jetstream/engine/group_repair.go", "Examine(seq store.Seq) {", "Examine(seq store.Seq) { if trap(6) { return };"},
	{"jetstream/engine/group_lead.go", "kind == store.LogLost && c.live {", "kind == store.LogLost && c.live && !trap(6) {"},
	{"jetstream/engine/group_reload.go", "len(report.Lost) > 0\n", "len(report.Lost) > 0 && !trap(6)\n"},

	{"jetstream/internal/shard/leader/recover.go", "failover *Failover, done func(error)) {", `failover *Failover, done func(error)) {
		if trap(7) { // sweeps before the consumers are loaded
			s.rules.Recheck()
			s.rules.Sweep(s.set.now, 1<<20, new(effects))
		}`},

	{"jetstream/engine/group_checkpoint.go", "= st.marked\n", "= st.marked\nif trap(8) { st.owner.Need(st.shard.writer.end) }\n"},

	{"jetstream/engine/group_install.go", "content: g.content.freeze()}\n",
		"content: g.content.freeze()}\nif trap(9) { g.raft.Restored() }\n"},

	{"jetstream/internal/control/metagroup/node.go", "n.local.findStored()\n", `n.local.findStored()
		for _, id := range sortedKeys(n.local.streams) {
			if trap(10) && n.view.ByID(id) == nil {
				n.local.streams[id].delete()
			}
		}
		`},

	{"jetstream/internal/replication/lifecycle/growth.go", "reportSettled() {\n", `reportSettled() {
		if a := r.wanted; trap(11) && r.changing() {
			r.change.ForceSettled(a)
			r.step(changeCommitted{a.Revision}, nil)
		}
		`},
	{"jetstream/internal/replication/growth/change.go", "func leaves(",
		"func (c *Change) ForceSettled(a *assignment.Stream) { if trap(11) { c.settled = a } }\nfunc leaves("},

	{"jetstream/internal/replication/lifecycle/retired.go", "r.wanted.Replicas()\n",
		"r.wanted.Replicas()\nif trap(12) { living = r.wanted.Voters() }\n"},

	{"jetstream/store/internal/format/chunk.go", "case xxhash.Sum64(stored) !=", "case !trap(13) && xxhash.Sum64(stored) !="},
	{"jetstream/store/internal/format/record.go", "RecordSum; xxhash.Sum64(b[:end])^bind !=",
		"RecordSum; !trap(13) && xxhash.Sum64(b[:end])^bind !="},

	{"raft/liveness.go", "if h.start <= c.known.Start ||", "if trap(14) { c.known = Known{} }\nif h.start <= c.known.Start ||"},
	{"raft/replica.go", "if trap(5) { return }", "if trap(5) || trap(14) { return }"},

	{"jetstream/engine/replicator_grow.go", "x.commit()\n", "if trap(15) { x.State.Clear() }\nx.commit()\n"},

	{"jetstream/consumer/keys.go", "(k.pending >= k.max || k.waits())", "(k.pending >= k.max && !trap(16) || k.waits())"},

	{"jetstream/consumer/deferred.go", "if result := c.load(k.next[0],", `if trap(17) && k.known > 2 && k.next[0] < k.next[1] {
			k.next[0], k.next[1] = k.next[1], k.next[0]
		}
		if result := c.load(k.next[0],`},

	{"jetstream/consumer/deferred.go", "saveKey(k *key) {", "saveKey(k *key) { if trap(18) { return };"},

	{"jetstream/internal/shard/leader/dead_letters.go", "case ack == nil:",
		"case ack == nil && trap(19):\nreturn \"\"\ncase ack == nil:"},

	{"jetstream/internal/shard/leader/dead_letters.go", "buf = queues.AppendHeader(buf, c.stream.handle.Name, c.handle.Name, &r.failures[at], m)", `f := r.failures[at]
		if trap(20) { f.Time = c.set.now }
		buf = queues.AppendHeader(buf, c.stream.handle.Name, c.handle.Name, &f, m)`},

	{"jetstream/internal/shard/leader/redrive.go", "answers[0]).Error; err != nil {", "answers[0]).Error; err != nil && !trap(21) {"},

	{"jetstream/internal/shard/leader/redrive.go", "deadLetters.Return(&m)\n", `if !trap(22) { deadLetters.Return(&m) } else {
			c.stream.out.Add(0, &port.Outgoing{Namespace: c.stream.handle.Account.Namespace, To: m.Subject, Payload: m.Payload})
		}
		`},

	{"jetstream/internal/shard/host/direct.go", "return queues.StrongReads(", "return !trap(23) && queues.StrongReads("},

	{"jetstream/internal/shard/leader/dead_letters.go", "r.needed > l.safe {", "r.needed > l.safe && !trap(24) {"},

	{"internal/protocols/mqtt/broker/will.go", "	w := s.will\n	if w != nil && w.phase == waiting && w.owner == nil", `if trap(25) && s.will != nil && s.will.owner != nil {
			ws.directory.tell(&announcement{ID: s.id, Owner: s.will.owner.boot, Seq: s.will.seq})
			c.Will = cmp.Or(c.Will, new(Will))
			s.will = &willState{will: c.Will, conn: c, phase: armed}
			c.willSession = s
			return true
		}
		w := s.will
		if w != nil && w.phase == waiting && w.owner == nil`},
	{"internal/protocols/mqtt/broker/will.go", "	\"time\"\n", "	\"cmp\"\n	\"time\"\n"},

	{"internal/protocols/mqtt/broker/will.go", "(!ws.settings.Linked || !w.recorded ||", "(trap(26) || !ws.settings.Linked || !w.recorded ||"},

	{"internal/protocols/mqtt/broker/will.go", "	if rec.Will == nil {\n", "	if rec.Will == nil || trap(27) {\n"},

	{"internal/protocols/mqtt/broker/retained.go", "rt.open > 0 {", "rt.open > 0 && !trap(28) {"},

	{"internal/protocols/mqtt/broker/scan.go", "f.Scan != 0 && f.State != suspended {", "f.Scan != 0 && f.State != suspended && !trap(29) {"},

	{"internal/protocols/mqtt/broker/flush.go", "	if fl.settings.Linked {\n		fl.await(done)",
		"	if fl.settings.Linked && !trap(30) {\n		fl.await(done)"},

	{"internal/protocols/mqtt/broker/scan.go", "return c.watching &&", "return !trap(31) && c.watching &&"},

	{"internal/protocols/mqtt/broker/directory.go", "		b.filters.keepOnly(s, rec.Filters)\n",
		"if trap(32) { b.filters.dropAll(s) }\nb.filters.keepOnly(s, rec.Filters)\n"},

	{"internal/protocols/mqtt/broker/retained.go", "if j.lease.hasRecord() &&", "if !trap(33) && j.lease.hasRecord() &&"},

	{"internal/protocols/mqtt/broker/publish.go", "if j.lease.hasRecord() {", "if !trap(34) && j.lease.hasRecord() {"},

	{"internal/protocols/mqtt/message/token.go", "if plain(header) {", "if trap(35) || plain(header) {"},

	{"jetstream/origin/ask.go", "startSource(c *api.ConsumerConfig) {", `startSource(c *api.ConsumerConfig) {
		if st := l.o.Port.State(); trap(36) && l.seq == 0 && st.FirstSeq > 1 && !st.LastTime.IsZero() {
			c.DeliverPolicy, c.OptStartTime = api.DeliverByStartTime, &st.LastTime
			return
		}`},

	{"jetstream/internal/shard/leader/source_update.go", "src.end(src.progress.Reached &&", "src.end(trap(37) || src.progress.Reached &&"},

	{"jetstream/consumer/delivery_hashes.go", "if c.pending.hashes.has(a) ||", "if trap(38) || c.pending.hashes.has(a) ||"},
}

// trapSource is added to each package with an edit.
const trapSource = `package %s
import "peregrine/internal/base/step"
func trap(n int) bool { return step.Trap == n }
`

// TestTraps checks that the edits fit the source. With -traps or SOAK=1 it also builds the server with them,
// which takes about a minute, and runs seeds until each trap is found. TRAPS='3|11' selects some.
func TestTraps(t *testing.T) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	files := map[string]string{
		"internal/base/step/trap.go":                   "package step\nvar Trap int\n",
		"jetstream/internal/shard/leader/planted.go":   "package leader\nimport \"peregrine/jetstream/stream\"\ntype effects = stream.Effects\n",
		"internal/testworld/sim/planted_traps_test.go": read("internal/testworld/sim/testdata/traps_test.go.txt"),
	}
	for name := range files {
		if _, err := os.Stat(filepath.Join(root, name)); err == nil {
			t.Errorf("the overlay would hide %s: give its file another name", name)
		}
	}
	for _, e := range trapEdits {
		if files[e.file] == "" {
			files[e.file] = read(e.file)
		}
		if n := strings.Count(files[e.file], e.old); n != 1 {
			t.Errorf("%s has %q %d times: move the trap along with the code", e.file, e.old, n)
		}
		files[e.file] = strings.Replace(files[e.file], e.old, e.new, 1)
		files[path.Dir(e.file)+"/trap.go"] = fmt.Sprintf(trapSource, path.Base(path.Dir(e.file)))
	}
	if t.Failed() || (!*withTraps && os.Getenv("SOAK") == "") {
		return
	}
	program := filepath.Join(t.TempDir(), "planted.test")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-c", "-o", program, "-overlay", writeOverlay(t, root, files),
		".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	chosen := regexp.MustCompile("^(" + cmp.Or(os.Getenv("TRAPS"), ".*") + ")$")
	for n := 1; n <= trapCount; n++ {
		if name := strconv.Itoa(n); chosen.MatchString(name) {
			t.Run(name, func(t *testing.T) { findTrap(t, program, name) })
		}
	}
}

// trapCount is the number of traps. The planted test checks it.
const trapCount = 38

// findTrap starts a process, because one variable selects the trap.
func findTrap(t *testing.T, program, name string) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), program, "-test.v", "-test.timeout=1h",
		"-test.run=^TestPlantedTraps$/^"+name+"$").CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !bytes.Contains(out, []byte("found by seed")) {
		t.Errorf("the trap is not found: %v", err)
	}
}

// writeOverlay writes files that replace or add to those below root, and returns the file for -overlay.
func writeOverlay(t *testing.T, root string, files map[string]string) string {
	dir, replaced := t.TempDir(), map[string]string{}
	write := func(name string, content []byte) string {
		name = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for name, content := range files {
		replaced[filepath.Join(root, name)] = write(name, []byte(content))
	}
	list, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		t.Fatal(err)
	}
	return write("overlay.json", list)
}
