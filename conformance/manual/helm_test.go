package manual

import (
	"path/filepath"
	"regexp"
	"testing"
)

// The tests have no Helm, so this one reads the values. Package replicated tests the effect of the label.
func TestHelmValuesHaveOneUserAndAnInstallation(t *testing.T) {
	user := regexp.MustCompile(`(?m)^USER (\d+)`).FindStringSubmatch(read(t, filepath.Join(Root(t), "packaging/Dockerfile")))[1]
	values := read(t, filepath.Join(Root(t), "packaging/helm-values.yaml"))
	for _, pattern := range []string{
		`podTemplate:\s+merge:\s+spec:\s+securityContext:\s+runAsUser: ` + user + `\s+runAsGroup: ` + user + `\s`,
		`server_metadata:\s+peregrine\.installation:\s+\$tplYaml: .*"nats\.namespace"`,
		`routeCredentials:\s+\$tplYaml: >-\s.*routeURLs\.password.*\s+\{\{ fail `,
	} {
		if !regexp.MustCompile(pattern).MatchString(values) {
			t.Errorf("the values do not match %s", pattern)
		}
	}
}
