package manual

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

// Package kubernetes runs the values, but not in CI. So this test reads them. Package replicated tests the effect of the label.
func TestHelmValuesMatchTheImage(t *testing.T) {
	user := regexp.MustCompile(`(?m)^USER (\d+)`).FindStringSubmatch(read(t, filepath.Join(Root(t), "packaging/Dockerfile")))[1]
	version := harness.Value(exec.Command(harness.Binary(t, harness.Peregrine), "--version").Output())
	release := regexp.MustCompile(`peregrine ([^+)]+)`).FindStringSubmatch(string(version))[1]
	values := read(t, filepath.Join(Root(t), "packaging/helm-values.yaml"))
	for _, pattern := range []string{
		`securityContext:\s+runAsUser: ` + user + `\s+runAsGroup: ` + user + `\s`,
		`server_metadata:\s+peregrine\.installation:\s+\$tplYaml: .*"nats\.namespace"`,
		`routeURLs\.password.*\s+\{\{- fail `,
		`\stag: ` + regexp.QuoteMeta(release) + `\s`,
	} {
		if !regexp.MustCompile(pattern).MatchString(values) {
			t.Errorf("the values do not match %s", pattern)
		}
	}
}
