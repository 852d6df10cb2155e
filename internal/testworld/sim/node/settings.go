package node

import (
	"cmp"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// Settings describe a machine and its server. Sizes are in bytes. They are far below the defaults,
// so that a few thousand messages fill segments, blocks, caches and queues.
type Settings struct {
	Remote                 bool   // the machine is in a second cluster, behind a gateway
	Site                   string // names any further cluster, instead of Remote
	Leaf                   bool   // that cluster extends the domain of the others
	Name                   string // of the server; "": n1, n2 and so on
	Domain                 string // of JetStream; a Line needs one on both sides
	Servers                int    // in the cluster; 1: no cluster
	Window, Uncommitted    int    // entries that a shard keeps for followers; that a group may have unapplied
	LaneBytes              int    // that wait for a peer
	EntryLanes, RaftInbox  int    // connections for entries; memory of entries that wait for the shards; 0: each node draws its own
	SyncInterval           time.Duration
	WriteTime              time.Duration // of a cloud volume, see volume; 0: the disk is local
	BalanceDelay           time.Duration // 0: leaders stay where they are
	Loops, Shards, Workers int
	Cipher                 store.Cipher
	BufferedMsgs           int64
	Segment, LogSegments   int64 // size of a segment of the log; number of segments at which it is full
	Block, Chunk, Cache    int   // of streams that were opened from disk
	Direct                 int   // size from which a message of such a stream skips the log
	Memory                 int64 // for streams in files
	MemoryLimit            int64 // of the process; 0: 128 MiB
	Roomy                  bool  // the disk has room for direct writes, unless another program fills it
	// Pending, ReplicatedPending and Definitions limit the state of a stream's consumers. 0 keeps the limit of a real server.
	Pending, ReplicatedPending, Definitions int
	// Level returns the feature level that a server announces in its next start. nil: the latest one.
	Level func(server string) peers.Level
	// Unnumbered makes the servers capture no messages, so that all of them find their leader by interest, as those of a hub do.
	Unnumbered bool
	// CreditDivisor shrinks the credit and the queues of numbered publishes. 0 is 1.
	CreditDivisor int64
	Repository    *Repository // of the continuous backup; nil: there is none
	Tags          []string    // for placement
}

// Draw returns random settings.
func Draw(r virtual.Random, servers int) Settings {
	logSizes := []int64{3, 8, 64}
	if servers > 1 {
		logSizes = []int64{3, 16, 64, 64, 64} // a full log counts as a fault of a cluster
	}
	segments := []int64{32 << 10, 64 << 10, 256 << 10}
	if servers > 1 {
		segments = []int64{32 << 10, 32 << 10, 64 << 10}
	}
	return Settings{
		Servers:      servers,
		SyncInterval: virtual.Pick(r, 0, 0, 0, 20*time.Millisecond, 2*time.Second),
		Loops:        r.Between(1, 3),
		Shards:       r.Between(1, 3),
		Workers:      virtual.Pick(r, 1, 2, 4),
		Cipher:       virtual.Pick(r, store.NoCipher, store.NoCipher, store.NoCipher, store.AES, store.ChaCha),
		BufferedMsgs: virtual.Pick[int64](r, 8, 64, 100_000),
		Segment:      virtual.Pick(r, segments...),
		LogSegments:  virtual.Pick(r, logSizes...),
		Block:        virtual.Pick(r, 8<<10, 64<<10, 0),
		Chunk:        virtual.Pick(r, 2<<10, 16<<10, 0),
		Cache:        virtual.Pick(r, 1, 32<<10, 0),
		Direct:       virtual.Pick(r, 4<<10, 0, 0),
		Memory:       virtual.Pick[int64](r, 2<<20, 64<<20),
		LaneBytes:    virtual.Pick(r, 32<<10, 1<<20, 8<<20),
		Window:       virtual.Pick(r, 2<<10, 8<<10, 32<<10, 1<<20),
		Uncommitted:  virtual.Pick(r, 16<<10, 4<<20),
	}
}

// WriteDirectly lets messages and entries skip the log from a size on.
func (s *Settings) WriteDirectly(from int) {
	s.Roomy = true
	s.Cipher = store.NoCipher
	s.Direct = from
}

// Plants put faults into a server, to prove that the checks find them. All are optional.
type Plants struct {
	// Engine changes the options of the engine.
	Engine func(*engine.Options)
	// App replaces the application of a shard.
	App func(engine.App) engine.App
	// SkipCall makes the disk report success for a call that it has not executed.
	SkipCall func(simfs.Call) bool
	// Read replaces the messages that a loop has read from a client.
	Read func([]Message) []Message
}

const (
	diskBytes    = 256 << 20
	roomyBytes   = 1 << 30 // more, see Settings.Roomy
	reserveBytes = 256 << 10
	spareBytes   = 128 << 10
)

// These are the names of the clusters.
const (
	HomeCluster   = "C"
	RemoteCluster = "D"
)

func (s *Settings) cluster() string {
	if s.Site != "" {
		return s.Site
	}

	if s.Remote {
		return RemoteCluster
	}
	return HomeCluster
}

// options returns the configuration of the server.
func (s *Settings) options(name string) jetstream.Options {
	o := jetstream.Options{
		Dir: "/" + name, ServerName: name, ServerID: name, Version: "2.15.4", Strict: true,
		MaxMemory: 64 << 20, MaxStorage: 128 << 20, MemoryLimit: cmp.Or(s.MemoryLimit, 128<<20), MaxPayload: 1 << 20, MaxPending: 64 << 20,
		SyncInterval: s.SyncInterval, Shards: s.Shards, BufferedMsgs: s.BufferedMsgs, Domain: s.Domain,
	}
	if s.Servers > 1 {
		o.ClusterName = s.cluster()
	}
	if s.Cipher != store.NoCipher {
		o.Cipher = s.Cipher
		o.Key = "the key of " + name
	}
	return o
}

// shrink applies the sizes to the options of the engine.
func (s *Settings) shrink(o *engine.Options) {
	o.Workers = s.Workers
	o.DiskReserve = reserveBytes
	o.SpareBytes = spareBytes
	o.ScrubRest = 8 * time.Second
	o.Memory = func() int64 { return s.Memory }
	log := &o.Log
	log.SegmentBytesMin = s.Segment
	log.SegmentBytesMax = 2 * s.Segment
	log.QueueBytes = int(s.Segment)
	log.LiveBytesMax = s.LogSegments * s.Segment
	log.PressureBytes = s.LogSegments * s.Segment / 2
	stream := o.Stream
	o.Stream = func(id engine.ID, meta []byte) engine.StreamOptions {
		so := stream(id, meta)
		so.Options.BlockBytes, so.Options.ChunkBytes = s.Block, s.Chunk
		so.FlushBytes = 2 * s.Chunk
		so.CacheBytes = s.Cache
		so.DirectBytes = s.Direct
		return so
	}
}
