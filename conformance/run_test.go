package conformance

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The script run gives a second chance only to a few failed comparisons, and names them.
func TestSecondChance(t *testing.T) {
	tool := filepath.Join(t.TempDir(), "go")
	const text = "#!/bin/sh\n[ \"$3\" = ./replicated ] && exit\n[ $2 = -count=1 ] && { printf %s \"$FIRST\"; printf %s \"$RUNS\" >$REFERENCE_RUNS; exit 1; }\n[ \"$*\" = \"$PASSES\" ]\n"
	if err := os.WriteFile(tool, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	check := func(want bool, first string, env ...string) {
		t.Helper()
		cmd := exec.Command("bash", "run")
		cmd.Env = append(os.Environ(), "STRICT=", "GO="+tool, "FIRST="+first,
			"RUNS=m/cluster TestA\nm/durability TestA\n", "PASSES=test -count=3 -run ^TestA$ m/cluster")
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.Output()
		if (err == nil) != want || strings.Contains(string(out), "UNSTABLE") != want || !strings.HasPrefix(string(out), first) {
			t.Errorf("%v after %q", err, out)
		}
	}
	const one = "--- FAIL: TestA (1s)\n    --- FAIL: TestA/pairs (1s)\nFAIL\nFAIL\tm/cluster\t1s\n"
	check(true, one)
	check(false, one, "PASSES=nothing")
	check(false, one, "STRICT=1")
	check(false, one, "RUNS=")
	check(false, one, "RUNS=m/cluster TestAB\nm/secure TestA\n")
	check(false, strings.Repeat(one, 4))
	check(false, "peregrine died by itself\n"+one)
	check(false, one+"FAIL\tm/secure [build failed]\n")
	check(false, strings.ReplaceAll(one, "cluster", "durability"), "PASSES=test -count=3 -run ^TestA$ m/durability")
	check(false, "go: no module\n")
}
