package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nuid"

	"peregrine/internal/formats/natsstate"
	"peregrine/internal/protocols/mqtt/natssessions"
	"peregrine/jetstream/api"
)

// review looks at a stream that the target serves already, and deletes it unless it is known to be equal.
func (c *streamCopy) review() error {
	if err := c.checkDistinct(); err != nil {
		return err
	}
	target, err := c.to.stream(c.name)
	if errors.Is(err, api.ErrStreamNotFound) {
		c.served = false
		return nil
	}
	if err != nil {
		return err
	}
	if !c.copied && !c.source.listed {
		if err := c.from.listConsumers(c.source); err != nil {
			return err
		}
	}
	found := c.compareInfo(c.source, target)
	if !c.copied { // this run does not know what an earlier one has copied, or what has happened since
		found.differences = slices.Concat(found.differences, found.remarks, found.doubts, c.source.hiddenState())
		// Only this time identifies an earlier copy. nats-server does not preserve it, so no earlier copy is trusted there.
		same(&found.differences, "time of creation", c.source.Created.UTC(), target.Created.UTC())
	}
	if len(found.differences) == 0 {
		return nil
	}
	if !c.Replace {
		use, err := c.findUse(target)
		if err != nil {
			return err
		}
		if use != "" {
			return fmt.Errorf("the target has a different stream of this name: %s. --replace deletes that stream", use)
		}
	}
	c.note("%s: replacing the stream of the target (%s)", c.name, found.differences[0])
	if err := c.to.ask("STREAM.DELETE."+c.name, nil, nil); err != nil && !errors.Is(err, api.ErrStreamNotFound) {
		return err
	}
	c.served = false
	return nil
}

// hiddenState names the consumers whose info does not show all of their state.
func (st *stream) hiddenState() (names []string) {
	for _, c := range st.consumers {
		holdsSpent := st.State.Msgs > 0 && c.Delivered.Consumer > 0 && natsstate.HoldsSpent(&st.Config, c.Config)
		if c.NumAckPending > 0 || c.NumDeferred > 0 || holdsSpent || hasOwnState(c.Config) {
			names = append(names, fmt.Sprintf("the unacknowledged messages of the consumer %q may have changed", c.Name))
		}
	}
	return names
}

// findUse returns a sign that the stream of the target is more than an older copy, or "". A message that a client has
// published there would be its last one.
func (c *streamCopy) findUse(target *stream) (string, error) {
	src := c.source
	state := &target.State
	if !src.listed {
		if err := c.from.listConsumers(src); err != nil {
			return "", err
		}
	}
	if !target.Created.Equal(src.Created) && !(c.copied && c.toNATS.Load()) {
		if state.Msgs > 0 && state.LastTime.After(src.State.LastTime) {
			return "it was created at another time, and has newer messages than the source", nil
		}
		return "it was created at another time", nil
	}
	for _, theirs := range target.consumers {
		ours := src.consumer(theirs.Name)
		created := ours == nil && (theirs.Config.Durable != "" || !c.copied)
		pulled := ours != nil && theirs.Delivered.Consumer > ours.Delivered.Consumer
		if (created || pulled) && !servesStream(theirs.Config) {
			return fmt.Sprintf("clients may have used its consumer %q", theirs.Name), nil
		}
	}
	if use := c.findEdit(target); use != "" {
		return use, nil
	}
	const unknown = "clients may have published to it"
	switch {
	case state.LastSeq > src.State.LastSeq:
		return unknown, nil
	case state.Msgs == 0 || (state.LastSeq == src.State.LastSeq && state.LastTime.Equal(src.State.LastTime)):
		return "", nil
	}
	m, err := c.from.message(c.name, api.MsgGetRequest{Seq: state.LastSeq})
	if err != nil || (m != nil && m.Time.Equal(state.LastTime)) {
		return "", err
	}
	return unknown, nil
}

// findEdit returns a difference that an operator or a client may have caused since an earlier run, or "".
func (c *streamCopy) findEdit(target *stream) string {
	switch src, state := &c.source.State, &target.State; {
	case c.copied:
	case len(c.configDifferences(c.source, target)) > 0:
		return "its configuration differs"
	case c.source.isExpiring() && target.isExpiring():
	case state.Msgs < src.Msgs && state.LastSeq == src.LastSeq && c.source.Config.Retention != api.RetentionInterest:
		return "it lacks messages that the source has"
	case state.Msgs > src.Msgs && state.LastSeq <= src.LastSeq:
		return "it has messages that the source no longer has"
	}
	return ""
}

// findOtherStreams lists the streams that only the target has.
func (m *migration) findOtherStreams() error {
	all, err := list[api.StreamInfo](m.to, "STREAM.LIST", func(string) bool { return false }) // an offline stream is no obstacle
	m.otherNames = nil
	m.others = nil
	for _, d := range all {
		name := d.info.Config.Name
		own := slices.Contains(natssessions.Converted, name) || strings.HasPrefix(name, probePrefix)
		if m.wanted(name) && m.copies[name] == nil && !own {
			m.otherNames = append(m.otherNames, name)
			m.others = append(m.others, Result{Name: m.qualify(name), State: d.info.State, Consumers: d.info.State.Consumers, Skipped: true,
				Doubts: []string{"only the target has this stream; delete it if it is an earlier copy"}})
		}
	}
	return err
}

// probePrefix begins the names of the streams that exist only for a moment.
const probePrefix = "peregrine_migrate_"

// probe fails if both sides are one JetStream, which their addresses do not tell. It creates a stream on the target, and
// looks for it on the source.
func (m *migration) probe() error {
	name := probePrefix + nuid.Next()
	config := map[string]any{"name": name, "storage": "file", "max_bytes": 1024}
	if err := m.to.ask("STREAM.CREATE."+name, config, nil); err != nil {
		return m.probeWithoutRoom(name, err)
	}
	found := m.from.ask("STREAM.INFO."+name, nil, nil)
	if err := m.to.ask("STREAM.DELETE."+name, nil, nil); err != nil && !errors.Is(err, api.ErrStreamNotFound) {
		return err
	}
	if errors.Is(found, api.ErrStreamNotFound) {
		return nil
	}
	return cmp.Or(found, errSame)
}

var errSame = errors.New("the source and the target are the same JetStream")

// probeKey is the key in the metadata of a stream that probeWithoutRoom sets for a moment.
const probeKey = "peregrine_migrate_probe"

// probeWithoutRoom is probe for a target whose limits allow no further stream. The sides differ if the target lacks a stream that
// the source has before and after. Otherwise a stream of the target gets a mark, and the source must not show it.
func (m *migration) probeWithoutRoom(mark string, refusal error) error {
	var lists [3]map[string]*stream
	for i, s := range []*side{m.from, m.to, m.from} {
		var err error
		if lists[i], err = s.streams(func(string) bool { return true }); err != nil {
			return err
		}
	}
	before := lists[0]
	target := lists[1]
	after := lists[2]
	for name, s := range before {
		lasted := after[name] != nil && after[name].Created.Equal(s.Created)
		if lasted && (target[name] == nil || !target[name].Created.Equal(s.Created)) {
			return nil
		}
	}
	for _, name := range slices.Sorted(maps.Keys(target)) {
		plain := target[name].Config.Clone()
		if plain.Sealed || !m.wanted(name) {
			continue
		}
		delete(plain.Metadata, probeKey) // of a run that was killed
		marked := plain.Clone()
		marked.Metadata = map[string]string{probeKey: mark}
		maps.Copy(marked.Metadata, plain.Metadata)
		if m.to.ask("STREAM.UPDATE."+name, marked, nil) != nil {
			continue
		}
		var source api.StreamInfo
		found := m.from.ask("STREAM.INFO."+name, nil, &source)
		if err := m.to.ask("STREAM.UPDATE."+name, plain, nil); err != nil || errors.Is(found, api.ErrStreamNotFound) {
			return err
		}
		if source.Config.Metadata[probeKey] == mark {
			return errSame
		}
		return found
	}
	return fmt.Errorf("cannot tell whether the target is the source: %w", refusal)
}
