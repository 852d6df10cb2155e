package main

import "slices"

// A workload is a script for fresh servers.
type workload struct {
	name  string
	n     int
	run   func(*run)
	about string
}

// A setting is a kind of deployment. The report sums up each one on its own.
type setting struct {
	title        string
	prefix       string // of the names of its workloads
	replicas     int
	containerMiB int  // memory limit of a cgroup for each server; 0: none
	bare         bool // a bare HTTP handler takes the place of nats-server
	fixed        bool // -scale does not apply
	detailed     bool // -latency reports each phase on its own
	tuned        bool // -latency includes the variant tuned
}

// A job is a workload in a setting.
type job struct {
	workload
	setting
}

func (j job) scales(asked []int) []int {
	if j.fixed {
		return []int{1}
	}
	return asked
}

// workloads returns the jobs that -only selects.
func (o *options) workloads() (jobs []job) {
	add := func(s setting, list []workload) {
		for _, w := range list {
			w.name = s.prefix + w.name
			if o.only.MatchString(w.name) {
				jobs = append(jobs, job{w, s})
			}
		}
	}
	everyday := slices.Concat(loginWorkloads, coreWorkloads, linkWorkloads, streamWorkloads, consumerWorkloads, bucketWorkloads)
	named := func(names ...string) (list []workload) {
		for _, name := range names {
			list = append(list, everyday[slices.IndexFunc(everyday, func(w workload) bool { return w.name == name })])
		}
		return list
	}
	replicated := named("publish", "streams", "sync", "queue-filtered", "fetch", "pending", "kv", "objects")
	if o.latency {
		list := slices.Concat(everyday, mqttWorkloads)
		switch {
		case o.replicas > 1 && o.only == everything:
			list = replicated
		case o.replicas > 1:
			list = slices.Concat(streamWorkloads, consumerWorkloads, bucketWorkloads)
		}
		add(setting{replicas: o.replicas}, list)
		add(setting{replicas: o.replicas, detailed: true, fixed: true}, floodWorkloads)
		add(setting{replicas: o.replicas, detailed: true, tuned: o.replicas == 1}, pacedWorkloads)
		return jobs
	}
	add(setting{title: "everyday"}, everyday)
	add(setting{title: "MQTT"}, mqttWorkloads)
	add(setting{title: "three replicas", prefix: "r3-", replicas: 3}, replicated)
	add(setting{title: "512 MiB container", prefix: "512m-", containerMiB: 512},
		named("connect", "plain", "replay", "backlog", "laggards", "kv-plain", "restart"))
	add(setting{title: "huge stream", fixed: true},
		[]workload{{"huge", o.hugeMiB, huge, "a stream of n MiB: write, restart, random gets, reads, purge"}})
	add(setting{title: "HTTP, against a bare handler", bare: true}, httpWorkloads)
	return jobs
}
