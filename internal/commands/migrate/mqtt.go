package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/formats/feed"
	"peregrine/internal/protocols/mqtt/natssessions"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// convertsMQTT reports whether the copied streams have MQTT sessions in the layout of nats-server.
func (m *migration) convertsMQTT() bool {
	needed, _ := m.needsConversion()
	return needed && m.copies[natssessions.Messages] != nil
}

func (m *migration) needsConversion() (needed bool, loss string) {
	sessions := m.copies[natssessions.Sessions]
	if sessions == nil || m.toNATS.Load() {
		return false, ""
	}
	return natssessions.Needed(sessions.source.Config.Subjects, sessions.source.State.LastTime, func(name string) (time.Time, bool) {
		if c := m.copies[name]; c != nil {
			return c.source.Created, true
		}
		return time.Time{}, false
	})
}

// readMQTT converts the sessions of the source. states has the consumers that are their queues.
func (m *migration) readMQTT(now time.Time, states map[string]*store.ConsumerChange, note func(string, ...any)) (
	streams []natssessions.Stream, losses []string, err error) {
	sessions := m.copies[natssessions.Sessions]
	streams, err = natssessions.Convert(m.from.alive, natssessions.Source{
		Now: now, Replicas: sessions.targetConfig(sessions.source).Replicas, Consumers: states,
		Note: func(format string, args ...any) { note(natssessions.Sessions+": "+format, args...) },
		Loss: func(format string, args ...any) { losses = append(losses, fmt.Sprintf(format, args...)) },
		Read: func(_ context.Context, name string, visit func(*store.Message) error) error {
			c := m.copies[name]
			if c == nil {
				return nil
			}
			state := &c.source.State
			return m.from.read(name, max(state.FirstSeq, 1), state.LastSeq, func(msg *api.StoredMsg) error { return visit(storeMessage(msg)) })
		},
	})
	return streams, losses, err
}

// moveMQTT gives the target the sessions in its own layout, after all streams are complete.
func (m *migration) moveMQTT() error {
	if m.skipsMQTT() {
		return m.dropOutdatedMQTT()
	}
	if m.copies[natssessions.Sessions] != nil && m.copies[natssessions.Messages] == nil {
		m.note("MQTT sessions move only together with the stream %s", natssessions.Messages)
	}
	if !m.convertsMQTT() {
		return nil
	}
	states, err := m.mqttQueues()
	if err != nil {
		return err
	}
	now := time.Now().UTC()
	streams, losses, err := m.readMQTT(now, states, m.note)
	if err != nil {
		return err
	}
	if err := m.refuse(losses); err != nil {
		return err
	}
	m.mqtt.unconverted = losses
	if err := m.dropConvertedMQTT(); err != nil {
		return err
	}
	for _, made := range slices.Backward(streams) { // no session exists without its queue
		if err := m.sendConverted(made, now); err != nil {
			return fmt.Errorf("stream %q: %w", made.Config.Name, err)
		}
	}
	return nil
}

func (m *migration) mqttQueues() (map[string]*store.ConsumerChange, error) {
	consumers, err := m.copies[natssessions.Messages].consumerStates()
	states := map[string]*store.ConsumerChange{}
	for _, consumer := range consumers {
		state := &store.ConsumerChange{Delivered: store.Position{Stream: store.Seq(consumer.State.Delivered.Stream)}}
		for _, seq := range slices.Sorted(maps.Keys(consumer.State.Pending)) {
			state.Pending = append(state.Pending, store.PendingMessage{Stream: store.Seq(seq)})
		}
		states[consumer.Config.Name] = state
	}
	return states, err
}

// dropConvertedMQTT deletes the result of an earlier conversion.
func (m *migration) dropConvertedMQTT() error {
	var found []string
	for _, name := range natssessions.Converted {
		var info api.StreamInfo
		err := m.to.ask("STREAM.INFO."+name, nil, &info)
		if errors.Is(err, api.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if usedByMQTT(&info) && !m.Replace {
			return fmt.Errorf("MQTT clients have used the stream %q of the target. --replace deletes that stream", name)
		}
		found = append(found, name)
	}
	return m.deleteOnTarget(found)
}

// usedByMQTT relies on all converted messages having the time of their stream's creation.
func usedByMQTT(converted *api.StreamInfo) bool {
	return converted.State.LastTime.After(converted.Created)
}

func (m *migration) sendConverted(made natssessions.Stream, now time.Time) error {
	config, err := json.Marshal(made.Config)
	if err != nil {
		return err
	}
	u, err := openUpload(m.to, made.Config.Name, config)
	if err != nil {
		return err
	}
	end := feed.End{Created: now, State: api.StreamState{LastSeq: uint64(made.First - 1), LastTime: now}}
	err = made.Produce(m.from.alive, func(msg *store.Message) error {
		end.State.LastSeq = uint64(msg.Seq)
		stored := api.StoredMsg{Sequence: uint64(msg.Seq), Time: now, Subject: string(msg.Subject), Data: msg.Payload}
		return u.add(func(records []byte) []byte { return feed.AppendMessage(records, &stored) })
	})
	var last []byte
	if err == nil {
		last, err = feed.AppendJSON(nil, feed.KindEnd, &end)
	}
	if err != nil {
		u.abandon()
		return err
	}
	return u.complete(last)
}
