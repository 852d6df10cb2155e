package assembly

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"
)

func TestCredentialsFiles(t *testing.T) {
	const token = "eyJ0.e30.x"
	block := func(label, text string) string {
		return "-----BEGIN " + label + "-----\n" + text + "\n------END " + label + "------\n"
	}
	seed := func(algorithm nkeys.Alg) string {
		key, err := nkeys.CreatePair(nkeys.PrefixByteUser, algorithm)
		if err != nil {
			t.Fatal(err)
		}
		text, err := key.Seed()
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	bare := seed(nkeys.AlgEd25519)
	classical := block("USER NKEY SEED", bare)
	postQuantum := block("USER NKEY SEED", seed(nkeys.AlgMLDSA44))
	for name, c := range map[string]struct{ content, refusal string }{
		"any label":            {block("TOKEN", token) + classical, ""},
		"the seed first":       {classical + block("NATS USER JWT", token), ""},
		"only a seed":          {classical, "no JWT"},
		"a comment and a seed": {"# leaf\n" + bare + "\n", "no JWT"},
		"no blocks":            {token + "\n" + bare + "\n", "no JWT"},
		"a post-quantum seed":  {block("NATS USER JWT", token) + postQuantum, ""},
	} {
		file := filepath.Join(t.TempDir(), "user.creds")
		if err := os.WriteFile(file, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, _, err := credentials(file)
		if c.refusal == "" && (err != nil || got != token) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		if c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: %v, want %q", name, err, c.refusal)
		}
	}
}
