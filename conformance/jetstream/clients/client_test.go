package clients

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// three is the name of the subtest in which the servers are clusters of three, and streams have three replicas.
const three = "three servers"

func clustered(t *testing.T) bool {
	return strings.Contains(t.Name(), "/"+strings.ReplaceAll(three, " ", "_")+"/")
}

// replicas returns the number of replicas for the streams of a test.
func replicas(t *testing.T) int {
	if clustered(t) {
		return 3
	}
	return 0
}

// each runs a test with one server of each kind, and with three Peregrines: all tests with SOAK=1, or else a sample. Three
// nats-servers fail some of these tests by chance, with an outdated get or with error 10164.
func each(t *testing.T, test func(t *testing.T, seat harness.Seat)) {
	harness.Each(t, test)
	if os.Getenv("SOAK") != "" || slices.Contains([]string{"TestBucketWatchers", "TestPullConsumer", "TestOldInterface"}, t.Name()) {
		t.Run(three+"/"+harness.Peregrine.String(), func(t *testing.T) { test(t, harness.Peregrine) })
	}
}

// compare is harness.Compare with one server of each kind, and with SOAK=1 also with three.
func compare(t *testing.T, test func(t *testing.T, seat harness.Seat) string) {
	harness.Compare(t, test)
	if os.Getenv("SOAK") != "" {
		t.Run(three, func(t *testing.T) { harness.Compare(t, test) })
	}
}

// start runs the servers of a test with JetStream, and connects to one.
func start(t *testing.T, seat harness.Seat) (*harness.Server, *nats.Conn) {
	t.Helper()
	if clustered(t) {
		cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: seat, Size: 3})
		return cluster.Servers[0], connect(t, cluster.Servers[0])
	}
	server := harness.Start(t, seat, "-js", "-sd", t.TempDir())
	return server, connect(t, server)
}

func connect(t *testing.T, server *harness.Server) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(server.URL(), nats.Timeout(harness.Patience))
	harness.Must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// open is start for the new interface. The context ends with the test.
func open(t *testing.T, seat harness.Seat) (context.Context, jetstream.JetStream) {
	t.Helper()
	_, nc := start(t, seat)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	t.Cleanup(cancel)
	return ctx, js
}

func same[T comparable](t *testing.T, what string, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}
}
