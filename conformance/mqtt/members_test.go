package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const workers = "$share/g/~/jobs"

// expectJobs reads and acknowledges messages until each of the first n numbers has come.
func (c *client) expectJobs(n int) {
	c.t.Helper()
	for seen := map[string]bool{}; len(seen) < n; {
		p := c.read()
		if p.qos != 1 {
			c.t.Fatalf("got %.100q after %d of %d jobs", p.text, len(seen), n)
		}
		c.send(pubAck(p.id))
		number, _, _ := strings.Cut(p.payload, " ")
		seen[number] = true
	}
}

// leavingMembers are the ways in which a member on x leaves with jobs. The other member and the publisher are on y.
var leavingMembers = map[string]func(x, y *stage){
	"clean session crashes": func(x, y *stage) {
		first := x.connect(login{props: props{pReceiveMax, 5}}).sub(workers, 1)
		other := y.clean("other").sub(workers, 1)
		y.sendJobs(40, 0)
		first.conn.Close()
		other.expectJobs(40)
	},
	"crash during a flood": func(x, y *stage) {
		first := x.clean("first").sub(workers, 1)
		other := y.clean("other").sub(workers, 1)
		go func() {
			first.read()
			first.conn.Close()
		}()
		y.sendJobs(2000, 0)
		other.expectJobs(2000)
	},
	"clean session has spilled": func(x, y *stage) {
		first := x.connect(login{props: props{pReceiveMax, 1}}).sub(workers, 1)
		y.sendJobs(30, 200_000)
		other := y.clean("other").sub(workers, 1)
		first.conn.Close()
		other.expectJobs(30)
	},
	"clean start": func(x, y *stage) {
		x.kept("first").sub(workers, 1).disconnect()
		y.sendJobs(1200, 0)
		other := x.clean("other").sub(workers, 1)
		y.clean("first")
		other.expectJobs(1200)
	},
	"expiry, with an absent member": func(x, y *stage) {
		first := x.connect(login{id: "first", keep: true, props: props{pSessionExpiry, 1}}).sub(workers, 1)
		y.kept("other").sub(workers, 1).disconnect()
		y.sendJobs(10, 0)
		first.conn.Close()
		y.resume("other").expectJobs(10)
	},
	"unsubscribe": func(x, y *stage) {
		for _, keep := range []bool{false, true} {
			first := x.connect(login{id: "first", keep: keep, props: props{pReceiveMax, 1}}).sub(workers, 1)
			y.sendJobs(50, 0)
			begun := first.read()
			other := y.clean("").sub(workers, 1)
			first.unsubscribe("00", workers)
			other.expectJobs(49) // while the window of the first member is full
			first.send(pubAck(begun.id))
			other.unsubscribe("00", workers)
			first.disconnect()
		}
	},
	"only unfinished QoS 1 and unsent QoS 2": func(x, y *stage) {
		for _, keep := range []bool{false, true} {
			first := x.connect(login{id: "first", keep: keep, props: props{pReceiveMax, 2}}).sub(workers, 2).sub("~/own", 1)
			p := y.clean("")
			p.pub("~/jobs", 2, "begun")
			first.expect("PUBLISH ~/jobs q2: begun")
			p.pub("~/jobs", 1, "done")
			first.receive("~/jobs q1: done")
			p.pub("~/own", 1, "not shared")
			first.expect("PUBLISH ~/own q1: not shared")
			p.pub("~/jobs", 2, "unsent")
			other := y.clean("").sub(workers, 2)
			first.cut()
			x.clean("first").disconnect()
			other.receive("~/jobs q2: unsent")
			other.ping()
			other.unsubscribe("00", workers)
		}
	},
}

// sendJobs returns when n numbered jobs are acknowledged.
func (x *stage) sendJobs(n, size int) {
	x.clean("").flood(n, func(i int) msg { return msg{topic: "~/jobs", payload: fmt.Sprint(i, " ", strings.Repeat("x", size))} })
}

func TestAnotherMemberGetsTheJobs(t *testing.T) {
	t.Parallel()
	single := start(t, harness.Peregrine, "", "")
	c := startCluster(t, harness.ClusterOptions{Size: 3}, ", stream_replicas: 3")
	for i := range c.Size {
		c.server(i).plain(t, 5).insist(login{}).disconnect()
	}
	for name, leave := range leavingMembers {
		t.Run(name+"/one server", func(t *testing.T) {
			x := single.on(t, 5)
			leave(x, x)
		})
		t.Run(name+"/cluster", func(t *testing.T) {
			all := c.on(t, 5)
			leave(all[1], all[2])
		})
	}
}

// The jobs of the member that leaves fill the account's storage, and they are larger than the reserve for their copies.
func TestJobsArePassedOnInFullStorage(t *testing.T) {
	t.Parallel()
	const accounts = `no_auth_user: a, accounts { A { jetstream { max_file: %dMB }, users: [{user: a}] } }`
	leave := func(x *stage) {
		const n = 58
		x.kept("first").sub(workers, 1).disconnect()
		x.sendJobs(n, 200_000)
		x.kept("other").sub(workers, 1).disconnect()
		x.clean("first")
		x.resume("other").expectJobs(n)
	}
	t.Run("one server", func(t *testing.T) {
		leave(start(t, harness.Peregrine, "", fmt.Sprintf(accounts, 12)).on(t, 5))
	})
	t.Run("cluster", func(t *testing.T) {
		c := startCluster(t, harness.ClusterOptions{Size: 3, Config: fmt.Sprintf(accounts, 3*12)}, ", stream_replicas: 3")
		c.server(1).plain(t, 5).insist(login{}).disconnect()
		leave(c.on(t, 5)[1])
	})
}

// The member has left its group, but not all of its jobs have been passed on when the server crashes.
func TestJobsOfAFormerMemberOutliveARestart(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").on(t, 5)
	first := x.connect(login{id: "first", keep: true, props: props{pReceiveMax, 1}}).sub(workers, 1).sub("~/own", 1)
	p := x.clean("")
	p.pub("~/own", 1, "fills the window")
	p.pub("~/own", 1, "holds up the jobs")
	x.sendJobs(10, 0)
	first.read()
	first.unsubscribe("00", workers)
	x.Kill()
	x = x.at(x.again(t))
	other := x.clean("other").sub(workers, 1)
	x.clean("first")
	other.expectJobs(10)
}
