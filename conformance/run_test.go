package conformance

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// preparedGo stands in for the go command. The first run fails with a prepared output, and only one repetition passes.
const preparedGo = `#!/bin/sh
case "$*" in
*./clients*) printf %s "$FIRST"; printf %s "$USED" >"$SERVERS_USED"; exit 1 ;;
*-run*) [ "$*" = "$PASSES" ] ;;
esac
`

// The script run repeats a test only if no Peregrine has taken part in its failure, and names that test.
func TestSecondChance(t *testing.T) {
	tool := filepath.Join(t.TempDir(), "go")
	if err := os.WriteFile(tool, []byte(preparedGo), 0o700); err != nil {
		t.Fatal(err)
	}
	// used has pairs of a test and its use of servers, separated by commas.
	check := func(want bool, first, used string, env ...string) {
		t.Helper()
		lines := ""
		for use := range strings.SplitSeq(used, ", ") {
			lines += "m/cluster " + use + "\n"
		}
		cmd := exec.Command("bash", "run")
		cmd.Env = append(os.Environ(), "STRICT=", "GO="+tool, "FIRST="+first, "USED="+lines, "PASSES=test -count=1 -run ^TestA$ m/cluster")
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.Output()
		if (err == nil) != want || strings.Contains(string(out), "UNSTABLE") != want || !strings.HasPrefix(string(out), first) {
			t.Errorf("%v after %q", err, out)
		}
	}
	failure := func(subtests ...string) string {
		text := "--- FAIL: TestA (1s)\n"
		for _, name := range subtests {
			text += "    --- FAIL: TestA/" + name + " (1s)\n"
		}
		return text + "FAIL\nFAIL\tm/cluster\t1s\n"
	}

	const apart = "TestA/r reference, TestA/p peregrine, TestA/rp reference, TestA/rp peregrine"
	check(true, failure("r"), apart)
	check(true, failure("r", "r/cell"), apart)
	check(false, failure("p"), apart)
	check(false, failure("rp"), apart)
	check(false, failure("r", "p"), apart)
	check(false, failure("p", "r"), apart)
	check(false, failure("p", "pr"), "TestA/p peregrine, TestA/pr reference")
	check(false, failure("no_server"), apart)
	check(false, failure(), apart) // the comparison of the outcomes
	check(false, failure(), "TestA reference, TestA/p peregrine")
	check(true, failure(), "TestA reference, TestAB peregrine")

	const shared = "TestA reference, TestA peregrine, "
	check(false, failure("r"), shared+"TestA/r reference")
	check(true, failure("r"), shared+"TestA/r only-reference")
	check(false, failure("r"), shared+"TestA/r only-reference, TestA/r peregrine")

	theirs := failure("r")
	check(false, theirs, apart, "PASSES=nothing")
	check(false, theirs, apart, "STRICT=1")
	check(false, theirs, apart, "USED=")
	check(false, theirs, apart, "USED=m/secure TestA/r reference\n")
	check(true, strings.Repeat(theirs, 3), apart)
	check(false, strings.Repeat(theirs, 4), apart)
	check(false, "peregrine died by itself\n"+theirs, apart)
	check(false, theirs+"FAIL\tm/secure [build failed]\n", apart)
	check(false, theirs+"--- FAIL: TestCutShort (1s)\n", apart)
	check(false, "go: no module\n", apart)
}
