//go:build kubernetes

package kubernetes

import (
	"encoding/base64"
	"fmt"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"peregrine/conformance/harness"
)

var (
	pods, configMaps, secrets, claims, endpointSlices *mirror

	// started has the latest *pod by "NAMESPACE.NAME".
	started sync.Map
)

func startKubelet() {
	must(os.Mkdir(inWork("containers"), 0o755))
	pods = watch("/api/v1/pods?")
	configMaps = watch("/api/v1/configmaps?")
	secrets = watch("/api/v1/secrets?fieldSelector=type%3DOpaque&")
	claims = watch("/api/v1/persistentvolumeclaims?")
	endpointSlices = watch("/apis/discovery.k8s.io/v1/endpointslices?")
	go serveDNS(harness.Value(net.ListenPacket("udp", gateway+":53")))
	go func() {
		seen := map[string]bool{}
		for range time.Tick(tick) {
			for _, o := range pods.all() {
				if !seen[o.Metadata.UID] {
					seen[o.Metadata.UID] = true
					go newPod(o, 256+len(seen)).run()
				}
			}
		}
	}()
}

// pod does the kubelet's work for one pod.
type pod struct {
	*object
	label, path, dir, ip string
	link                 string // the interface on the bridge

	// These are set before the first container starts.
	pause             *exec.Cmd         // holds the namespaces
	volumes           map[string]string // folders by name
	inits, containers []*container

	// Owned by run.
	ephemeral []*container
	contents  map[string]map[string]string // of the volumes with a ConfigMap or a Secret
	reported  fields

	initialized, ending atomic.Bool
	running             sync.WaitGroup
}

// newPod takes a number that no other pod has had.
func newPod(o *object, number int) *pod {
	m := o.Metadata
	return &pod{
		object: o, label: m.Namespace + "." + m.Name, path: "/api/v1/namespaces/" + m.Namespace + "/pods/" + m.Name, dir: inWork("pods", m.UID),
		ip: fmt.Sprintf("10.244.%d.%d", number>>8, number&255), link: fmt.Sprint("pod", number),
		volumes: map[string]string{}, contents: map[string]map[string]string{},
	}
}

// current returns the object, or nil if it is gone.
func (p *pod) current() *object {
	if o := pods.get(p.Metadata.Namespace, p.Metadata.Name); o != nil && o.Metadata.UID == p.Metadata.UID {
		return o
	}
	return nil
}

func (p *pod) run() {
	for !p.mountVolumes() {
		if p.current() == nil {
			return
		}
		time.Sleep(tick)
	}
	if p.Spec.NodeName == "" {
		change(http.MethodPost, p.path+"/binding", fields{"metadata": fields{"name": p.Metadata.Name}, "target": fields{"name": "node"}})
	}
	p.createNamespaces()
	p.inits = p.newContainers(p.Spec.InitContainers)
	p.containers = p.newContainers(p.Spec.Containers)
	started.Store(p.label, p)
	p.running.Go(p.launch)
	for o := p.current(); o != nil && o.Metadata.DeletionTimestamp.IsZero(); o = p.current() {
		for _, c := range p.newContainers(o.Spec.EphemeralContainers[len(p.ephemeral):]) {
			p.ephemeral = append(p.ephemeral, c)
			p.running.Go(func() { c.runOnce() })
		}
		p.project()
		p.report()
		time.Sleep(tick)
	}
	p.terminate()
}

func (p *pod) launch() {
	for _, c := range p.inits {
		for !p.ending.Load() && c.runOnce() != 0 {
			c.backOff()
		}
	}
	p.initialized.Store(true)
	for _, c := range p.containers {
		p.running.Go(func() {
			for !p.ending.Load() {
				c.runOnce()
				c.backOff()
			}
		})
	}
}

// terminate stops the containers, and kills them at the end of the grace period. A second deletion may shorten that period.
func (p *pod) terminate() {
	log.Println(p.label, "terminates")
	p.ending.Store(true)
	for _, list := range [][]*container{p.inits, p.containers, p.ephemeral} {
		for _, c := range list {
			go c.stop()
		}
	}
	var stopped atomic.Bool
	go func() {
		p.running.Wait()
		stopped.Store(true)
	}()
	for o := p.current(); !stopped.Load() && o != nil && time.Now().Before(o.Metadata.DeletionTimestamp); o = p.current() {
		p.report()
		time.Sleep(tick)
	}
	must(p.pause.Process.Kill())
	_ = p.pause.Wait() // it reports the signal
	p.running.Wait()
	change(http.MethodDelete, p.path, fields{"gracePeriodSeconds": 0, "preconditions": fields{"uid": p.Metadata.UID}})
	log.Println(p.label, "is gone")
}

func (p *pod) createNamespaces() {
	p.pause = exec.Command("sleep", "infinity")
	p.pause.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID}
	must(p.pause.Start())
	must(shell(`ip link add %s master pods up type veth peer name eth0 netns %d
		nsenter -t %[2]d -n sh -ec 'ip link set lo up; ip address add %s/16 dev eth0; ip link set eth0 up'`, p.link, p.pause.Process.Pid, p.ip))
}

// mountVolumes returns false if a claim is missing.
func (p *pod) mountVolumes() bool {
	security := p.Spec.SecurityContext
	for _, v := range p.Spec.Volumes {
		name := v.PersistentVolumeClaim.ClaimName
		if name == "" {
			p.volumes[v.Name] = filepath.Join(p.dir, "volumes", v.Name)
			must(os.MkdirAll(p.volumes[v.Name], 0o777))
			must(os.Chmod(p.volumes[v.Name], 0o777))
			continue
		}
		claim := claims.get(p.Metadata.Namespace, name)
		if claim == nil {
			return false
		}
		dir := inWork("volumes", claim.Metadata.UID)
		p.volumes[v.Name] = dir
		must(os.MkdirAll(dir, 0o755))
		must(os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
		change(http.MethodPatch, "/api/v1/namespaces/"+p.Metadata.Namespace+"/persistentvolumeclaims/"+name+"/status",
			fields{"status": fields{"phase": "Bound"}})
		group := int(harness.Value(os.Stat(dir)).Sys().(*syscall.Stat_t).Gid)
		if security.FSGroup != 0 && (group != security.FSGroup || security.FSGroupChangePolicy != "OnRootMismatch") {
			must(shell("chgrp -R %d %q; chmod -R ug+rwX %[2]q; find %[2]q -type d -exec chmod g+s {} +", security.FSGroup, dir))
		}
	}
	p.project()
	return true
}

// project writes the files of ConfigMaps and Secrets. Each file changes atomically.
func (p *pod) project() {
	for _, v := range p.Spec.Volumes {
		o := configMaps.get(p.Metadata.Namespace, v.ConfigMap.Name)
		if v.Secret.SecretName != "" {
			o = secrets.get(p.Metadata.Namespace, v.Secret.SecretName)
		}
		if o == nil || maps.Equal(o.Data, p.contents[v.Name]) {
			continue
		}
		p.contents[v.Name] = o.Data
		for name, text := range o.Data {
			data := []byte(text)
			if v.Secret.SecretName != "" {
				data = harness.Value(base64.StdEncoding.DecodeString(text))
			}
			next := filepath.Join(p.volumes[v.Name], "..next")
			must(os.WriteFile(next, data, 0o644))
			must(os.Rename(next, filepath.Join(p.volumes[v.Name], name)))
		}
	}
}

// report updates the status of the pod if it has changed.
func (p *pod) report() {
	status := fields{"phase": "Pending", "podIP": p.ip, "podIPs": []fields{{"ip": p.ip}}}
	initialized := p.initialized.Load()
	if initialized {
		status["phase"] = "Running"
	}
	ready := initialized
	for key, list := range map[string][]*container{
		"initContainerStatuses": p.inits, "containerStatuses": p.containers, "ephemeralContainerStatuses": p.ephemeral,
	} {
		var all []fields
		for _, c := range list {
			s := c.status()
			all = append(all, s)
			if key == "containerStatuses" && s["ready"] == false {
				ready = false
			}
		}
		status[key] = all
	}
	if reflect.DeepEqual(status, p.reported) {
		return
	}
	reported := maps.Clone(status)
	words := map[bool]string{true: "True", false: "False"}
	var conditions []fields
	for kind, holds := range map[string]bool{"PodScheduled": true, "Initialized": initialized, "ContainersReady": ready, "Ready": ready} {
		conditions = append(conditions, fields{"type": kind, "status": words[holds], "lastTransitionTime": time.Now().Format(time.RFC3339)})
	}
	status["conditions"] = conditions
	log.Println(p.label, p.ip, "ready:", ready)
	if change(http.MethodPatch, p.path+"/status", fields{"metadata": fields{"uid": p.Metadata.UID}, "status": status}) {
		p.reported = reported
	}
}
