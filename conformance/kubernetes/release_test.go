//go:build kubernetes

package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/conformance/manual"
	"peregrine/internal/testworld/poll"
)

// A release is a namespace in which a test follows the page.
type release struct {
	*manual.Page
	t         *testing.T
	namespace string
}

var makeImages sync.Once

// withEachHelm runs a test with Helm 3 and with Helm 4. Together with the other tests, it must name all sections of the page.
func withEachHelm(t *testing.T, sections []string, test func(*release)) {
	t.Parallel()
	makeImages.Do(func() {
		images = map[string]image{
			"registry.example.com/peregrine": {
				files: map[string]string{"/peregrine": harness.Binary(t, harness.Peregrine)}, entrypoint: "/peregrine",
				env: []string{"STATE_DIRECTORY=/var/lib/peregrine"},
			},
			"nats": {files: map[string]string{"/opt/nats-server": harness.Binary(t, harness.Reference)}, entrypoint: "nats-server"},
			"natsio/nats-box": {
				files: map[string]string{"/opt/nats": harness.Tool(t, "github.com/nats-io/natscli/nats"), "/entrypoint.sh": testdata("entrypoint.sh")},
				env:   []string{"XDG_CONFIG_HOME=/tmp/config"}, tools: true,
			},
			"natsio/nats-server-config-reloader": {
				files: map[string]string{"/reloader": testdata("reloader")}, entrypoint: "/reloader", tools: true,
			},
			"busybox": {tools: true},
		}
	})
	for _, helm := range []string{"helm3", "helm4"} {
		t.Run(helm, func(t *testing.T) {
			t.Parallel()
			r := newRelease(t, helm, sections)
			test(r)
			r.Done()
		})
	}
}

func newRelease(t *testing.T, helm string, sections []string) *release {
	namespace := strings.ToLower(strings.NewReplacer("Test", "", "/", "-").Replace(t.Name()))
	r := &release{Page: manual.Open(t, "docs/kubernetes.md", sections...), t: t, namespace: namespace}
	r.Replace("nats/nats", quote(*chart))
	writeKubeconfig(filepath.Join(r.Dir, "kubeconfig"), namespace)
	r.Shell(fmt.Sprintf(`export HOME="$PWD" KUBECONFIG="$PWD/kubeconfig" PATH=%s:"$PATH" `, quote(testdata(""))) + quote(
		"NAMESPACE="+namespace, "CONTAINERS="+inWork("containers"), "LOGS="+*logs,
		"KUBECTL="+filepath.Join(*programs, "helm4/bin/kubectl"), "HELM="+filepath.Join(*programs, helm, "bin/helm")))
	harness.Must(t, os.CopyFS(filepath.Join(r.Dir, "packaging"), os.DirFS(filepath.Join(manual.Root(t), "packaging"))))
	t.Log(r.Shell("helm version --short; kubectl create namespace $NAMESPACE"))
	t.Cleanup(func() { // the other tests need the CPU
		change(http.MethodDelete, "/apis/apps/v1/namespaces/"+namespace+"/statefulsets", nil)
		change(http.MethodDelete, "/api/v1/namespaces/"+namespace+"/pods", fields{"gracePeriodSeconds": 1})
	})
	return r
}

func (r *release) eventually(what string, attempt func() error) {
	r.t.Helper()
	if err := poll.Retry(patience, time.Second, attempt); err != nil {
		r.t.Fatalf("%s: %v", what, err)
	}
}

// edit replaces a text in a file of the reader.
func (r *release) edit(file, pattern, by string) {
	r.t.Helper()
	path := filepath.Join(r.Dir, file)
	text := harness.Value(os.ReadFile(path))
	old := regexp.MustCompile(pattern)
	if !old.Match(text) {
		r.t.Fatalf("%s lacks %s:\n%s", file, pattern, text)
	}
	harness.Must(r.t, os.WriteFile(path, old.ReplaceAll(text, []byte(by)), 0o600))
}

// refuses requires that the first command of a block fails with a text.
func (r *release) refuses(block, want string) {
	r.t.Helper()
	command, _, _ := strings.Cut(block, "\n")
	if output := r.Shell("if " + command + "; then exit 1; fi"); !strings.Contains(output, want) {
		r.t.Fatalf("%s: want %q, got:\n%s", command, want, output)
	}
}

// pod returns the latest pod with a name.
func (r *release) pod(name string) *pod {
	p, ok := started.Load(r.namespace + "." + name)
	if !ok {
		r.t.Fatalf("there is no pod %s", name)
	}
	return p.(*pod)
}

// logged reports whether a container has logged a text since its last start.
func (c *container) logged(text string) bool {
	all, _ := os.ReadFile(c.logFile()) // the container may not have started yet
	starts := strings.Split(string(all), "===== "+c.pod.ip+" ")
	latest, _, _ := strings.Cut(starts[len(starts)-1], "===== ")
	return len(starts) > 1 && strings.Contains(latest, text)
}

// get returns a page of a server's named port.
func (p *pod) get(port, path string) (string, error) {
	client := http.Client{Timeout: harness.Patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprintf("http://%s:%d%s", p.ip, p.containers[0].port(port), path))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// awaitLimit waits until a server has a storage limit.
func (r *release) awaitLimit(mebibytes int64) {
	r.t.Helper()
	r.eventually("the storage limit", func() error {
		page, err := r.pod("nats-0").get("monitor", "/jsz")
		if err == nil && !regexp.MustCompile(fmt.Sprintf(`"max_storage": *%d\b`, mebibytes<<20)).MatchString(page) {
			err = fmt.Errorf("want %d MiB: %s", mebibytes, page)
		}
		return err
	})
}

// awaitNoFindings waits until the cluster has these many members, and nothing to report.
func (r *release) awaitNoFindings(members int) {
	r.t.Helper()
	output := r.RetryShell("kubectl exec nats-0 -c nats -- /peregrine status", "No findings")
	if n := len(regexp.MustCompile(`(?m)^nats-\d `).FindAllString(output, -1)); n != members {
		r.t.Fatalf("want %d members:\n%s", members, output)
	}
}
