// Package kubernetes runs the commands of docs/kubernetes.md with Helm 3 and 4, while clients publish. Its tests need root and the
// build tag kubernetes; "make kubernetes CHART=DIR" runs them.
//
// # What is real
//
// etcd, the API server, the controller manager, kubectl, Helm, the chart, Peregrine, nats-server and the nats command.
//
// # What is imitated
//
//   - The scheduler, the kubelet and the container runtime. Each pod gets a new address and namespaces of its own. A container runs in a
//     chroot, with its command, user, variables, volumes, probes, preStop hook and grace period. It has no resource limits.
//   - "kubectl exec" and "kubectl logs", which would ask the kubelet. See testdata/kubectl.
//   - Images. Those of the servers have only their binary. The others use this machine's /usr, and the reloader is a script.
//   - Volumes, which are folders without a size. A ConfigMap changes at once.
//   - DNS and kube-proxy. The name of a service resolves to its ready pods.
//   - Prometheus. A test reads the PodMonitor, and requests the pages that it names.
//
// Helm also gets testdata/quick.yaml, which shortens the pauses of probes and of lame duck mode.
//
// # Invariants
//
//	I1  the tests run as process 1 of their own namespaces, so all other processes, mounts and interfaces end with them
package kubernetes
