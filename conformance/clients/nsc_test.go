package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// With its defaults, nsc makes ML-DSA keys for operators, accounts and users.
func TestDefaultsOfNSC(t *testing.T) {
	t.Parallel()
	tool := harness.Tool(t, "github.com/nats-io/nsc/v2")
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		dir := t.TempDir()
		try := func(command string) (string, error) {
			ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
			defer cancel()
			cmd := exec.CommandContext(ctx, tool, strings.Fields(command)...)
			cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		nsc := func(format string, args ...any) string {
			t.Helper()
			out, err := try(fmt.Sprintf(format, args...))
			if err != nil {
				t.Fatalf("nsc %s: %v\n%s", format, err, out)
			}
			return out
		}
		nsc("add operator O --sys --generate-signing-key")
		config := strings.Replace(nsc("generate config --nats-resolver"), "'./jwt'", fmt.Sprintf("%q", filepath.Join(dir, "jwt")), 1)
		config = strings.Replace(config, "allow_delete: false", "allow_delete: true", 1)
		s := harness.Start(t, seat, "-c", harness.File(t, "server", config+
			fmt.Sprintf("\nauthorization { timeout: 60 }\njetstream { store_dir: %q }", filepath.Join(dir, "store"))))
		nsc("edit operator --service-url %s --account-jwt-server-url %[1]s", s.URL())
		nsc("add account A")
		nsc("edit account A --js-disk-storage 100M --sk generate")
		nsc("add user ann")
		nsc("add user bob --alg ed25519")
		nsc("push --account A")
		nsc("pub --account A --user ann subject text")

		credentials := func(user string) string { return filepath.Join(dir, user+".creds") }
		for _, user := range []string{"ann", "bob"} {
			nsc("generate creds --account A --name %s --output-file %[1]s.creds", user)
		}
		ann := readLongUser(t, credentials("ann"))
		if !ann.Algorithm().IsPostQuantum() {
			t.Fatalf("nsc has made a user with %v", ann.Algorithm())
		}
		client := connect(t, s, ann.login(), nats.NoReconnect())
		expectAnswer(t, client, "$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"created"`)
		expectAnswer(t, client, "S", "text", `"seq":1`)
		expectAdmitted(t, s, nats.UserCredentials(credentials("bob")), true)

		nsc("revocations add-user --account A --name ann")
		nsc("push --account A")
		awaitClosed(t, client)
		nsc("delete account A --force")
		nsc("push --prune")
		expectAdmitted(t, s, nats.UserCredentials(credentials("bob")), false)
	})
}

func readLongUser(t *testing.T, file string) (u longUser) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err == nil {
		u.token, err = jwt.ParseDecoratedJWT(content)
	}
	if err == nil {
		u.KeyPair, err = jwt.ParseDecoratedUserNKey(content)
	}
	if err != nil {
		t.Fatal(err)
	}
	return u
}
