package mqtt

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// awaitReplicas waits until each MQTT stream has n replicas.
func awaitReplicas(t *testing.T, nc *nats.Conn, n int) {
	t.Helper()
	js := harness.Value(nc.JetStream())
	for _, name := range []string{"$MQTT_sess", "$MQTT_msgs", "$MQTT_rmsgs"} {
		harness.Poll(t, fmt.Sprint(name, " has ", n, " replicas"), func() bool {
			info, err := js.StreamInfo(name)
			return err == nil && info.Config.Replicas == n && len(info.Cluster.Replicas) == n-1 &&
				!slices.ContainsFunc(info.Cluster.Replicas, func(p *nats.PeerInfo) bool { return !p.Current })
		})
	}
}

// The streams follow a later stream_replicas, and then the number of JetStream servers.
func TestStreamsGainReplicas(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Without: []int{2}}, ", stream_replicas: 1")
	x := c.server(0).plain(t, 5)
	nc := x.nats()
	x.insist(login{id: "reader", keep: true}).sub("a", 1).disconnect()
	x.clean("p").pub("a", 1, "m")
	awaitReplicas(t, nc, 1)

	harness.Reload(t, x.Server, "stream_replicas: 1", "stream_replicas: 2")
	awaitReplicas(t, nc, 2)

	harness.Reload(t, x.Server, ", stream_replicas: 2", "")
	c.Stop(2)
	c.Without = nil
	c.Start(2)
	awaitReplicas(t, nc, 3)

	c.Kill(0)
	if got := c.server(2).plain(t, 5).insist(login{id: "reader", keep: true}).read(); got.payload != "m" {
		t.Errorf("got %q", got.text)
	}
}

// Only the leaf node has MQTT, and it does not know the servers of its hub.
func TestLeafNodeReplicatesItsStreams(t *testing.T) {
	t.Parallel()
	hub := harness.StartCluster(t, harness.ClusterOptions{
		Size: 3, Seat: harness.Peregrine, JetStream: "domain: HUB", Config: `leafnodes { listen: "127.0.0.1:-1" }`,
	}).Servers[0]
	link := remote(leafPort(&server{Server: hub}))
	leaf := run(t, harness.Peregrine, "server_name: leaf\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+link)
	leaf.plain(t, 5).insist(login{})
	awaitReplicas(t, harness.Connect(t, hub), 3)
}
