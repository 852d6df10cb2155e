package main

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The runtime looks at the affinity once in a second while the process works. One processor would be the carrier's alone.
func TestProcessorsStayWhenCPUsAreTakenAway(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	c := startChild(t, "--loops", "1", "-m", "-1")
	web := "http://" + c.waitLog(`Starting http monitor on (127\.0\.0\.1:\d+)\n`)[1]
	c.waitLog(`Server is ready\n`)
	var allowed, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); <-poll.C {
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", c.cmd.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if err := unix.SchedSetaffinity(id, &one); err != nil && err != unix.ESRCH {
				t.Fatal(err)
			}
		}
		var varz struct{ GOMAXPROCS int }
		fetchJSON(t, web+"/varz", &varz)
		if varz.GOMAXPROCS < 2 {
			t.Fatalf("one loop has %d processors", varz.GOMAXPROCS)
		}
	}
}
