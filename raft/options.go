package raft

import (
	"cmp"
	"fmt"
	"time"
)

// An Identity describes one run of a server. Its Liveness and all its shards get the same value.
type Identity struct {
	Server ServerID
	// Start counts the openings of the data directory, from 1. The new value must be durable before it is used here.
	Start uint64
	// Run is a random number other than 0.
	Run uint64
	// Position is the end of the commit log when it was opened, see Liveness.Progress.
	Position uint64
}

// Options configures a Shard. Sizes and times that are 0 get their defaults.
type Options struct {
	Identity  Identity
	Transport Transport
	// Seed determines the delays of campaigns.
	Seed uint64
	// Heartbeat is the time between two ticks of a busy leader, and the unit of all delays of campaigns. It
	// should exceed the round trip to the other servers. The default is 100 ms.
	Heartbeat time.Duration
	// Exchange is the time between two steps of the slow exchange. The default is 1 s.
	Exchange time.Duration
	// WindowBytes bounds the applied entries that the shard keeps for members that lag. When it is reached, the
	// longest tails of the logs are cut, and their members get snapshots. The default is 32 MiB.
	WindowBytes int
	// GroupBytes is the size of a group's unapplied entries at which MayPropose returns ErrBusy. It also
	// bounds the entries in flight to one member. The default is 4 MiB.
	GroupBytes int
	// ShardBytes is the size of all unapplied entries at which MayPropose returns ErrBusy for each group that
	// has some. Groups without a leader do not count. The default is 64 MiB.
	ShardBytes int
	// StepBytes is the size of the entries that one Step applies before it yields. Each replica still applies one
	// entry. The default is 1 MiB.
	StepBytes int
	// First is a group whose campaigns never wait for those of other groups. 0 is none.
	First GroupID
}

const (
	defaultHeartbeat = 100 * time.Millisecond

	// electionTicks is the time for which a leader waits for the servers of a quorum. It also limits a transfer.
	electionTicks = 10
	// stalledTicksMax is the time after which a snapshot no longer waits for the commit of a quorum that is up.
	stalledTicksMax = 30 * electionTicks
	// appendBytes is the size of the entries in one append, unless its first entry is larger.
	appendBytes = 1 << 20
	// appendsInFlight bounds the appends to one member that have no answer yet.
	appendsInFlight = 256
	// heldMax is the number of writes with waiting answers at which a replica drops incoming messages.
	heldMax = 4096
	// exchangeReplicas is the number of replicas that one step of the slow exchange visits.
	exchangeReplicas = 1024
)

func (o Options) withDefaults() Options {
	o.Heartbeat = cmp.Or(o.Heartbeat, defaultHeartbeat)
	o.Exchange = cmp.Or(o.Exchange, time.Second)
	o.WindowBytes = cmp.Or(o.WindowBytes, 32<<20)
	o.GroupBytes = cmp.Or(o.GroupBytes, 4<<20)
	o.ShardBytes = cmp.Or(o.ShardBytes, 64<<20)
	o.StepBytes = cmp.Or(o.StepBytes, 1<<20)
	return o
}

func (o Options) check() error {
	if min(o.Heartbeat, o.Exchange) < 0 || min(o.WindowBytes, o.GroupBytes, o.ShardBytes, o.StepBytes) < 0 {
		return fmt.Errorf("%w: a negative size or time", ErrInvalid)
	}
	return o.Identity.check(o.Transport)
}

func (id Identity) check(t Transport) error {
	if !id.Server.Valid() || id.Start == 0 || id.Run == 0 || t == nil {
		return fmt.Errorf("%w: server id, start, run and transport are required", ErrInvalid)
	}
	return nil
}
