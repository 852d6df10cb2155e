package config

import (
	"strings"
	"testing"
)

// A message about a file may end up in a log, so it repeats no secret that stands in the
// wrong place.
func TestProblemsShowNoSecrets(t *testing.T) {
	const seed = "AKYRHVIOREXV7EUZTBHUHL7NUMHPMAS7QMDU3GTIUWEI5LDNOXD43IZY"
	for _, c := range []struct{ text, want string }{
		{`authorization { users: [{nkey: SU` + seed + `}] }`, "Not a valid public nkey for a user"},
		{`authorization { auth_callout { issuer: SA` + seed + `, auth_users: [a] } }`, `valid public account nkey, got "[REDACTED]"`},
		{`accounts { A { nkey: SA` + seed + ` } }`, `Not a valid public nkey for an account: "[REDACTED]"`},
		{`trusted_keys: SO` + seed, `trust key "[REDACTED]" required`},
		{`operator: SO` + seed, "open [REDACTED]: "},
		{`proxies { trusted: [{key: SU` + seed + `}] }`, `invalid proxy key "[REDACTED]"`},
		{`cluster { routes: ["nats://me:se/cret@host:x"] }`, `["nats://me:xxxxx@host:x"]`},
		{`leafnodes { remotes: [{url: "nats://me:se@cret@host:x"}] }`, `["nats://me:xxxxx@host:x"]`},
	} {
		_, _, err := Parse(c.text, "n.conf", memoryFiles(nil))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), seed) || strings.Contains(err.Error(), "cret") {
			t.Errorf("%s: %v, want %s", c.text, err, c.want)
		}
	}
}
