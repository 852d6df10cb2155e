package main

import (
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine/probe"
)

// An audience is what all runs of -latency share: the process of the bystanders, and the idle server.
//
// Priorities stand in for separate hosts. The bystanders run first, then the servers, and the workload's client gets the rest.
type audience struct {
	priorities bool
	cpus       []int // of all servers
	clientCPUs []int // of the present workload
	apart      *run  // has the idle server; nil without one

	child *exec.Cmd
	in    *gob.Decoder
	out   *gob.Encoder
}

const noPriorities = "**Without priorities:** `chrt --rr 1` has failed, which needs util-linux, and root or CAP_SYS_NICE. " +
	"Clients compete with the servers for the CPUs, so the figures hold only on a machine with idle CPUs."

// newAudience also lowers the priority of this process.
func newAudience() *audience {
	a := &audience{cpus: must(probe.AllowedCPUs())}
	// A process needs a privilege also to leave the lowest class.
	a.priorities = exec.Command("chrt", "--idle", "0", "chrt", "--other", "0", "chrt", "--rr", "1", "true").Run() == nil
	command := []string{must(os.Executable()), bystandCommand}
	if a.priorities {
		check(exec.Command("chrt", "--all-tasks", "--idle", "--pid", "0", strconv.Itoa(os.Getpid())).Run())
		command = append([]string{"chrt", "--rr", "1"}, command...)
	}
	a.child = exec.Command(command[0], command[1:]...)
	a.child.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1")
	a.child.Stderr = os.Stderr
	a.in, a.out = gob.NewDecoder(must(a.child.StdoutPipe())), gob.NewEncoder(must(a.child.StdinPipe()))
	probe.DieWithParent(a.child)
	check(a.child.Start())
	return a
}

func (a *audience) end() {
	a.child.Process.Kill()
	a.child.Wait()
	if a.apart != nil {
		a.apart.end()
	}
}

// startApart starts the idle server, with the streams of all kinds that a workload may ask for.
func (o *options) startApart(ctx context.Context, a *audience) {
	untuned := rig.Variant{Binary: o.Variants[0].Binary, Sync: o.Variants[0].Sync}
	a.apart = o.newRun(ctx, job{setting: setting{replicas: o.replicas}}, untuned, 1, a)
	if !slices.Contains(o.kinds, diskKind) {
		a.apart.kinds = append(slices.Clone(o.kinds), diskKind)
	}
	a.apart.makeRoot(o.Dir)
	a.apart.jet("")
}

// seat places the clients for a workload. If one of its variants pins a loop, they avoid that CPU in the runs of all variants.
func (a *audience) seat(variants []rig.Variant) {
	a.clientCPUs = a.cpus
	if slices.ContainsFunc(variants, polls) && len(a.cpus) > 1 {
		a.clientCPUs = a.cpus[1:]
	}
	check(probe.PinSelf(a.clientCPUs))
}

func polls(v rig.Variant) bool { return v.Polls }

// observe runs bystanders until stop, which returns their figures in the order of posts.
func (a *audience) observe(phase string, posts []post) (stop func() []outcome) {
	check(a.out.Encode(order{Phase: phase, CPUs: a.clientCPUs, Posts: posts}))
	check(a.in.Decode(new(bool)))
	return func() (outcomes []outcome) {
		check(a.out.Encode(true))
		check(a.in.Decode(&outcomes))
		return outcomes
	}
}

// errLogin skips a workload.
var errLogin = errors.New("bystanders use neither credentials nor TLS")

// usualPosts returns the bystanders of an everyday phase.
func (r *run) usualPosts() (posts []post) {
	if len(r.login) > 0 {
		check(errLogin)
	}
	if len(r.servers) == 0 || !r.servers[0].running() {
		return nil
	}
	for _, k := range r.kinds {
		if k.stream.Name == "" || r.js != nil {
			posts = append(posts, r.post(k))
		}
	}
	return posts
}

// post places a bystander on the leader of its stream, or on the first server. The variant limit places it on the idle servers.
func (r *run) post(k *kind) post {
	host, apart := r, r.variant.Name == limitName
	if apart {
		host = r.audience.apart
	}
	return post{Kind: k.name, Port: cmp.Or(host.leaders[k], host.servers[0]).port, Apart: apart}
}

// timeBystanders records the latencies of bystanders during work.
func (r *run) timeBystanders(phase string, posts []post, work func() int) {
	var outcomes []outcome
	var cost spending
	func() {
		stop := r.audience.observe(r.name+"/"+phase, posts)
		defer func() { outcomes = stop() }()
		cost = r.spend(work)
	}()
	seconds := cost.wall.Seconds()
	load := rig.Figures{rateColumn: float64(cost.operations) / seconds, cpuColumn: 100 * cost.cpu.Seconds() / seconds}
	add := func(kind string, figures rig.Figures) {
		r.results.latencies.add(latencyKey{r.name + "/" + phase, kind, r.scale}, r.setting, r.variant.Name, figures, load)
	}
	if len(posts) == 0 && r.detailed {
		add("", nil)
	}
	for i, p := range posts {
		if outcomes[i].Error != "" {
			check(errors.New(outcomes[i].Error))
		}
		add(p.Kind, outcomes[i].Figures)
	}
}

// createQuietStreams creates the streams of the bystanders, unless they exist. Two are always there, so that two shards have one each.
func (r *run) createQuietStreams() {
	r.quietStreams, r.leaders = 0, map[*kind]*server{}
	kinds := []*kind{streamKind, {stream: quietStream("1", jetstream.MemoryStorage)}}
	for _, k := range r.kinds {
		if k != streamKind && k.stream.Name != "" {
			kinds = append(kinds, k)
		}
	}
	for _, k := range kinds {
		nc, c := r.nc, k.stream
		if k.user == "" {
			r.quietStreams++
		} else {
			nc = r.connect(r.servers[0], nats.UserInfo(k.user, "p"))
		}
		if r.audience != nil {
			c.Replicas = r.replicas
		}
		js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Second)))
		r.awaitSlowly(fmt.Sprint("the stream ", c.Name), func() bool {
			s, err := js.CreateStream(background, c)
			if err == nil && k.consumer {
				_, err = s.CreateOrUpdateConsumer(background, consumerConfig{Durable: k.name, AckPolicy: jetstream.AckNonePolicy})
			}
			if err != nil || c.Replicas < 2 {
				return err == nil
			}
			cluster := s.CachedInfo().Cluster
			for _, server := range r.servers {
				if cluster != nil && server.name == cluster.Leader {
					r.leaders[k] = server
				}
			}
			return r.leaders[k] != nil
		})
	}
}
