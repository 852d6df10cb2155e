package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/natssessions"
	"peregrine/jetstream/api"
)

// A client check shows the present clients of a side. The checks here show a client that has come and gone. They fail with errInUse.

// unusedCopies is unchangedCopies with a client check.
func (s *side) unusedCopies(recorded map[string]recordedCopy) (map[string]*stream, error) {
	streams, err := s.unchangedCopies(recorded)
	return streams, s.checkNoClients(err)
}

// unchangedCopies returns the recorded streams that the target has.
func (s *side) unchangedCopies(recorded map[string]recordedCopy) (map[string]*stream, error) {
	recorded = maps.Clone(recorded)
	for name, was := range recorded {
		was.Leader = "" // a server of the target may have the same name
		recorded[name] = was
	}
	streams, err := s.streams(func(name string) bool {
		_, found := recorded[name]
		return found
	})
	if err == nil {
		err = s.checkNotGrown(streams, recorded)
	}
	return streams, err
}

// checkNoClients adds a client check to the result of another check, also if that check got no answer.
func (s *side) checkNoClients(earlier error) error {
	if errors.Is(earlier, errInUse) {
		return earlier
	}
	f, err := newClientCheck(s, accountConnections, nil)
	if err == nil {
		err = f.check()
	}
	return cmp.Or(err, earlier)
}

// checkSourceUnchanged looks for each change since the cut that needs a client.
func (s *side) checkSourceUnchanged(wanted func(string) bool, recorded map[string]recordedCopy) error {
	streams, err := s.streams(wanted)
	if err != nil {
		return err
	}
	if err := s.checkNotGrown(streams, recorded); err != nil {
		return err
	}
	return inParallel(slices.Collect(maps.Keys(recorded)), lightWorkers, func(name string) error {
		st := streams[name]
		was := recorded[name]
		if was.Config == "" || !wanted(name) {
			return nil
		}
		if st != nil && (st.State.Consumers > 0 || len(was.Consumers) > 0) {
			if err := s.listConsumers(st); err != nil {
				return err
			}
		}
		if use := was.findUse(st); use != "" {
			return fmt.Errorf("the %s %w: %s: %s", s.name, errInUse, name, use)
		}
		return nil
	})
}

func (s *side) checkNotGrown(streams map[string]*stream, recorded map[string]recordedCopy) (err error) {
	var grown []string
	for name, st := range streams {
		was, known := recorded[name]
		used, unread := s.hasGrown(st, was)
		if used || !known {
			grown = append(grown, name)
		}
		err = cmp.Or(err, unread)
	}
	if len(grown) > 0 {
		return fmt.Errorf("the %s %w: it has new messages in %s", s.name, errInUse, some(grown))
	}
	return err
}

// hasGrown reports whether a client has published to a stream since the record.
func (s *side) hasGrown(st *stream, was recordedCopy) (bool, error) {
	switch {
	case st.State.LastSeq <= was.LastSeq:
		return false, nil
	case !was.ServerWrites:
	case slices.Contains(natssessions.Converted, st.Config.Name):
		return usedByMQTT(&st.StreamInfo), nil
	case !slices.ContainsFunc(st.Config.Subjects, func(subject string) bool { return !isEvent(subject) }):
		return false, nil
	}
	var explained uint64
	err := s.read(st.Config.Name, was.LastSeq+1, st.State.LastSeq, func(m *api.StoredMsg) error {
		if (was.ServerWrites && st.isFromServer(m)) || was.wasInFlight(st, m) {
			explained++
			return nil
		}
		return errInUse
	})
	if !was.ServerWrites { // a message that is gone or unreadable counts as a client's
		return explained < st.State.LastSeq-was.LastSeq, nil
	}
	if errors.Is(err, errInUse) {
		return true, nil
	}
	return false, err
}

// isFromServer recognizes events, and the messages of sources, schedules, delete markers, republishing streams and push consumers.
func (st *stream) isFromServer(m *api.StoredMsg) bool {
	if st.Config.SubjectTransform == nil && !st.listensTo(m.Subject) { // a delivery keeps its original subject
		return true
	}
	for _, name := range []string{"Nats-Stream-Source", "Nats-Scheduler", "Nats-Marker-Reason", "Nats-Stream"} {
		if len(codec.HeaderGet(m.Header, name)) > 0 {
			return true
		}
	}
	return isEvent(m.Subject) || bytes.HasPrefix(m.Data, []byte(`{"type":"io.nats.`))
}
