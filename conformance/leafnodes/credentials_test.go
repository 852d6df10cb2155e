package leafnodes

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

func TestExpiringCredentialsAreReported(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "edge.creds")
	issue := func(left time.Duration) (end int64) {
		user, _ := nkeys.CreateUser(nkeys.AlgEd25519)
		public, _ := user.PublicKey()
		seed, _ := user.Seed()
		claims := jwt.NewUserClaims(public)
		claims.Expires = time.Now().Add(left).Unix()
		text, err := jwt.FormatUserConfig(harness.NewKey(t, nkeys.PrefixByteAccount).Issue(claims), seed)
		if err == nil {
			err = os.WriteFile(file, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return claims.Expires
	}
	issue(time.Hour)
	hub := open(t, harness.Peregrine, "hub", plan{})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote(fmt.Sprintf(", credentials: %q", file))}})
	leaf.Await(`credentials in \S+edge.creds expire on`)
	for left, want := range map[time.Duration]string{-time.Hour: "edge.creds expired on", time.Hour: "edge.creds expire on", 1e16: ": fine"} {
		end := issue(left)
		out, err := exec.Command(harness.Binary(t, harness.Peregrine), "config", "check", leaf.ConfigFile()).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("config check with %v left: %v, %s", left, err, out)
		}
		harness.Poll(t, "the metric follows the file", func() bool {
			r, err := http.Get("http://" + leaf.Monitor + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			body, _ := io.ReadAll(r.Body)
			line := regexp.MustCompile(`peregrine_leaf_credentials_expiry_timestamp_seconds\{.*edge.creds"\} (\S+)`).FindSubmatch(body)
			if line == nil {
				t.Fatal("the metric is missing")
			}
			value, _ := strconv.ParseFloat(string(line[1]), 64)
			return int64(value) == end
		})
	}
}
