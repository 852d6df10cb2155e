package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// newModule changes to a module whose packages have the given tests, and returns a runner for it.
func newModule(t *testing.T, packages map[string]string) runner {
	t.Helper()
	files := fstest.MapFS{"go.mod": {Data: []byte("module peregrine\ngo 1.26\n")}}
	for name, tests := range packages {
		files[name+"/a_test.go"] = &fstest.MapFile{Data: []byte(`package p; import ("os"; "testing"); var _ = os.Exit` + "\n" + tests)}
	}
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", files); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STRICT", "")
	t.Setenv(reference.variable, "unused")
	return runner{goCommand: "go", logs: "bin"}
}

func expect(t *testing.T, r runner, rules string, passes bool, texts ...string) {
	t.Helper()
	var out strings.Builder
	r.out = &out
	err := r.main([]suite{{name: "s", packages: []string{"..."}, flags: uncached, servers: []server{reference}}}, rules)
	if (err == nil) != passes {
		t.Errorf("the result is %v after:\n%s", err, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			t.Errorf("%q is missing in:\n%s", text, &out)
		}
	}
}

func TestNotesAreListedAndChecked(t *testing.T) {
	r := newModule(t, map[string]string{"a": `
		func TestSkip(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Parallel(); t.Log("other"); t.Skip("needs\nroot") }) }
		func TestRetry(t *testing.T) { t.Log("RETRY: machine stalled for 2s") }
		func TestWeak(t *testing.T) { t.Log("WEAKENED: only a kill") }`})
	expect(t, r, "", true, "SKIP a: needs root\n      TestSkip/sub\n", "RETRY a: machine stalled for 2s", "WEAKENED a: only a kill",
		"\n3 passed, 0 failed, 1 skipped\n")

	r.reportOnly = true
	r.strict = true
	const rules = "SKIP a TestSkip/* needs root\nRETRY * * machine stalled*\nWEAKENED a TestWeak *kill"
	expect(t, r, rules, true)
	expect(t, r, "", false, "3 failed")
	for from, to := range map[string]string{"SKIP": "RETRY", "SKIP a": "SKIP b", "TestWeak": "Test", "machine stalled": "nats-server"} {
		expect(t, r, strings.Replace(rules, from, to, 1), false, "1 failed")
	}
}

func TestEveryKindOfFailureIsReported(t *testing.T) {
	r := newModule(t, map[string]string{
		"broken":  `func TestA(t *testing.T) { unknown() }`,
		"crashes": `func TestA(t *testing.T) { go panic("boom"); select {} }`,
		"fails":   `func TestA(t *testing.T) { if os.Getenv("FIXED") == "" { t.Error("wrong answer") } }`,
		"leaves":  `func TestMain(*testing.M) {}; func TestA(t *testing.T) {}`,
		"passes":  `func TestA(t *testing.T) {}`,
	})
	fromLogs := r
	fromLogs.reportOnly = true
	expect(t, fromLogs, "", false, "FAILED passes: no result")
	expect(t, r, "", false, "undefined: unknown", "FAILED broken", "panic: boom", "FAILED crashes TestA", "wrong answer",
		"FAILED fails TestA", "FAILED leaves TestA: did not run", "1 passed, 4 failed")

	t.Setenv("FIXED", "1")
	r.only = "./fails"
	expect(t, r, "", true, "1 passed, 0 failed")
	expect(t, fromLogs, "", false, "2 passed, 3 failed")
	r.only = "misspelt"
	expect(t, r, "", false, "no test was selected")
}

func TestRetry(t *testing.T) {
	r := newModule(t, map[string]string{"a": `
		func TestSteady(t *testing.T) {}
		func TestFlaky(t *testing.T) {
			used, _ := os.ReadFile(os.Getenv("SERVERS_USED"))
			os.WriteFile(os.Getenv("SERVERS_USED"), []byte("peregrine/a TestFlaky "+os.Getenv("SEAT")), 0o600)
			if len(used) == 0 || os.Getenv("ALWAYS") != "" { t.Fail() }
		}`})
	t.Setenv("SEAT", "peregrine")
	expect(t, r, "", false, "FAILED a TestFlaky")
	t.Setenv("SEAT", "reference")
	expect(t, r, "", true, "RETRY a: nats-server", "2 passed, 0 failed")
	t.Setenv("ALWAYS", "1")
	expect(t, r, "", false, "RETRY a: nats-server", "FAILED a TestFlaky")
	t.Setenv("ALWAYS", "")
	t.Setenv("STRICT", "1")
	expect(t, r, "", false, "FAILED a TestFlaky")
}
