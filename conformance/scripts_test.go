package conformance

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/conformance/script"
)

var showTranscripts = flag.Bool("transcripts", false, "log the reference's transcripts (with -v)")

// TestScripts plays every script on the reference, and on Peregrine with one
// loop and with several; all transcripts must be equal.
func TestScripts(t *testing.T) {
	paths, err := filepath.Glob("scripts/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	if len(paths) < 200 { // a wrong folder would pass as an empty set
		t.Fatalf("%d scripts found, the set has more", len(paths))
	}
	for i, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".txt")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, err := script.ReadFile(name, path)
			if err != nil {
				t.Fatal(err)
			}
			want := expected(t, s)
			if t.Failed() {
				return
			}
			if *showTranscripts {
				t.Logf("transcript:\n%s", want)
			}
			counts := []string{"1", "3"}
			if testing.Short() { // the scripts take turns
				counts = counts[i%2:][:1]
			}
			for _, loops := range counts {
				t.Run("loops="+loops, func(t *testing.T) {
					got := play(t, s, harness.Peregrine, "--loops", loops)
					harness.Accept(t, want, func(want script.Transcript) string {
						if diff := script.Diff(want, got); diff != "" {
							return fmt.Sprintf("%s\nthe reference's transcript:\n%s\nPeregrine's:\n%s", diff, want, got)
						}
						return ""
					}, func(t *testing.T) script.Transcript { return expected(t, s) })
				})
			}
		})
	}
}

// ownAnswers turns answers of nats-server into those of Peregrine. differences.md lists them.
var ownAnswers = strings.NewReplacer(
	`-ERR 'Permissions Violation for Subscription to "a.>.c"'`, `-ERR 'Invalid Subject'`,
	" <n>\r\n{\"type\":\"io.nats.server.metric", "  <n>\r\n{\"type\":\"io.nats.server.metric",
)

// expected returns the reference's transcript of a script.
func expected(t *testing.T, s *script.Script) script.Transcript {
	t.Helper()
	want := play(t, s, harness.Reference)
	for i := range want {
		want[i].Data = []byte(ownAnswers.Replace(string(want[i].Data)))
	}
	return want
}

func play(t *testing.T, s *script.Script, seat harness.Seat, flags ...string) script.Transcript {
	t.Helper()
	flags = append(flags, s.Flags...)
	if s.Config != "" {
		path := filepath.Join(t.TempDir(), "server.conf")
		if err := os.WriteFile(path, []byte(s.Config), 0o600); err != nil {
			t.Fatal(err)
		}
		flags = append(flags, "-c", path)
	}
	server := harness.Start(t, seat, flags...)
	transcript, err := script.Play(s, server)
	if err != nil {
		t.Errorf("%s: %v\ntranscript so far:\n%s", seat, err, transcript)
	}
	server.Kill()
	return transcript
}
