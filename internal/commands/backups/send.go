package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"peregrine/internal/commands/migrate"
	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// A Target is a running server, and the form that the stream gets there.
type Target struct {
	migrate.Endpoint
	As          string // empty: the stream's own name
	Replicas    int    // 0: as before
	NoPlacement bool
}

// Send restores one stream into a running server. Without a time, a deleted stream comes back as it last was.
func (r *Reader) Send(ctx context.Context, o Selection, to Target) (*Result, error) {
	read := r.options(&o)
	read.Selected = func(p *backuprepo.Point) bool { return p.Time <= o.at() && !(p.Deleted && o.At.IsZero()) }
	read.Newest = func(backuprepo.Key) int { return 1 }
	c, err := r.Repository.ReadCatalog(ctx, read)
	if err != nil {
		return nil, err
	}
	result, err := newResult(ctx, c, &o)
	if err != nil {
		return nil, err
	}
	point, err := choose(c, &o)
	if err != nil {
		return nil, errors.Join(append(c.Damage, err)...)
	}
	if err := result.checkOmissions(&o); err != nil {
		return nil, err
	}
	states, err := c.Resolve(ctx, point)
	if err != nil {
		return nil, err
	}
	s, err := open(ctx, states[0], &o)
	if err == nil {
		s.renaming = renamingOf(s.config, to.As)
		changes := to.changes(&o)
		s.renaming.adapt(changes, s)
		err = s.change(changes)
	}
	if err != nil {
		return nil, err
	}
	s.warn(c, result)
	if deleted := c.Summary(point.Key).DeletedAt; deleted != 0 && o.At.IsZero() {
		result.warn("'%s' was deleted or left out of the backup by %s; this is its last point", point.Key, timeOf(deleted).Format(time.RFC3339))
	}
	if _, bucket := bucketOf(point.Name); bucket != "" && to.As != "" && s.renaming == (renaming{}) {
		result.warn("the copy is a plain stream. For a bucket, use --as %s%s", strings.TrimSuffix(point.Name, bucket), to.As)
	}
	err = migrate.Send(ctx, to.Endpoint, s.config.Name, s.Entry.Config, func(add func(func([]byte) []byte) error) ([]byte, error) {
		end := &feed.End{Created: s.Entry.Created, State: api.StreamState{LastSeq: s.Last, LastTime: timeOf(s.LastTime)}}
		if err := s.sendMessages(ctx, add, end, r.Progress); err != nil {
			return nil, err
		}
		return s.lastRecords(&to, end, result)
	})
	if errors.Is(err, api.ErrStreamNameExistRestoreFailed) {
		err = fmt.Errorf("%w. A restore never replaces a stream: delete it first, or use --as", err)
	} else if err != nil && to.Replicas == 0 && s.config.Replicas > 1 && strings.Contains(err.Error(), "replicas") {
		err = fmt.Errorf("%w. --replicas gives the stream another size", err)
	}
	if err != nil {
		return nil, fmt.Errorf("sending to the server: %w", err)
	}
	result.add(s)
	return result, nil
}

func choose(c *backuprepo.Catalog, o *Selection) (*backuprepo.Point, error) {
	keys := c.Keys()
	if len(keys) > 1 {
		return nil, fmt.Errorf("'%s' and '%s' are both in the backup: choose one with --account", keys[0], keys[1])
	}
	for _, k := range keys {
		if p := c.At(k, o.at()); p != nil && !p.Deleted {
			return p, nil
		}
	}
	return nil, nothing(c, o)
}

func (to *Target) changes(o *Selection) map[string]any {
	changes := map[string]any{}
	if to.As != "" {
		changes = map[string]any{"name": to.As, "subjects": nil, "subject_transform": nil, "sources": nil, "mirror": nil, "mirror_direct": nil,
			"republish": nil, "allow_msg_schedules": nil}
	}
	if to.Replicas > 0 {
		changes["num_replicas"] = to.Replicas
	}
	if to.NoPlacement {
		changes["placement"] = nil
	}
	if o.NoExpiry { // the server takes the TTL of a message from its header
		changes["allow_msg_ttl"] = nil
		changes["subject_delete_marker_ttl"] = nil
	}
	return changes
}

// sendMessages also gives end the ids of removed messages and the positions of the sources. The headers of the messages after a
// stored position may know more.
func (s *source) sendMessages(ctx context.Context, add func(func([]byte) []byte) error, end *feed.End,
	progress func(done, total int64, doing string)) error {
	end.Sources = map[string]uint64{}
	end.Origins = map[string]feed.Origin{}
	covered := map[string]uint64{}
	for i, c := range s.Consumers {
		if idlist.Is(c.Source) {
			for _, list := range s.States[i].Attributes {
				end.RemovedIDs = append(end.RemovedIDs, idlist.RenameLosses(list.Value, s.renaming.subject))
			}
			continue
		}
		if c.Source == nil {
			continue
		}
		index := c.Source.Index
		stored := feed.Origin{Identity: c.Source.Identity}
		if err := json.Unmarshal(c.Config, &struct{ Metadata *map[string]string }{&stored.Metadata}); err != nil {
			return err
		}
		end.Sources[index] = uint64(s.States[i].Delivered.Stream)
		end.Origins[index] = stored
		covered[index] = uint64(s.States[i].Delivered.Delivery)
	}
	var done int64
	doing := "sending " + s.state.Key.String()
	return s.Messages(ctx, storeimport.Held{}, func(m *store.Message) error {
		if len(s.config.Sources) > 0 {
			var h api.Headers
			h.Parse(m.Header)
			p, ok := origin.ParseHeader(string(h.Value(m.Header, api.HeaderStreamSource)))
			for _, source := range s.config.Sources {
				if !ok || !p.Is(source) {
					continue
				}
				if index := origin.IndexName(source); uint64(m.Seq) > covered[index] {
					stored := end.Origins[index]
					stored.Identity = cmp.Or(p.Identity, stored.Identity)
					end.Sources[index] = p.Seq
					end.Origins[index] = stored
				}
			}
		}
		done += int64(len(m.Subject) + len(m.Header) + len(m.Payload))
		progress(done, max(done, int64(s.Bytes)), doing)
		stored := api.StoredMsg{Sequence: uint64(m.Seq), Time: timeOf(m.Time), Subject: string(m.Subject), Header: m.Header, Data: m.Payload}
		s.renaming.message(&stored)
		return add(func(dst []byte) []byte { return feed.AppendMessage(dst, &stored) })
	})
}

// The consumers of a copy must not reach the workers and the dead letters of the original.
var pausedForGood = time.Date(2200, time.January, 1, 0, 0, 0, 0, time.UTC)

const deadLetters = "peregrine.dead_letters"

// lastRecords returns the consumers and the end. Mirrors and sources make their consumers again, as after a snapshot.
func (s *source) lastRecords(to *Target, end *feed.End, result *Result) (records []byte, err error) {
	var sent []catalog.Consumer[json.RawMessage]
	for i, entry := range s.Consumers {
		if entry.Source != nil {
			continue
		}
		config, _, err := api.ReadStored[api.ConsumerConfig](entry.Config)
		if err != nil {
			return nil, err
		}
		if config.Direct || config.Sourcing {
			continue
		}
		s.renaming.consumer(config)
		if to.Replicas > 0 {
			config.Replicas = 0
		}
		if to.As != "" && config.IsPush() {
			config.PauseUntil = &pausedForGood
			result.warn("the consumer %q of the copy is paused, because it would deliver to %s, like the original", config.Name,
				config.DeliverSubject)
		}
		if to.As != "" && config.Metadata[deadLetters] == "true" {
			config.Metadata = maps.Clone(config.Metadata)
			config.Metadata[deadLetters] = "false"
			result.warn("the consumer %q of the copy makes no dead letters", config.Name)
		}
		whole := &s.States[i]
		state := &backup.ConsumerState{Delivered: position(whole.Delivered), AckFloor: position(whole.AckFloor), Whole: whole}
		records, err = feed.AppendJSON(records, feed.KindConsumer, feed.Consumer{Config: config, State: state,
			Created: entry.Created})
		if err != nil {
			return nil, err
		}
		sent = append(sent, entry)
	}
	s.Consumers = sent
	return feed.AppendJSON(records, feed.KindEnd, end)
}

func position(p store.Position) backup.Position {
	return backup.Position{Consumer: uint64(p.Delivery), Stream: uint64(p.Stream)}
}
