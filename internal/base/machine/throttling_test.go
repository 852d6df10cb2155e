package machine

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"
)

func TestThrottling(t *testing.T) {
	check := func(cgroup, dir, stat string, quota map[string]string, want time.Duration) {
		t.Helper()
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(cgroup)}}
		for name, text := range quota {
			root[dir+name] = &fstest.MapFile{Data: []byte(text)}
		}
		throttling := Throttling{root: root}
		var got time.Duration
		for _, n := range []int{5000, 6000, 8000} {
			root[dir+"cpu.stat"] = &fstest.MapFile{Data: fmt.Appendf(nil, "nr_periods 9\nnr_throttled 4\n%s %d\n", stat, n)}
			got = throttling.Total()
		}
		if got != want {
			t.Errorf("%q with %v: %v, want %v", cgroup, quota, got, want)
		}
	}
	check("0::/pod/server\n", "sys/fs/cgroup/pod/", "throttled_usec", map[string]string{"cpu.max": "20000 100000\n"}, 3*time.Millisecond)
	check("0::/pod/server\n", "sys/fs/cgroup/pod/", "throttled_usec", map[string]string{"cpu.max": "max 100000\n"}, 0)
	check("1:cpu,cpuacct:/\n", "sys/fs/cgroup/cpu/", "throttled_time",
		map[string]string{"cpu.cfs_quota_us": "20000\n", "cpu.cfs_period_us": "100000\n"}, 3*time.Microsecond)
}
