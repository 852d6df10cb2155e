package replicated

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// bindToPermissions makes servers obey the permissions of files, even if the tests run as root.
func bindToPermissions(t *testing.T) func(o *harness.ClusterOptions) {
	return func(o *harness.ClusterOptions) {
		if os.Geteuid() == 0 {
			o.Command = func(int) []string {
				return []string{"setpriv", "--pdeathsig", "KILL", "--bounding-set", "-dac_override", harness.Binary(t, o.Seat)}
			}
		}
	}
}

// allowWriting sets the write permission of a folder and all below it.
func (p probe) allowWriting(dir string, allowed bool) {
	p.Helper()
	p.must(filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if allowed {
			return os.Chmod(path, info.Mode()|0o200)
		}
		return os.Chmod(path, info.Mode()&^0o222)
	}))
}

var failingDiskRules = []clusterRule{
	{"a server may not write, and its health check says so", func(t *testing.T) {
		cluster, p := startProbed(t, bindToPermissions(t))
		t.Cleanup(func() { p.allowWriting(cluster.Dir(2), true) })
		p.create("")
		p.fill(1, "a")
		p.current()
		p.lead(theStream, 2)
		p.allowWriting(cluster.Dir(2), false)
		late := p.other("late")
		late.create("") // needs a new folder
		p.unhealthy(2, "permission denied")
		p.equal("2 1", p.publish("a", "").Seq, late.publish("a", "").Seq)
		p.answers("STREAM.INFO.§", "", "n2 true", "cluster.replicas.1.name", "cluster.replicas.1.offline")
		p.await("the meta leader, which places streams, finds n2 silent too", func() error {
			return p.differs("n2 true", p.page(p.metaLeader(), "/jsz").get("meta_cluster.replicas.1.name", "meta_cluster.replicas.1.offline"))
		})
		p.other("single").create(`"num_replicas":1`)

		cluster.Kill(2)
		p.refusesToStart(2, "permission denied")
		p.allowWriting(cluster.Dir(2), true)
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 2, first: 1, last: 2})
		late.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"a server whose writes fail keeps running and leads nothing", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create("")
		p.current()
		p.lead(theStream, 2)
		p.must(unix.Prlimit(cluster.Servers[2].PID(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1, Max: unix.RLIM_INFINITY}, nil))
		local := p.at(2)
		p.equal("1", local.publish("a", "").Seq)
		p.unhealthy(2, "file too large")
		local.other("b").create("")
		p.equal("2 1", local.publish("a", "").Seq, local.other("b").publish("a", "").Seq)
		cluster.Stop(2)
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 2, first: 1, last: 2})
	}},
	{"a stream that cannot be opened on its server fails the health check until it is deleted", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		meta := p.awaitFolders(2, 1)[0]
		p.create(p.onServer(2))
		p.fill(1, "a")
		folder := slices.DeleteFunc(p.awaitFolders(2, 2), func(f string) bool { return f == meta })[0]
		cluster.Stop(2)
		p.must(os.RemoveAll(folder))
		cluster.Start(2)
		p.unhealthy(2, "JetStream stream 'A > §' is not current: stream assignment error")
		p.says(p.expect(10194, p.call("STREAM.INFO.§", "")), "could not be recovered")
		p.remove()
		p.awaitMembers(0, 1, 2)
	}},
}
