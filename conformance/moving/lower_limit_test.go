package moving

import (
	"os"
	"testing"

	"peregrine/conformance/harness"
)

// nats-server keeps all replicas of such a stream when it restarts with the lower limit.
func TestImportedStreamKeepsItsServersBelowALowerLimit(t *testing.T) {
	t.Parallel()
	before := newMembers(t, harness.Reference, "max_file_store: 1000MB")
	before.Start(before.All()...)
	before.AwaitHealth(before.All()...)
	c := connect(t, before.Servers[0], accounts[0])
	c.stream("BIG", `,"num_replicas":3,"max_bytes":200000000`)
	c.send("BIG.x", "kept")
	c.awaitReplicas("BIG", 3)
	before.Stop(before.All()...)

	after := newMembers(t, harness.Peregrine, "max_file_store: 100MB")
	for _, i := range after.All() {
		harness.Must(t, os.CopyFS(after.Dir(i), os.DirFS(before.Dir(i))))
		after.site(i).peregrine(0, "store import", "one member of a cluster")
	}
	after.Start(after.All()...)
	after.AwaitHealth(after.All()...)
	c = connect(t, after.Servers[0], accounts[0])
	c.awaitReplicas("BIG", 3)
	c.await("BIG", 1)
}
