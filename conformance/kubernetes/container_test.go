//go:build kubernetes

package kubernetes

import (
	"cmp"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// An image is a list of files. Its processes run as root, unless the pod names a user.
type image struct {
	files      map[string]string // sources by path
	entrypoint string
	env        []string
	tools      bool // it has the programs of this machine
}

// images has each image by its repository. The first test sets it.
var images map[string]image

// container runs one container of a pod.
type container struct {
	containerSpec
	pod   *pod
	label string

	mu             sync.Mutex // guards the rest
	process        *os.Process
	started, ready bool
	state, last    fields
	restarts       int
}

func (p *pod) newContainers(specs []containerSpec) (all []*container) {
	for _, spec := range specs {
		all = append(all, &container{containerSpec: spec, pod: p, label: p.label + "." + spec.Name,
			state: fields{"waiting": fields{"reason": "ContainerCreating"}}, last: fields{}})
	}
	return all
}

func (c *container) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *container) status() (s fields) {
	c.locked(func() {
		s = fields{"name": c.Name, "image": c.Image, "imageID": "", "ready": c.ready, "started": c.started, "restartCount": c.restarts,
			"state": c.state, "lastState": c.last}
	})
	return s
}

// runOnce starts the container and its probes, and returns its exit status.
func (c *container) runOnce() int {
	cmd := c.command()
	defer cmd.Stderr.(*os.File).Close()
	if err := c.pod.startInside(cmd); err != nil {
		log.Println(c.label, err)
		return -1
	}
	// testdata/kubectl and the preStop hook run this script.
	enter := fmt.Sprintf("#!/bin/sh\nexec nsenter -t %d -n -p -m %s \"$@\"\n", cmd.Process.Pid, c.chroot())
	must(os.WriteFile(inWork("containers", c.label), []byte(enter), 0o755))
	c.locked(func() {
		c.process = cmd.Process
		c.state = fields{"running": fields{"startedAt": time.Now().Format(time.RFC3339)}}
	})
	if c.pod.ending.Load() { // stop may have found no process
		c.signal(syscall.SIGKILL)
	}
	ended := make(chan struct{})
	var probing sync.WaitGroup
	probing.Go(func() { c.runProbes(ended) })
	_ = cmd.Wait() // the status is the result
	close(ended)
	probing.Wait()
	code := cmd.ProcessState.ExitCode()
	log.Println(c.label, "exits with", code)
	c.locked(func() {
		c.process = nil
		c.started = false
		c.ready = false
		c.state = fields{"terminated": fields{"exitCode": code}}
	})
	return code
}

func (c *container) backOff() {
	if c.pod.ending.Load() {
		return
	}
	c.locked(func() {
		c.last = c.state
		c.state = fields{"waiting": fields{"reason": "CrashLoopBackOff"}}
		c.restarts++
	})
	poll.Within(5*time.Second, tick, c.pod.ending.Load)
}

// stop runs the preStop hook, and then sends SIGTERM.
func (c *container) stop() {
	if hook := c.Lifecycle.PreStop.Exec.Command; hook != nil && c.signal(syscall.Signal(0)) {
		output, err := exec.Command("sh", append([]string{inWork("containers", c.label)}, hook...)...).CombinedOutput()
		log.Printf("%s preStop: %v %s", c.label, err, output)
	}
	c.signal(syscall.SIGTERM)
}

// signal reports whether the container runs.
func (c *container) signal(sig os.Signal) (runs bool) {
	c.locked(func() { runs = c.process != nil && c.process.Signal(sig) == nil })
	return runs
}

func (c *container) image() image {
	repository, _, _ := strings.Cut(c.Image, ":")
	i, ok := images[repository]
	if !ok {
		panic("the tests have no image " + c.Image)
	}
	return i
}

func (c *container) root() string { return filepath.Join(c.pod.dir, "roots", c.Name) }

func (c *container) logFile() string { return filepath.Join(*logs, c.label+".log") }

// command returns the process that mounts the container's files, and then becomes its program.
func (c *container) command() *exec.Cmd {
	i := c.image()
	script := []string{
		"mkdir -p " + quote(c.root()), "cd " + quote(c.root()), "mkdir -p proc dev etc tmp", "chmod 1777 tmp", "mount -t proc proc proc",
		"touch dev/null", "mount --bind /dev/null dev/null", "echo 127.0.0.1 localhost >etc/hosts",
		fmt.Sprintf(`printf 'nameserver %s\nsearch %s.svc.cluster.local\noptions ndots:5\n' >etc/resolv.conf`, gateway, c.pod.Metadata.Namespace),
	}
	if i.tools {
		script = append(script, "for d in usr bin lib lib64; do [ ! -d /$d ] || { mkdir -p $d; mount --bind -o ro /$d $d; }; done")
	}
	for path, source := range i.files {
		script = append(script, fmt.Sprintf("mkdir -p .%s; touch .%s; mount --bind -o ro %s .%[2]s", filepath.Dir(path), path, quote(source)))
	}
	for _, m := range c.VolumeMounts {
		script = append(script, fmt.Sprintf("mkdir -p .%s; mount --bind %s .%[1]s", m.MountPath, quote(c.pod.volumes[m.Name])))
	}
	program := c.Command
	if program == nil {
		program = []string{i.entrypoint}
	}
	script = append(script, "exec "+c.chroot()+" "+quote(slices.Concat(program, c.Args)...))
	cmd := exec.Command("sh", "-ec", strings.Join(script, "\n"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	output := harness.Value(os.OpenFile(c.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644))
	fmt.Fprintln(output, "=====", c.pod.ip, c.Image)
	cmd.Stdout = output
	cmd.Stderr = output
	return cmd
}

// chroot returns the beginning of a shell command that runs a program with the container's files, user and variables.
func (c *container) chroot() string {
	words := append([]string{"env", "-i", "PATH=/opt:/usr/bin:/bin", "HOME=/tmp"}, c.image().env...)
	var references []string
	for _, e := range c.Env {
		value := strings.NewReplacer(references...).Replace(e.Value)
		if e.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			value = c.pod.Metadata.Name
		}
		references = append(references, "$("+e.Name+")", value)
		words = append(words, e.Name+"="+value)
	}
	s := c.pod.Spec.SecurityContext
	return quote(append(words, harness.Value(exec.LookPath("chroot")), fmt.Sprintf("--userspec=+%d:+%d", s.RunAsUser, s.RunAsGroup),
		fmt.Sprintf("--groups=+%d", cmp.Or(s.FSGroup, s.RunAsGroup)), c.root())...)
}

// startInside starts a process in the namespaces of the pod.
func (p *pod) startInside(cmd *exec.Cmd) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		for _, kind := range []string{"net", "pid"} {
			file, err := os.Open(fmt.Sprintf("/proc/%d/ns/%s", p.pause.Process.Pid, kind))
			if err == nil {
				err = unix.Setns(int(file.Fd()), 0)
				file.Close()
			}
			if err != nil {
				result <- err
				return
			}
		}
		result <- cmd.Start()
	}()
	return <-result
}

// runProbes returns when ended is closed. A failed startup or liveness probe kills the process.
func (c *container) runProbes(ended <-chan struct{}) {
	started := c.StartupProbe == nil
	c.follow(c.StartupProbe, ended, func(passes bool) bool {
		started = passes
		return false
	})
	if !started {
		c.signal(syscall.SIGKILL)
		return
	}
	c.locked(func() {
		c.started = true
		c.ready = c.ReadinessProbe == nil
	})
	var probes sync.WaitGroup
	defer probes.Wait()
	probes.Go(func() {
		c.follow(c.ReadinessProbe, ended, func(passes bool) bool {
			c.locked(func() { c.ready = passes })
			return true
		})
	})
	c.follow(c.LivenessProbe, ended, func(passes bool) bool {
		if !passes && !c.pod.ending.Load() {
			c.signal(syscall.SIGKILL)
		}
		return true
	})
}

// follow repeats a probe, which may be nil. It passes each success, and each failure from the threshold on, to result,
// until that returns false.
func (c *container) follow(p *probe, ended <-chan struct{}, result func(passes bool) bool) {
	if p == nil {
		return
	}
	client := http.Client{Timeout: time.Duration(p.TimeoutSeconds) * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	failures := 0
	for pause := p.InitialDelaySeconds; ; pause = p.PeriodSeconds {
		select {
		case <-ended:
			return
		case <-time.After(time.Duration(pause) * time.Second):
		}
		failures++
		if response, err := client.Get(fmt.Sprintf("http://%s:%d%s", c.pod.ip, c.port(p.HTTPGet.Port), p.HTTPGet.Path)); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				failures = 0
			}
		}
		if (failures == 0 || failures >= p.FailureThreshold) && !result(failures == 0) {
			return
		}
	}
}

// quote returns words for a shell.
func quote(words ...string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	return strings.Join(quoted, " ")
}
