package harness

import (
	"flag"
	"runtime"
	"strconv"
)

// ParallelAtLeast lets n tests run at once also on fewer processors, unless the flag -parallel says otherwise. It is
// for the TestMain of a package whose tests mostly wait for servers.
func ParallelAtLeast(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
	flag.Parse()
}
