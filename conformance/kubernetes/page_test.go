//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/conformance/manual"
	"peregrine/internal/testworld/poll"
)

var (
	operating = []string{"Installing", "Upgrades and changes", "Planned stops"}
	scaling   = []string{"Installing", "Upgrades and changes", "Scaling"}
	migrating = []string{"Upgrades and changes", "Files on a volume", "Migrating from nats-server", "Going back"}
)

func TestEachSectionWithCommandsHasATest(t *testing.T) {
	text := harness.Value(os.ReadFile(filepath.Join(manual.Root(t), "docs/kubernetes.md")))
	for _, match := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(string(text), -1) {
		if !slices.Contains(slices.Concat(operating, scaling, migrating), match[1]) {
			manual.Open(t, "docs/kubernetes.md", match[1]).Done()
		}
	}
}

func TestOperating(t *testing.T) {
	withEachHelm(t, operating, func(r *release) {
		r.Run("cat > values.yaml")
		r.refuses("helm install nats nats/nats -f packaging/helm-values.yaml", "set config.cluster.routeURLs.user")
		r.refuses("helm install nats nats/nats -f packaging/helm-values.yaml --set config.cluster.enabled=false", "set peregrine.systemPassword")
		r.Run("helm install")
		r.Retry("/peregrine status")
		r.awaitLimit(7680)
		r.checkPodMonitor()
		orders := r.startLoad(jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
		single := r.startLoad(jetstream.StreamConfig{Name: "SINGLE"})

		r.stopWhileAPodLags(orders, func() {
			r.Write("eviction.json", `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "nats-2"}}`)
			r.RetryShell("kubectl create --raw /api/v1/namespaces/$NAMESPACE/pods/nats-2/eviction -f eviction.json")
		})
		r.awaitNoFindings(3)
		r.Shell("kubectl rollout status statefulset nats")

		// The values of the next release name its image. The pod with SINGLE would exceed the test's patience if it waited.
		r.edit("packaging/helm-values.yaml", `(?m)^( +tag:) .*`, "$1 next")
		r.stopWhileAPodLags(orders, func() { r.Run("helm upgrade") })
		r.Run("rollout status")
		for _, name := range []string{"nats-0", "nats-1", "nats-2"} {
			if s := r.pod(name).containers[0].status(); s["image"] != "registry.example.com/peregrine:next" || s["restartCount"] != 0 {
				r.t.Errorf("%s: %v", name, s)
			}
		}
		orders.verify()
		single.verify()
		if log := r.Shell("cat $LOGS/$NAMESPACE.nats-?.nats.log"); strings.Contains(log, "not safe") || strings.Contains(log, " of 4 ") {
			r.t.Errorf("the servers have logged:\n%s", log)
		}
	})
}

// stopWhileAPodLags freezes nats-0, which stays ready, and calls stop. nats-2 must keep the quorum until nats-0 is back.
func (r *release) stopWhileAPodLags(l *load, stop func()) {
	r.t.Helper()
	frozen := r.pod("nats-0").containers[0]
	stopping := r.pod("nats-2")
	frozen.signal(syscall.SIGSTOP)
	defer frozen.signal(syscall.SIGCONT)
	stop()
	server := stopping.containers[0]
	poll.Until(r.t, patience, "the signal to stop", func() bool { return server.logged("waits until") || server.logged("Entering lame") })
	if !server.logged("Entering lame") {
		l.advances(100)
	}
	if server.logged("Entering lame") {
		r.t.Fatal("nats-2 stops while nats-0 lags")
	}
	frozen.signal(syscall.SIGCONT)
	poll.Until(r.t, patience, "a new nats-2", func() bool { return r.pod("nats-2") != stopping })
}

// checkPodMonitor requests what Prometheus would scrape.
func (r *release) checkPodMonitor() {
	r.t.Helper()
	var monitor struct {
		Selector            struct{ MatchLabels map[string]string }
		PodMetricsEndpoints []struct {
			Port, Path  string
			Relabelings []struct{ TargetLabel, Replacement string }
		}
	}
	harness.Must(r.t, json.Unmarshal([]byte(r.Shell("kubectl get podmonitor nats-peregrine -o 'jsonpath={.spec}'")), &monitor))
	endpoint := monitor.PodMetricsEndpoints[0]
	alerts := string(harness.Value(os.ReadFile(filepath.Join(r.Dir, "packaging/alerts.yml"))))
	if job := endpoint.Relabelings[0]; !strings.Contains(alerts, fmt.Sprintf("up{%s=%q}", job.TargetLabel, job.Replacement)) {
		r.t.Errorf("the alert rules do not use %v", job)
	}
	var selector []string
	for label, value := range monitor.Selector.MatchLabels {
		selector = append(selector, label+"="+value)
	}
	names := strings.Fields(r.Shell("kubectl get pod -o 'jsonpath={.items[*].metadata.name}' -l " + strings.Join(selector, ",")))
	if !slices.Equal(names, []string{"nats-0", "nats-1", "nats-2"}) {
		r.t.Fatalf("the PodMonitor selects %q", names)
	}
	for _, name := range names {
		page, err := r.pod(name).get(endpoint.Port, endpoint.Path)
		harness.Must(r.t, err)
		for _, prefix := range []string{"peregrine_healthy", "gnatsd_varz_", "jetstream_server_"} {
			if !strings.Contains(page, "\n"+prefix) {
				r.t.Errorf("%s has no series %s", name, prefix)
			}
		}
	}
}

// A single server grows to three and to five servers, shrinks to three, and gets larger volumes.
func TestScaling(t *testing.T) {
	withEachHelm(t, scaling, func(r *release) {
		r.Run("cat > values.yaml")
		r.edit("values.yaml", "enabled: true", "enabled: false")
		r.Run("helm install")
		r.Retry("/peregrine status")
		loads := []*load{r.startLoad(jetstream.StreamConfig{Name: "FIRST"})}
		upgrade := r.Block("rollout status")
		apply, wait, _ := strings.Cut(upgrade, "\n")

		r.edit("values.yaml", "enabled: false", "enabled: true")
		r.Shell(apply)
		r.Run("kubectl delete pod nats-0")
		r.Shell(wait)
		r.awaitNoFindings(3)

		r.edit("values.yaml", "replicas: 3", "replicas: 5")
		r.Shell(upgrade)
		r.awaitNoFindings(5)
		var places []string
		for i, replicas := range []int{3, 3, 1, 1, 1, 1} {
			l := r.startLoad(jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: replicas})
			loads = append(loads, l)
			if replicas == 1 {
				places = append(places, l.verify().Cluster.Leader)
			}
		}
		if !slices.Contains(places, "nats-3") && !slices.Contains(places, "nats-4") {
			r.t.Fatalf("the new servers have no unreplicated stream: %q", places)
		}

		r.RunThrough("--can-stop")
		r.edit("values.yaml", "replicas: 5", "replicas: 3")
		r.refuses(upgrade, "evacuate them first")
		r.RunThrough("kubectl delete pvc")
		r.awaitNoFindings(3)

		before := r.pod("nats-0")
		r.RunThrough("--cascade=orphan")
		r.edit("values.yaml", "10Gi", "20Gi")
		r.Shell(upgrade)
		r.awaitLimit(15360)
		for _, l := range loads {
			if info := l.verify(); len(info.Cluster.Replicas)+1 != info.Config.Replicas {
				r.t.Errorf("%s has the followers %v", l.stream, info.Cluster.Replicas)
			}
		}
		if r.pod("nats-0") != before {
			r.t.Error("the larger volumes have restarted nats-0")
		}
	})
}

// A release moves to Peregrine and back. A second move then keeps Peregrine's data.
func TestMigrating(t *testing.T) {
	withEachHelm(t, migrating, func(r *release) {
		r.Replace("VERSION", "any")
		r.Replace("REVISION", "1")
		r.Shell("helm install nats nats/nats --wait --set config.cluster.enabled=true,config.jetstream.enabled=true " +
			"--set config.jetstream.fileStore.pvc.size=20Gi")
		orders := r.startLoad(jetstream.StreamConfig{Name: "ORDERS", Replicas: 3, MaxBytes: 12 << 30})
		single := r.startLoad(jetstream.StreamConfig{Name: "SINGLE"})

		r.Run("helm get values")
		rehearse := r.Block("--dry-run")
		r.refuses(rehearse, "set config.cluster.routeURLs.user")
		r.edit("values.yaml", `(?m)^  cluster:$`, "$0\n    routeURLs: {user: route, password: secret}")
		r.edit("values.yaml", `\z`, "peregrine: {systemPassword: secret}\n")
		r.refuses(strings.Replace(rehearse, "--dry-run", "--set container.image.tag=2.15.4 --dry-run", 1), "still names nats-server")
		r.refuses(strings.Replace(rehearse, "--dry-run", "--set config.cluster.enabled=false,peregrine.evacuated=true --dry-run", 1),
			"the same servers as before")
		r.Shell(rehearse)
		orders.advances(5)

		move := r.Block("kubectl scale")
		upgrade := r.Block("helm upgrade nats nats/nats -f packaging/helm-values.yaml -f values.yaml")
		r.Shell(move)
		r.Run("rollout status")
		r.Run("kubectl logs")
		r.awaitLimit(15360)
		r.awaitNoFindings(3)
		if info := orders.verify(); len(info.Cluster.Replicas) != 2 {
			r.t.Fatalf("ORDERS has the followers %v", info.Cluster.Replicas)
		}
		single.verify()

		orders.pause()
		single.pause()
		r.Shell(r.Block("helm rollback"))
		r.eventually("a publish to nats-server", func() error {
			_, err := orders.js.Publish(r.t.Context(), "ORDERS", []byte("only on nats-server"))
			return err
		})
		r.Shell(move)
		r.Run("export POD")
		debug := r.Block("kubectl debug $POD")
		remove := r.Block("rm -r")
		for _, name := range []string{"nats-2", "nats-1", "nats-0"} {
			poll.Until(r.t, patience, "the refusal of the import on "+name, func() bool {
				inits := r.pod(name).inits
				return len(inits) > 0 && inits[0].logged("nats-server has changed its data")
			})
			r.Shell("export POD=" + name)
			r.Shell(debug)
			r.Shell(remove)
		}
		r.Shell("kubectl rollout status statefulset nats")
		r.Run("tar -C")
		r.Shell("tar -tf nats-0.tar ./jetstream.peregrine/identity.a")
		r.Run("touch accept-outdated")
		r.Shell("kubectl exec nats-0 -c files -- rm /data/jetstream.peregrine/accept-outdated")

		orders.resume()
		single.resume()
		r.Shell(upgrade)
		r.awaitNoFindings(3)
		orders.verify()
		single.verify()
		if len(r.pod("nats-0").inits) > 0 {
			r.t.Error("the pod still has the init container")
		}
	})
}
