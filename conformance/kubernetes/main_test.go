//go:build kubernetes

package kubernetes

import (
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var (
	chart    = flag.String("chart", "", "the folder of the NATS Helm chart")
	programs = flag.String("programs", "", "the folder with helm3/bin and helm4/bin")
	work     = flag.String("work", "", "an empty folder for the cluster's files")
	logs     = flag.String("logs", "", "the folder for the logs")
)

const (
	apiURL = "https://127.0.0.1:6443"
	// gateway is the address of the tests and of DNS in the pods' network.
	gateway = "10.244.0.1"
	// patience allows for a control plane and several clusters on two cores.
	patience = 5 * time.Minute
	// tick is the pause between two looks at the objects of the API server.
	tick = 200 * time.Millisecond
)

var token = rand.Text()

func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getpid() != 1 || *work == "" {
		log.Fatal("these tests need namespaces of their own: run make kubernetes")
	}
	log.SetOutput(harness.Value(os.Create(filepath.Join(*logs, "kubelet.log"))))
	startControlPlane()
	startKubelet()
	os.Exit(m.Run())
}

func startControlPlane() {
	must(shell(`ip link set lo up
		ip link add pods address 02:00:00:00:00:01 type bridge
		ip address add %s/16 dev pods
		ip link set pods up
		openssl genrsa -out key.pem 2048
		echo %s,admin,admin,system:masters >tokens.csv`, gateway, token))
	writeKubeconfig(inWork("kubeconfig"), "default")
	daemon("etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--log-level=warn")
	daemon("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address="+gateway,
		"--endpoint-reconciler-type=none", "--cert-dir=certs", "--token-auth-file=tokens.csv", "--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=key.pem",
		"--service-account-signing-key-file=key.pem")
	must(poll.Retry(patience, 2*time.Second, func() error { return shell("kubectl --kubeconfig kubeconfig get --raw /readyz") }))
	must(shell("kubectl --kubeconfig kubeconfig --cache-dir cache create -f %q", testdata("cluster.yaml")))
	daemon("kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0",
		"--controllers=statefulset,deployment,replicaset,endpointslice,serviceaccount,garbagecollector,pvc-protection,disruption")
}

func writeKubeconfig(path, namespace string) {
	must(os.WriteFile(path, fmt.Appendf(nil, `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "admin", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin", "namespace": %q}}]}`,
		apiURL, inWork("certs", "apiserver.crt"), token, namespace), 0o600))
}

// daemon starts a program that runs until the tests end.
func daemon(name string, args ...string) {
	cmd := exec.Command(name, args...)
	cmd.Dir = *work
	cmd.Stderr = harness.Value(os.Create(filepath.Join(*logs, name+".log")))
	must(cmd.Start())
}

// shell runs a script in the work folder.
func shell(format string, args ...any) error {
	cmd := exec.Command("sh", "-ec", fmt.Sprintf(format, args...))
	cmd.Dir = *work
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, output)
	}
	return nil
}

func inWork(names ...string) string { return filepath.Join(*work, filepath.Join(names...)) }

func testdata(name string) string {
	return harness.Value(filepath.Abs(filepath.Join("testdata", name)))
}

// must ends all tests, because they share the cluster.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
