package lifecycle

import (
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// groupLog is the log of one leadership. It implements output.SharedLog.
type groupLog struct {
	cluster   *Cluster
	shard     *shard
	group     *engine.Group
	confirmed output.Round
	turn      uint64      // the last turn in which the stream has worked
	turnMark  engine.Mark // at the beginning of that turn
	// unsaved has the mark before each change of a consumer in memory whose catalog entry is not safe, oldest first.
	unsaved []engine.Mark
}

func (l *groupLog) Mark() output.Mark       { return output.Mark(l.group.Mark()) }
func (l *groupLog) Confirmed() output.Round { return l.confirmed }

func (l *groupLog) Safe() output.Mark {
	if len(l.unsaved) > 0 && l.shard.Engine().Err() == nil {
		return output.Mark(min(l.group.Safe(), l.unsaved[0]))
	}
	return output.Mark(l.group.Safe())
}

// Confirm implements output.SharedLog. The commit of an entry of this turn proves that the server was still the leader
// after it read the requests.
func (l *groupLog) Confirm() output.Round {
	if l.turn == l.shard.Leaders().Turn() && l.group.Mark() > l.turnMark {
		return 0
	}
	round, err := l.group.Raft().Confirm()
	if err != nil {
		return ^output.Round(0) // the leadership has ended, and Follow drops the output
	}
	return output.Round(round)
}

// Followers implements host.Followed.
func (l *groupLog) Followers() string {
	var names []string
	for _, f := range l.group.Raft().Status().Followers {
		name := l.cluster.serverName(f.Replica.Server())
		if !f.Reachable {
			name += " (offline)"
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// committedLog is the log of a follower, which holds only committed changes.
type committedLog struct{}

func (committedLog) Mark() output.Mark { return 0 }
func (committedLog) Safe() output.Mark { return 0 }

// groupJournal is the leader.Journal of a group. The engine turns the records into raft entries.
type groupJournal struct {
	*replica.Journal
	group   *engine.Group
	log     *groupLog
	barrier *output.Barrier

	lastSeq  store.Seq   // at the last call of DeliveryMark
	lastMark output.Mark // covers the record of lastSeq
}

func (j *groupJournal) Barrier() *output.Barrier { return j.barrier }
func (j *groupJournal) ReadMark() output.Mark    { return output.Mark(j.group.Mark()) }

func (j *groupJournal) DefineConsumer(e *replica.ConsumerEntry) (*engine.ConsumerAsset, error) {
	if replica.IsWatcher(&e.Config) {
		return j.DefineWatcher(e)
	}
	defer j.awaitCatalog(j.group.Mark(), &e.Config)
	return j.Journal.DefineConsumer(e)
}

func (j *groupJournal) RedefineConsumer(c *engine.ConsumerAsset, e *replica.ConsumerEntry) {
	defer j.awaitCatalog(j.group.Mark(), &e.Config)
	j.Journal.RedefineConsumer(c, e)
}

// awaitCatalog holds the output after a mark until the local log has the catalog entry of a durable consumer. Only that
// entry brings the consumer of an in-memory stream back after a restart of all servers.
func (j *groupJournal) awaitCatalog(before engine.Mark, cfg *api.ConsumerConfig) {
	l := j.log
	if !j.group.InMemory() || cfg.Durable == "" || cfg.Direct || l.shard.Engine().Err() != nil {
		return
	}
	l.unsaved = append(l.unsaved, before)
	l.shard.AfterSync(func() {
		l.unsaved = l.unsaved[1:]
		j.barrier.Release()
	})
}

// DeliveryMark makes a delivery wait for its own record, so that the next leader knows its count. A lazy delivery waits
// only for the newest message. After a leader change its consumer may step back.
func (j *groupJournal) DeliveryMark(lazy bool) output.Mark {
	if !lazy {
		return output.WholeTurn
	}
	if _, last := j.Messages().Bounds(); last != j.lastSeq {
		j.lastSeq, j.lastMark = last, j.ReadMark()
	}
	return j.lastMark
}

// Admit implements leader.Journal. A message also needs room on a majority of the replicas.
func (j *groupJournal) Admit() *api.Error {
	if j.PeersLackRoom() {
		return api.ErrInsufficientResources.Err()
	}
	return j.Journal.Admit()
}

// PeersLackRoom reports whether this server could store a message, and no majority could.
func (j *groupJournal) PeersLackRoom() bool {
	return j.group.Raft().LacksRoom() && !j.group.InMemory() && j.Journal.Admit() == nil
}
