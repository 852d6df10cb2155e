package hosting

import (
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestStoreCommand looks into the folder of a server that has stopped: streams and consumers have
// the names that their users know, also where they are encrypted.
func TestStoreCommand(t *testing.T) {
	t.Parallel()
	for _, config := range []string{plain, locked("key: one")} {
		p := newPlayer(t, harness.Peregrine)
		p.start(config)
		fill(p)
		p.stop()
		for args, want := range map[string]string{
			"stats": "$G > S > C", "check": "sound", "dump": `live '$G > S' 7 `, "dump --json": `"title":"$G \u003e S"`, "stats --part=S": "$G > S ",
		} {
			s := harness.Launch(t, harness.Peregrine,
				append(append([]string{"store"}, strings.Fields(args)...), p.dir, "-c", p.dir+"/server.conf")...)
			if code, out := s.Exit(), strings.Join(s.Output.Lines(), "\n"); code != 0 || !strings.Contains(out, want) {
				t.Errorf("store %s: status %d, no %q in\n%.3000s", args, code, want, out)
			}
		}
		s := harness.Launch(t, harness.Peregrine, "store", "stats", "--part=$G>S", p.dir, "-c", p.dir+"/server.conf")
		if code, out := s.Exit(), s.Log.Tail(5); code != 3 || !strings.Contains(out, `nothing here has a name that contains "$G>S"`) {
			t.Errorf("a part that does not exist: status %d\n%.3000s", code, out)
		}
	}
}
