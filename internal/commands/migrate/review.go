package migrate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nats-io/nuid"

	"peregrine/jetstream/api"
)

// review looks at a stream that the target serves already, and deletes it if the source has gone on.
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
	found := c.compareInfo(c.source, target)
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

// findUse returns a sign that the stream of the target is more than an older copy, or "". A message that a client has
// published there would be its last one.
func (c *streamCopy) findUse(target *stream) (string, error) {
	src, state := c.source, &target.State
	if !src.listed {
		if err := c.from.listConsumers(src); err != nil {
			return "", err
		}
	}
	if !target.Created.Equal(src.Created) {
		return "it was created at another time", nil
	}
	for _, theirs := range target.consumers {
		ours := src.consumer(theirs.Name)
		if ours == nil && theirs.Config.Durable != "" || ours != nil && theirs.Delivered.Consumer > ours.Delivered.Consumer {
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
	case state.Msgs == 0 || state.LastSeq == src.State.LastSeq && state.LastTime.Equal(src.State.LastTime):
		return "", nil
	}
	m, err := c.from.message(c.name, api.MsgGetRequest{Seq: state.LastSeq})
	if err != nil || m != nil && m.Time.Equal(state.LastTime) {
		return "", err
	}
	return unknown, nil
}

// findEdit returns a difference that an operator or a client may have caused since an earlier run, or "".
func (c *streamCopy) findEdit(target *stream) string {
	switch src, state := &c.source.State, &target.State; {
	case c.copied:
	case !c.sameConfig(c.source, target):
		return "its configuration differs"
	case state.Msgs > src.Msgs && state.LastSeq <= src.LastSeq:
		return "it has messages that the source no longer has"
	}
	return ""
}

// probe fails if both sides are one JetStream, which their addresses do not tell. It creates a stream on the target, and
// looks for it on the source.
func (m *migration) probe() error {
	name := "peregrine_migrate_" + nuid.Next()
	config := map[string]any{"name": name, "storage": "file", "max_bytes": 1024}
	if err := m.to.ask("STREAM.CREATE."+name, config, nil); err != nil {
		return fmt.Errorf("cannot tell whether the target is the source: %w", err)
	}
	found := m.from.ask("STREAM.INFO."+name, nil, nil)
	if err := m.to.ask("STREAM.DELETE."+name, nil, nil); err != nil && !errors.Is(err, api.ErrStreamNotFound) {
		return err
	}
	if errors.Is(found, api.ErrStreamNotFound) {
		return nil
	}
	return cmp.Or(found, errors.New("the source and the target are the same JetStream"))
}
