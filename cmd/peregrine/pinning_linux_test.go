package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/internal/monitor"
)

type layoutVarz struct {
	Peregrine struct {
		Loops  []monitor.Loop  `json:"loops"`
		Shards []monitor.Shard `json:"shards"`
	} `json:"peregrine"`
}

// serveStreams waits for the server, stores a message, and returns /varz.
func serveStreams(t *testing.T, c *child) (varz layoutVarz) {
	t.Helper()
	web := "http://" + c.waitLog(`Starting http monitor on (127\.0\.0\.1:\d+)\n`)[1]
	nc, r := c.connect(c.waitLog(`Listening for client connections on (\S+)\n`)[1])
	c.waitLog(`Server is ready\n`)
	fmt.Fprint(nc, "SUB r 1\r\n")
	for _, step := range [][3]string{{"$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"did_create":true`}, {"S", "x", `"seq":`}} {
		fmt.Fprintf(nc, "PUB %s r %d\r\n%s\r\n", step[0], len(step[1]), step[1])
		for line := ""; !strings.Contains(line, step[2]); {
			var err error
			if line, err = r.ReadString('\n'); err != nil || strings.Contains(line, `"error"`) {
				t.Fatalf("%q, %v", line, err)
			}
		}
	}
	fetchJSON(t, web+"/varz", &varz)
	return varz
}

func stopCleanly(t *testing.T, c *child) {
	t.Helper()
	c.signal(syscall.SIGINT)
	if status, log := c.waitEnd(); status != 0 {
		t.Errorf("status %d: %s", status, log)
	}
}

// Each loop and shard has a thread on its CPU, and the log and /varz say so.
func TestPinnedShardsAndLinks(t *testing.T) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	cpu := 0
	for !allowed.IsSet(cpu) {
		cpu++
	}
	list, file := strconv.Itoa(cpu), filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte("leafnodes { host: 127.0.0.1, port: -1 }\nperegrine { pin_links: "+list+" }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startChild(t, "-c", file, "-js", "-sd", t.TempDir(), "-m", "-1", "--loops", "2", "--pin-shards", list)
	c.waitLog(`Loops:    2, not pinned\n.*Loop 2:   CPU ` + list + `, for links\n.*Shard 0:  CPU ` + list + `\n`)
	p := serveStreams(t, c).Peregrine
	if len(p.Loops) != 3 || p.Loops[1].CPU != -1 || p.Loops[1].Links || p.Loops[2].CPU != cpu || !p.Loops[2].Links ||
		len(p.Shards) != 1 || p.Shards[0].CPU != cpu {
		t.Errorf("%+v", p)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", c.cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	pinned := 0
	for _, thread := range threads {
		var set unix.CPUSet
		if id, _ := strconv.Atoi(thread.Name()); unix.SchedGetaffinity(id, &set) == nil && set.Count() == 1 && set.IsSet(cpu) {
			pinned++
		}
	}
	if pinned < 2 || (pinned > 2 && allowed.Count() > 1) {
		t.Errorf("%d threads are pinned", pinned)
	}
	stopCleanly(t, c)
}

func TestPinAutomatically(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte("peregrine { pin_cpus: auto, loops: 1 }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startChild(t, "-c", file, "-js", "-sd", t.TempDir(), "-m", "-1")
	cpu := c.waitLog(`Loop 0:   CPU (\d+)\n`)[1]
	c.waitLog(`NUMA \d+:   \d+ physical cores`)
	if p := serveStreams(t, c).Peregrine; len(p.Loops) != 1 || strconv.Itoa(p.Loops[0].CPU) != cpu || p.Shards[0].CPU == p.Loops[0].CPU {
		t.Errorf("%+v", p)
	}
	c.signal(syscall.SIGHUP)
	c.waitLog(`Reloaded server configuration`)
	stopCleanly(t, c)
}

// -t refuses what a start refuses.
func TestCheckCountsTheLoopsForLinks(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.conf")
	const layout = "peregrine { pin_cpus: auto, loops: 256, cluster_loops: 64 }\n"
	for _, links := range []string{"cluster { port: -1 }", "gateway { name: a, port: -1 }", "leafnodes { port: -1 }"} {
		writeText(t, file, layout+links)
		expect(t, "-t -c "+file, 1, "", "need 320 physical cores")
	}
}
