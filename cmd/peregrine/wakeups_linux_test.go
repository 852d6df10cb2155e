package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/machine/cpus"
)

// sleeps returns how often the threads of a process have given up their CPU to wait.
func sleeps(pid int) (sum int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, file := range files {
		status, _ := os.ReadFile(file) // the thread may have ended
		_, rest, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:\t")
		number, _, _ := strings.Cut(rest, "\n")
		n, _ := strconv.Atoi(number)
		sum += n
	}
	return sum
}

// Passing a publish to a sleeping thread costs two wake-ups.
// The runtime's own threads wake up by time, and so more often for each publish on a busy machine. One quiet series is enough.
func TestTunedServerPublishesWithoutWakeUps(t *testing.T) {
	allowed, err := cpus.Allowed()
	if err != nil {
		t.Fatal(err)
	}
	c := startChild(t, "-js", "-sd", t.TempDir(), "--pin-cpus", strconv.Itoa(allowed[0]), "--busy-poll", "always")
	nc, r := c.connect(c.waitLog(`Listening for client connections on (\S+)\n`)[1])
	c.waitLog(`Server is ready\n`)
	fmt.Fprint(nc, "SUB r 1\r\n")
	request := func(subject, body, want string) {
		_ = nc.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintf(nc, "PUB %s r %d\r\n%s\r\n", subject, len(body), body)
		for line := ""; !strings.Contains(line, want); {
			if line, err = r.ReadString('\n'); err != nil || strings.Contains(line, `"error"`) {
				t.Fatalf("%q, %v", line, err)
			}
		}
	}
	// The loop stores a plain message itself. One with a subject transform needs a step of the shard.
	for stream, more := range map[string]string{"LOOP": "", "SHARD": `,"subject_transform":{"src":"SHARD","dest":"stored"}`} {
		config := fmt.Sprintf(`{"name":%q,"storage":"memory","max_msgs":1000%s}`, stream, more)
		request("$JS.API.STREAM.CREATE."+stream, config, `"did_create":true`)
		const series = 50
		fewest := 100 * series
		for end := time.Now().Add(time.Minute); fewest > series/2; {
			if time.Now().After(end) {
				t.Fatalf("each series of %d publishes to %s has caused at least %d wake-ups", series, stream, fewest)
			}
			before := sleeps(c.cmd.Process.Pid)
			if before == 0 {
				t.Fatal("/proc reports no context switches")
			}
			for range series {
				request(stream, "x", `"seq":`)
			}
			fewest = min(fewest, sleeps(c.cmd.Process.Pid)-before)
		}
	}
	stopCleanly(t, c)
}

func TestOnlyThePinnedLoopMayUseItsCPU(t *testing.T) {
	allowed, err := cpus.Allowed()
	if err != nil || len(allowed) < 2 {
		t.Skip("needs two CPUs: ", err)
	}
	for _, engine := range []string{"epoll", "gnet"} {
		c := startChild(t, "-js", "-sd", t.TempDir(), "--engine", engine, "--pin-cpus", strconv.Itoa(allowed[0]))
		c.waitLog(`Server is ready\n`)
		polls := time.Tick(10 * time.Millisecond)
		for end := time.Now().Add(patience); threadsOn(c.cmd.Process.Pid, allowed[0]) != 1; <-polls {
			if time.Now().After(end) {
				t.Fatalf("with %s, %d threads may use the CPU", engine, threadsOn(c.cmd.Process.Pid, allowed[0]))
			}
		}
		stopCleanly(t, c)
	}
}

func threadsOn(pid, cpu int) (n int) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		var set unix.CPUSet
		id, _ := strconv.Atoi(thread.Name())
		if unix.SchedGetaffinity(id, &set) == nil && set.IsSet(cpu) {
			n++
		}
	}
	return n
}

// A polling loop and a polling shard would leave no processor for new connections and file jobs.
func TestShardsDoNotPollOnTheLastProcessor(t *testing.T) {
	allowed, err := cpus.Allowed()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOMAXPROCS", "2")
	c := startChild(t, "-js", "-sd", t.TempDir(), "--busy-poll", "1ms",
		"--pin-cpus", strconv.Itoa(allowed[0]), "--pin-shards", strconv.Itoa(allowed[len(allowed)-1]))
	c.waitLog(`Pinned shards do not poll, because GOMAXPROCS is below 3\n`)
	c.waitLog(`Server is ready\n`)
	stopCleanly(t, c)
}
