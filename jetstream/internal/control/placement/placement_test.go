package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// cluster returns servers s1, s2, … with 1,000 bytes and a few more. Each argument has the tags of one server.
func cluster(tags ...string) *Cluster {
	c := &Cluster{Name: "east"}
	for i, list := range tags {
		c.Servers = append(c.Servers, Server{ID: peers.ServerID(i + 1), Name: fmt.Sprint("s", i+1), Up: true,
			Tags: strings.Fields(list), MaxStorage: 1000 + int64(i), MaxMemory: 100})
	}
	return c
}

// place counts the stream on its servers, and returns them in order, or the error.
func (c *Cluster) place(replicas int, maxBytes int64, tags ...string) string {
	s := &assignment.Stream{Config: &api.StreamConfig{Replicas: replicas, MaxBytes: maxBytes, Storage: api.StorageFile,
		Placement: &api.Placement{Tags: tags}}}
	ids, err := c.Place(s.Config)
	if err != nil {
		return strings.TrimPrefix(err.Description, "no suitable peers for placement")
	}
	if replicas > 1 {
		s.Group, s.InitialVoters = 2, []raft.ReplicaID{raft.NewReplicaID(ids[0], 0)}
	}
	for _, id := range ids {
		c.Servers[id-1].Add(s, id, 1)
	}
	slices.Sort(ids)
	return fmt.Sprint(ids)
}

func want(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStreamsAndLeadersSpread(t *testing.T) {
	five, three := cluster("", "", "", "", ""), cluster("", "", "")
	for range 10 {
		five.place(3, -1)
	}
	for range 99 {
		three.place(1, -1)
	}
	for _, s := range five.Servers {
		if s.Streams != 6 || s.Preferred < 1 || s.Preferred > 3 {
			t.Errorf("%s of five: %+v", s.Name, s.Load)
		}
	}
	for _, s := range three.Servers {
		if s.Streams != 33 {
			t.Errorf("%s of three: %+v", s.Name, s.Load)
		}
	}
}

func TestRoom(t *testing.T) {
	c := cluster("", "", "")
	c.Servers[0].Used.Storage = 700
	want(t, c.place(1, 600), "[3]")
	want(t, c.place(1, 600), "[2]")
	want(t, c.place(1, 600), ", insufficient storage")
	want(t, c.place(3, 301), ", insufficient storage")
	want(t, c.place(3, 300), "[1 2 3]")
	c.Servers[0].Used.Storage = 1000
	want(t, c.place(1, -1), "[3]") // the full server has the fewest streams
}

func TestTags(t *testing.T) {
	c := cluster("aws US", "aws eu", "gcp us", "aws us !jetstream")
	want(t, c.place(1, -1, "AWS", "us"), "[1]")
	want(t, c.place(2, -1, "!eu"), "[1 3]")
	want(t, c.place(2, -1, "aws", "us"), ", exclude tag set, tags not matched ['aws', 'us']")
	want(t, c.place(3, -1, "!gcp"), ", exclude tag set, tags excluded ['gcp']")
	_, err := c.Place(&api.StreamConfig{Placement: &api.Placement{Cluster: "west"}})
	want(t, err.Error(), "no suitable peers for placement, jetstream not enabled in cluster (10005)")
}

func TestUniqueTag(t *testing.T) {
	c := cluster("az:1", "AZ:1", "az:1", "az:2", "")
	c.UniqueTag = "az"
	want(t, c.place(2, -1), "[3 4]")
	want(t, c.place(3, -1), ", server tag not unique")
	want(t, c.place(3, -1, "az:1"), "[1 2 3]")
}

func TestLimitOfGroups(t *testing.T) {
	c := cluster("", "", "")
	c.Servers[1].MaxHAAssets = 2
	c.place(3, -1)
	want(t, c.place(3, -1), "[1 2 3]")
	want(t, c.place(3, -1), ", miscellaneous issue")
	want(t, c.place(2, -1), "[1 3]")
	want(t, c.place(1, -1), "[2]")
}

func TestServersThatAreDownOrDrain(t *testing.T) {
	c := cluster("", "", "")
	c.Servers[2].Up, c.Servers[1].Draining = false, true
	for range 3 {
		want(t, c.place(3, -1), "[1 2 3]")
		want(t, c.place(1, -1), "[1]")
	}
	if c.Servers[0].Preferred != 3 {
		t.Errorf("the only server that stays leads %d of 3 streams", c.Servers[0].Preferred)
	}
	c.Servers[1].Up = false
	want(t, c.place(3, -1), ", peer offline")
}

func TestSuccessor(t *testing.T) {
	c := cluster("a b", "a", "a b", "c")
	c.Servers[3].Up = false
	next := func(wish *api.Placement) string {
		id, err := c.Successor(1, wish)
		if err != nil {
			return err.Description
		}
		return fmt.Sprint(id)
	}
	want(t, next(nil), "2")
	want(t, next(&api.Placement{Preferred: "s3"}), "3")
	want(t, next(&api.Placement{Cluster: "east", Tags: []string{"a", "b"}}), "3")
	want(t, next(&api.Placement{Preferred: "s1"}), `preferred server "s1" is already leader`)
	want(t, next(&api.Placement{Preferred: "s9"}), `preferred server "s9" not known`)
	want(t, next(&api.Placement{Tags: []string{"c"}}), "no replacement peer connected")
	want(t, next(&api.Placement{Cluster: "west"}), "no replacement peer connected")
}
