package salvage

import (
	"errors"

	"peregrine/internal/base/machine"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Replica is the local replica of the stream.
type Replica interface {
	repair.Peers
	Assignment() *assignment.Stream
	// BestRetired returns the retired replica with the newest message, or nil.
	BestRetired() (source Retired, last store.Seq)
	// ForgetIDs is the method of the replica's engine.Group.
	ForgetIDs()
}

// Retired is a replica that was replaced, and whose files are still kept.
type Retired interface {
	// Run and Load are those of store.Messages, and Reach is that of engine.Group.
	Run(from store.Seq) (first, last store.Seq, lost bool)
	Load(store.Seq, *store.Message) error
	Reach() engine.Reach
	Consumers(port.Runtime) []replica.StoredConsumer
}

// RetiredOf returns the stream of a retired group as a Retired. It returns nil for nil.
func RetiredOf(asset *engine.StreamAsset) Retired {
	if asset == nil {
		return nil
	}
	return retired{asset.Messages, asset}
}

type retired struct {
	*store.Messages
	asset *engine.StreamAsset
}

func (r retired) Reach() engine.Reach { return r.asset.Group().Reach() }

func (r retired) Consumers(rt port.Runtime) []replica.StoredConsumer {
	return replica.ReadConsumers(r.asset, rt)
}

// Salvage is the work of one leadership.
type Salvage struct {
	stream  *host.Stream
	shard   *host.Shard
	replica Replica
	epoch   host.Epoch
	proceed func(error)

	salvagedTo store.Seq    // the last sequence that was dealt with
	gathering  *gathering   // may be nil
	pause      timers.Timer // after a message was unavailable
}

// New returns a salvage for the current epoch of a stream. proceed runs as a task when Step can continue, or after an error.
func New(st *host.Stream, r Replica, proceed func(error)) *Salvage {
	s := &Salvage{stream: st, shard: st.Shard(), replica: r, epoch: st.Epoch(), proceed: proceed}
	s.pause = timers.New(s)
	return s
}

// Step does a part of the work, in a task of the leader. It returns true when the stream has all that can be read.
func (s *Salvage) Step() (complete bool, err error) {
	if s.gathering != nil {
		return false, nil
	}
	complete, err = s.copyRange()
	if mayPass(err) {
		s.stream.ArmIn(&s.pause, repair.Retry)
		return false, nil
	}
	if err == nil && !complete && s.gathering == nil {
		s.stream.Do(func() { s.proceed(nil) })
	}
	return complete, err
}

// mayPass reports whether a read is worth retrying. A failing device counts as damage here: it is a reason for a salvage.
func mayPass(err error) bool {
	return errors.Is(err, store.ErrUnavailable) && !machine.IsIOFailure(err)
}

// Fire implements timers.Owner.
func (s *Salvage) Fire() (more bool) {
	s.stream.Do(func() { s.proceed(nil) })
	return false
}

// Title implements timers.Owner.
func (s *Salvage) Title() string { return s.stream.Title() }

// These bound one task of a salvage, which reads the disk on the shard.
const (
	salvageMessages = 256
	salvageBytes    = 1 << 20
)

// copyRange copies the next range, or begins to gather it.
func (s *Salvage) copyRange() (complete bool, err error) {
	source, own := s.replica.BestRetired()
	if source == nil {
		return true, nil
	}
	st := s.stream
	last := max(own, store.Seq(s.replica.Assignment().SalvageTo))
	_, copied := st.Asset().Messages.Bounds()
	s.salvagedTo = max(s.salvagedTo, copied)
	var read [1]store.Message
	for n, bytes := 0, 0; s.salvagedTo < last; n++ {
		if n == salvageMessages || bytes >= salvageBytes {
			return false, nil
		}
		switch seq, end, lost := source.Run(s.salvagedTo + 1); {
		case s.salvagedTo >= own:
			s.gather(s.salvagedTo+1, last)
			return false, nil
		case seq == 0:
			s.salvagedTo = own
		case lost:
			s.gather(seq, end)
			return false, nil
		default:
			if err := source.Load(seq, &read[0]); mayPass(err) {
				return false, err
			} else if err != nil {
				s.gather(seq, lastUnreadable(source, seq, min(end, seq+salvageMessages)))
				return false, nil
			}
			if err := st.Journal().RestoreMessages(s.replica.Assignment().Config, read[:], s.shard.Wall()); err != nil {
				return false, err
			}
			s.salvagedTo = seq
			bytes += len(read[0].Payload)
		}
	}
	return true, s.finish(source, last)
}

// lastUnreadable returns the end of the unreadable messages that begin at seq, but at most limit.
func lastUnreadable(source Retired, seq, limit store.Seq) store.Seq {
	for ; seq < limit; seq++ {
		if err := source.Load(seq+1, new(store.Message)); err == nil || mayPass(err) {
			break
		}
	}
	return seq
}

// finish keeps the sequences of lost messages from being used again, and copies the consumers.
func (s *Salvage) finish(source Retired, last store.Seq) error {
	st := s.stream
	env := s.shard.Env()
	if _, copied := st.Asset().Messages.Bounds(); copied < last {
		if err := st.Asset().Messages.Skip(last, s.shard.Wall()); err != nil {
			return err
		}
	}
	s.replica.ForgetIDs()
	consumers := 0
	for _, c := range source.Consumers(env) {
		if c.Err != nil {
			continue
		}
		asset, err := st.Journal().DefineConsumer(c.Entry)
		if err == nil {
			err = asset.State.Replace(salvagedState(c.Asset.State, source.Reach().Gaps))
		}
		if err != nil {
			return err
		}
		consumers++
	}
	has, _ := st.Asset().Messages.Held()
	env.Log.Warnf("JetStream %s goes on with %d messages from its damaged replicas, and with %d consumers", s.stream.Title(), has, consumers)
	return nil
}

// salvagedState returns the state of a consumer. Missing entries may have had deliveries that are still pending, so the
// consumer then returns to its ack floor.
func salvagedState(old *store.ConsumerState, gaps bool) *store.ConsumerChange {
	state := old.Whole()
	if gaps {
		state = consumer.Rewound(state)
	}
	return &state
}
