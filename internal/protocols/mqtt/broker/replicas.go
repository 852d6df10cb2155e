package broker

import (
	"errors"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/api"
)

// scaler adds replicas to the streams until they have Settings.Replicas, or else as many as JetStream can place, up to
// defaultReplicas. It removes none, so servers with different settings do not undo each other's changes.
type scaler struct {
	*env
	broker  *Broker
	streams *streams

	replicas map[string]int // of each stream, when it was last seen
	dueAt    int64          // of the next review; 0: never
	backoff  time.Duration  // after a review that has not reached its number
	busy     bool           // a review waits for answers
	warned   int            // the number that the log says is out of reach
}

const defaultReplicas = 3

// The time between two reviews of streams with too few replicas.
const (
	scaleDelayMin, scaleDelayMax = time.Second, time.Minute
	// probeDelay applies while the streams are on another server that is no member of a Peregrine cluster.
	probeDelay = time.Hour
)

// firstReplicas returns the number of replicas that the first attempt to create a stream asks for.
func (s *Settings) firstReplicas() int {
	if s.Replicas == 0 && s.Members != nil && s.Replicated {
		return defaultReplicas
	}
	return max(s.Replicas, 1)
}

// wantedReplicas returns the number of replicas that the streams should have at present.
func (s *Settings) wantedReplicas() int {
	switch {
	case s.Replicas > 0:
		return s.Replicas
	case s.Members == nil:
		return defaultReplicas
	}
	return min(s.Members(), defaultReplicas)
}

// tooManyReplicas reports whether JetStream has refused a stream that it may accept with fewer replicas.
func tooManyReplicas(err error) bool {
	return errors.Is(err, api.ErrClusterNoPeers) || errors.Is(err, api.ErrNoLimits)
}

// note takes the description of a stream.
func (sc *scaler) note(info *streamInfo) {
	if sc.replicas == nil {
		sc.replicas = make(map[string]int)
	}
	sc.replicas[info.Config.Name] = info.Config.Replicas
}

// restart schedules a review, because the streams or the settings may have changed.
func (sc *scaler) restart() {
	sc.dueAt = sc.now.Nanos
	sc.backoff = 0
}

// below returns the streams with fewer than n replicas.
func (sc *scaler) below(n int) []string {
	names := []string{sc.streams.sessions.name, sc.streams.messages.name, retainedStream}
	return slices.DeleteFunc(names, func(name string) bool { return max(sc.replicas[name], 1) >= n })
}

func (sc *scaler) tick() {
	if sc.dueAt == 0 || sc.dueAt > sc.now.Nanos {
		return
	}
	sc.dueAt = 0
	set := sc.settings
	if !sc.streams.ready || sc.broker.leaving {
		return
	}
	want := set.wantedReplicas()
	names := sc.below(want)
	switch {
	case sc.busy, len(names) == 0 && len(sc.below(set.firstReplicas())) > 0: // the cluster may grow
		sc.dueAt = sc.now.Nanos + int64(scaleDelayMin)
	case len(names) == 0:
	case set.Replicas == 0 && set.Members == nil:
		sc.busy = true
		sc.probe(func() { sc.scale(names, want) })
	default:
		sc.busy = true
		sc.scale(names, want)
	}
}

// probe calls then if the streams are in a cluster of Peregrine. The replicas of nats-server answer direct gets with outdated data.
//
// No answer of the API names the product. So probe asks for a stream that no server can place, with a value for readsKey that only
// Peregrine checks.
func (sc *scaler) probe(then func()) {
	const name = "$MQTT_probe"
	c := &api.StreamConfig{
		Name: name, Storage: api.StorageFile, Replicas: defaultReplicas,
		Placement: &api.Placement{Tags: []string{name}}, Metadata: map[string]string{readsKey: name},
	}
	sc.streams.describe("CREATE."+name, c, func(_ *streamInfo, err error) {
		switch {
		case !refused(err):
			sc.retry()
		case strings.Contains(err.Error(), readsKey):
			then()
		default:
			sc.busy = false
			sc.dueAt = earlier(sc.dueAt, sc.now.Nanos+int64(probeDelay))
		}
	})
}

// scale updates the streams one after the other, and then ends the review.
func (sc *scaler) scale(names []string, want int) {
	if len(names) == 0 {
		sc.retry()
		return
	}
	next := func() { sc.scale(names[1:], want) }
	sc.streams.describe("INFO."+names[0], nil, func(info *streamInfo, err error) {
		if err != nil {
			sc.retry()
			return
		}
		sc.update(info.Config.Name, info.wholeConfig(), want, next)
	})
}

// update asks for n replicas, and for fewer if JetStream cannot place them.
func (sc *scaler) update(name string, config map[string]any, n int, then func()) {
	had := sc.replicas[name]
	if n <= had {
		then()
		return
	}
	config["num_replicas"] = n
	sc.streams.describe("UPDATE."+name, config, func(_ *streamInfo, err error) {
		if err == nil {
			sc.host.Noticef("MQTT in account %q: stream %s is scaled from %d to %d replicas", sc.settings.Account, name, had, n)
			then()
			return
		}
		if refused(err) && n > sc.warned {
			sc.warned = n
			sc.host.Warnf("MQTT in account %q: unable to scale stream %s from %d to %d replicas: %v; add servers, or set stream_replicas",
				sc.settings.Account, name, had, n, err)
		}
		if tooManyReplicas(err) {
			sc.update(name, config, n-1, then)
		} else {
			then()
		}
	})
}

// retry ends a review. The next one finds out whether replicas are still missing.
func (sc *scaler) retry() {
	sc.busy = false
	sc.backoff = min(max(2*sc.backoff, scaleDelayMin), scaleDelayMax)
	sc.dueAt = earlier(sc.dueAt, sc.now.Nanos+int64(sc.backoff))
}
