//go:build overload && linux

package overload

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"
)

var (
	chosen   = flag.String("rows", "", "names of the rows to run, with blanks or commas; empty: all")
	soakTime = flag.Duration("soak", time.Hour, "length of the row soak")
)

type row struct {
	name string
	run  func(*testing.T)
}

var rows = []row{
	{"streams", crashWithManyStreams},
	{"disk", floodOnASlowDisk},
	{"stepdowns", stepDownsUnderAFlood},
	{"subjects", everNewSubjects},
	{"bucket", bucketOfAMillionKeys},
	{"consumer", consumerBesideAFlood},
	{"large", largeMessagesInManyPlaces},
	{"loops", floodWithTooManyLoops},
	{"idle", idleReplicatedStreams},
	{"unread", subscribersThatDoNotRead},
	{"shared", copiesBehindASharedMessage},
	{"events", streamReadersThatKeepStalling},
	{"gets", getsThatNobodyReads},
	{"batch", largeBatchForASteadyReader},
	{"wills", largeWillsOnASlowDisk},
	{"restores", parallelRestores},
	{"pages", pagesOfManySubjects},
	{"objects", parallelObjectGets},
	{"starts", startsWithMuchToRead},
	{"stall", stalledDisk},
	{"protocols", subscribersOfAllProtocols},
	{"seeds", seeds},
	{"v2", underCgroupV2},
	{"soak", soak},
}

// table has a line for each figure so far, with tabs between its columns.
var table = []string{"row\tfigure\tmeasured\tfloor\t"}

func TestRows(t *testing.T) {
	names := strings.Fields(strings.ReplaceAll(*chosen, ",", " "))
	var known []string
	for _, r := range rows {
		known = append(known, r.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			t.Fatalf("there is no row %q: choose from %v", name, known)
		}
	}
	if !t.Run("rights", func(t *testing.T) { newGroup(t, "cpu", "memory") }) {
		return
	}
	for _, r := range rows {
		if (len(names) == 0 || slices.Contains(names, r.name)) && !t.Run(r.name, r.run) {
			table = append(table, r.name+"\tthe whole row\t\t\tFAILED")
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\n\n", strings.Join(table, "\n"))
	if err := w.Flush(); err != nil {
		t.Error(err)
	}
}

type number interface{ int | int64 | float64 }

func atLeast[N number](t *testing.T, figure string, got, floor N) {
	t.Helper()
	judge(t, figure, show(got), "at least "+show(floor), got >= floor)
}

func atMost[N number](t *testing.T, figure string, got, floor N) {
	t.Helper()
	judge(t, figure, show(got), "at most "+show(floor), got <= floor)
}

func show[N number](n N) string { return strings.TrimSuffix(fmt.Sprintf("%.2f", float64(n)), ".00") }

func judge(t *testing.T, figure, got, floor string, met bool) {
	t.Helper()
	verdict, report := "ok", t.Logf
	if !met {
		verdict, report = "MISSED", t.Errorf
	}
	report("%s: %s, want %s: %s", figure, got, floor, verdict)
	table = append(table, strings.Join([]string{strings.TrimPrefix(t.Name(), "TestRows/"), figure, got, floor, verdict}, "\t"))
}

// pollPause is the time between two checks of a condition.
const pollPause = 250 * time.Millisecond
