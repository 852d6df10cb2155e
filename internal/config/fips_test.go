package config

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The server would start, and every upload would fail.
func TestEncryptedBackupIsRefusedInFIPSOnlyMode(t *testing.T) {
	if !fips140.Enforced() {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	env := memoryFiles(map[string]string{"key": "the key of this backup"})
	o, _, err := Parse(`jetstream {}, peregrine { backup { to: "/backup", key_file: key } }`, "n.conf", env)
	if err == nil {
		err = o.Complete()
	}
	if err == nil || !strings.Contains(err.Error(), "FIPS 140-only") {
		t.Errorf("got %v", err)
	}
}
