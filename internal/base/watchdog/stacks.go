package watchdog

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"

	"peregrine/internal/base/logging"
)

// stacksMax bounds the lines of LogStacks.
const stacksMax = 64

// LogStacks logs one line for each distinct stack, with the innermost call first. The lines
// have no arguments of functions, so they show no secrets. Stacks with code of this module come
// first, because a program that embeds the server may have more than stacksMax others.
func LogStacks(log logging.NoticeLog) {
	counts := map[string]int{}
	for _, record := range goroutines() {
		counts[describe(record.Stack())]++
	}
	foreign := func(stack string) int {
		if strings.Contains(stack, "peregrine/") {
			return 0
		}
		return 1
	}
	stacks := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(foreign(a)-foreign(b), cmp.Compare(a, b))
	})
	for _, stack := range stacks[:min(len(stacks), stacksMax)] {
		log.Errorf("Stack of %d goroutine(s): %s", counts[stack], stack)
	}
}

func goroutines() []runtime.StackRecord {
	for n := runtime.NumGoroutine(); ; {
		records := make([]runtime.StackRecord, n+n/4+16)
		var complete bool
		if n, complete = runtime.GoroutineProfile(records); complete {
			return records[:n]
		}
	}
}

func describe(stack []uintptr) string {
	var calls []string
	frames := runtime.CallersFrames(stack)
	for more := len(stack) > 0; more; {
		var f runtime.Frame
		f, more = frames.Next()
		calls = append(calls, fmt.Sprintf("%s (%s:%d)", f.Function, path.Base(f.File), f.Line))
	}
	return strings.Join(calls, " < ")
}
