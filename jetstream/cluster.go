package jetstream

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/seams/peers"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/control/metagroup"
	"peregrine/jetstream/internal/entry/forward"
	"peregrine/jetstream/internal/entry/producer"
	"peregrine/jetstream/internal/replication/catchup"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/internal/transport/admission"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

// member is the part of a server that exists only in a cluster.
type member struct {
	*peers.Cluster
	js        *JetStream
	identity  *bootstrap.File
	imported  *storedir.Member // nil unless the directory comes from a member of a nats-server cluster
	damaged   bool             // this start has found the commit log cut short or damaged
	position  reportedPosition
	fabric    *fabric.Fabric
	mover     *catchup.Mover
	view      *assignment.View
	host      *lifecycle.Cluster
	node      *metagroup.Node
	router    *forward.Router
	routing   stepper // runs the router
	producers *producer.Set

	metaGroup      *lifecycle.MetaGroup
	started        time.Time
	cache          reportCache
	routes         routeCheck
	busy           atomic.Bool // the server has been short of CPU in the last seconds
	rememberFailed atomic.Bool // the last call of rememberPeers has failed
}

// clusterOf returns nil for a single server.
func clusterOf(core Core) *peers.Cluster {
	if p, ok := core.(peers.Provider); ok {
		return p.Cluster()
	}
	return nil
}

var errImportedMember = errors.New("this folder was imported from a member of a JetStream cluster, and other members may have more. " +
	"Start the server with its cluster block, or take only this member's replicas with `peregrine store import --again --alone`; " +
	"nothing was changed")

// checkMembership refuses the directory of a member for a single server, and an outdated one. It returns whether the
// directory belongs to a cluster.
func checkMembership(disk vfs.FS, cluster *peers.Cluster) (known bool, err error) {
	id, err := bootstrap.Read(disk)
	if err == nil && id.Cluster != 0 && cluster == nil {
		err = bootstrap.ErrMember
	}
	if err == nil && cluster == nil {
		if _, absent := disk.Stat(storedir.MemberName); absent == nil {
			err = errImportedMember
		}
	}
	if err == nil {
		err = bootstrap.CheckOutdated(disk, &id)
	}
	return id.Cluster != 0, err
}

// newMember counts this start in the identity of the directory, and prepares the fabric. The engine is open and has not
// started.
func (js *JetStream) newMember(cluster *peers.Cluster, disk vfs.FS, report *engine.Report) (*member, error) {
	imported, err := storedir.ReadMember(disk)
	if err != nil {
		return nil, err
	}
	file, err := bootstrap.Open(disk, report.Fresh, js.run.Random)
	if err != nil {
		return nil, err
	}
	m := &member{Cluster: cluster, js: js, identity: file, imported: imported, started: js.env.Time()}
	m.damaged = len(report.Log.Damages) > 0 || len(report.Log.Quarantined) > 0
	id := file.Identity()
	log := js.engine.Log()
	shards := js.engine.Shards()
	if err := m.position.open(file, uint64(max(log.Synced(), log.Oldest()))); err != nil {
		return nil, err
	}
	m.fabric, err = fabric.New(fabric.Options{
		Network: cluster.Network, Name: js.options.ServerName, Cluster: id.Cluster, Shards: len(shards), Known: id.Known,
		Identity: raft.Identity{Server: id.Server, Start: id.Start, Run: js.run.Random() | 1, Position: m.position.opened},
		Raft:     js.raftOptions(), Sizes: js.raftOptions, Memory: js.budget.Tree(),
		Clock: js.run.monotonic, After: js.run.After,
		Ring:     func(shard int) { shards[shard].Ring() },
		Synced:   func() uint64 { return m.position.limit(uint64(log.Synced())) },
		Progress: js.engine.Progress,
		Remember: func() { js.run.Go(m.rememberPeers) },
		Suspect:  cluster.Suspect,
		Stuck:    m.noteStuck,
		Beat:     m.watchSlowness(),
		Outdated: func(err error) { js.run.Go(func() { m.outdated(err) }) },
	})
	if err != nil {
		return nil, err
	}
	m.fabric.Watch(m.noteAcceptance)
	m.view = assignment.NewView(id.Server)
	m.view.Memory.Attach(js.budget.Pool(memory.Streams))
	js.health.OnFailure = func() { js.run.Go(m.standAside) }
	m.mover = catchup.New(catchup.Options{Fabric: m.fabric, Shards: shards, Clock: js.run.monotonic, Log: js.env.Log,
		OutstandingBytes: js.options.CatchUpBytes, MemoryBytes: js.options.heap / 16, Budget: js.budget.Tree()})
	return m, nil
}

// start connects the parts of a member, and lets it talk to its peers. The shards run. stored has the streams of earlier runs.
func (m *member) start(stored []*replica.Stored) {
	js := m.js
	view := m.view
	writes := watermarks.New(view.Stream, js.run.monotonic)
	m.Writes = writes
	leaders := m.startPublishing(writes)
	m.host = lifecycle.NewCluster(lifecycle.Config{
		Shards: js.shards, Directory: js.directory, View: view, Writes: writes, Receivers: js.front, Peer: m.fabric.Peer,
		SendSnapshot: m.mover.Send, Place: m.fabric.Place, Network: m.fabric, BalanceDelay: m.BalanceDelay, SystemAccount: m.SystemAccount,
		Stopped:  func(id assignment.ID, reason string) { m.node.SetStopped(id, reason) },
		Numbered: leaders,
	}, stored)
	m.metaGroup = m.host.MetaGroup()
	m.node = metagroup.New(metagroup.Config{
		Env: js.env, Clock: js.run.monotonic, Do: js.controller.Do, Network: m.fabric, Cluster: m.Cluster, File: m.identity, View: view,
		PreexistingStreams: m.host, Imported: m.imported, Reserve: js.controller.Reserve, Advise: js.controller.Advise,
		Group: m.metaGroup, Host: m.host, LoadAccount: m.LoadAccount, UniqueTag: js.options.UniqueTag, DiskFull: js.engine.DiskFull,
		Refused:        js.budget.Refused,
		Overfull:       func() bool { return js.budget.Status().Overfull },
		Linked:         m.host.Linked,
		ReachChanged:   m.host.Reconsider,
		AccountChanged: m.producers.AccountChanged,
		MaxHAAssets:    func() int { return int(js.maxHAAssets.Load()) },
	})
	js.controller.Attach(js.shards, js.front, nil)
	js.controller.Join(m.node)
	m.fabric.Handle(peers.PartMeta, m.node)
	m.fabric.Watch(m.node.PeerChanged)
	m.fabric.Watch(m.host.PeerChanged)
	m.fabric.Handle(peers.PartRepair, m.host.Repairer())
	m.node.Notify(m.producers.Changed)
	m.startRouter(view, writes)
	m.Drain = m.drain
	m.Avoid = func(accounts []string) { m.node.Avoid(accounts, m.host.Reconsider) }
	m.fabric.Start()
	m.node.Start()
	m.node.WatchSlowness(m.host.ResumeBalancing)
}

func (m *member) admission() admission.Config {
	return admission.Config{Env: m.js.env, Clock: m.js.run.monotonic, Network: m.fabric, Streams: m.view, NearlyFull: &machine.NearlyFull}
}

// startRouter connects the part that forwards requests to their leaders.
func (m *member) startRouter(view *assignment.View, writes *watermarks.Table) {
	js := m.js
	m.router = js.front.Join(forward.Config{
		Env: js.env, Clock: js.run.monotonic, Network: m.fabric, View: view, Sync: m.node.Sync, Current: m.currentOn,
		RoundTrip: m.fabric.RoundTrip,
		Changed:   writes.Changed,
		Prepare:   func(c *call.Call) bool { return c.Prepare(js.health) },
		Wake:      func() { m.routing.wake() }, RequestsMax: js.options.RequestsMax, BytesMax: js.requestBytes(), Memory: js.budget.Tree(),
	}, js.directory, m.LoadAccount)
	m.routing = js.run.newStepper(m.router.Step)
	m.node.Notify(m.router.Notify)
	m.fabric.Handle(peers.PartForward, m.router)
}

// drain implements peers.Cluster.Drain.
func (m *member) drain(patience time.Duration, stopping bool) {
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	if stopping {
		m.js.uploader.AnnounceStop()
	}
	m.node.Drain()
	m.host.Drain(stopping, finish)
	stop := m.js.run.After(patience, finish)
	defer stop()
	m.js.run.Wait(done)
}

// raftOptions returns the sizes of each shard. The windows and the unapplied entries may each take a sixteenth of the heap. They do not
// follow the free memory, because a shorter window would cause snapshots under load. A driver may shrink them.
func (js *JetStream) raftOptions() raft.Options {
	share := max(js.budget.Tree().Heap()/16/int64(js.options.Shards), js.budget.ShardFloor(1<<20))
	o := raft.Options{WindowBytes: int(min(share, 32<<20)), ShardBytes: int(min(share, 64<<20)), First: assignment.MetaGroup}
	if d, ok := js.run.(driven); ok {
		d.AdjustRaft(&o)
	}
	return o
}

// update stores a change of the identity, unless JetStream is closed.
func (m *member) update(change func(*bootstrap.Identity)) error {
	if _, err := m.identity.Update(change); !errors.Is(err, fs.ErrClosed) {
		return err
	}
	return nil
}

// rememberPeers stores how far the data directories of the peers have come, so that an older copy of one is refused.
func (m *member) rememberPeers() {
	m.releasePosition()
	err := m.update(func(id *bootstrap.Identity) { id.Known = m.fabric.Known() })
	if failed := m.rememberFailed.Swap(err != nil); err != nil && !failed {
		m.js.env.Log.Warnf("JetStream cannot %v", err)
	}
	m.fabric.Remembered(err == nil)
}

// outdated handles a data directory that is older than a peer remembers. The fabric has left all groups. With another
// server id, no later start can use the old replicas. JetStream restarts by itself only if damage explains the age. A sound
// directory may be the wrong volume, and its streams with one replica would reuse acknowledged sequences.
func (m *member) outdated(reason error) {
	advice := "JetStream restarts, and copies its replicas from the other servers"
	restart := m.Restart
	err := m.update(func(id *bootstrap.Identity) {
		id.Renew(m.js.run.Random)
		id.Outdated = !m.damaged
	})
	if err != nil {
		advice = fmt.Sprintf("give this server an empty store_dir (cannot %v)", err)
		restart = nil
	} else if !m.damaged {
		advice = bootstrap.OutdatedAdvice
		restart = nil
	} else if restart == nil {
		advice = "restart this server, which then copies its replicas from the other servers"
	}
	m.js.health.Outdated(fmt.Errorf("the data directory is outdated, perhaps it comes from a backup (%w); %s", reason, advice))
	if restart != nil {
		restart()
	}
}

// standAside makes a server that can store nothing a server without JetStream: its peers count it as down, and answer
// the requests of its clients.
func (m *member) standAside() {
	m.fabric.Stop()
	m.js.controller.LeaveAPI()
}

// close ends the heartbeats. The identity does not change afterwards. m may be nil.
func (m *member) close() {
	if m == nil {
		return
	}
	m.node.Stop()
	m.router.Stop()
	m.routing.stop()
	m.fabric.Stop()
	m.rememberPeers()
	m.identity.Close()
}

// started is the origin of the monotonic clock. It is a full second of the wall clock. So servers with synchronized clocks
// send their heartbeats at the same time, and an idle server wakes up once for all of them.
var started = func(now time.Time) time.Time { return now.Add(-time.Duration(now.Nanosecond())) }(time.Now())

func (native) monotonic() time.Duration { return time.Since(started) }

func (d driven) monotonic() time.Duration {
	return d.Monotonic()
}
