package storeimport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"peregrine/internal/formats/catalog"
	"peregrine/internal/formats/natsstate"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// plan is a stream on its way.
type plan struct {
	*natsstore.Stream
	opened    bool // it can be imported
	config    *api.StreamConfig
	offline   bool // this version keeps the stream and does not serve it
	noTTL     bool // its messages get no TTL from their headers
	entry     []byte
	consumers []*consumerPlan
	// produce, if set, makes the messages of a stream that has no files of nats-server.
	produce func(context.Context, func(*store.Message) error) error

	id      engine.ID
	held    Held
	result  store.State
	copy    *storedir.Copy // in the record of a member; may be nil
	created time.Time      // see storedir.Placed.Created; only with copy
}

// consumerPlan is a consumer, or the position of a source, which the engine stores in the same way.
type consumerPlan struct {
	config *api.ConsumerConfig // nil for a source, and in an export
	entry  consumerEntry
	state  store.ConsumerChange // Pending is sorted
	// unplaced means that nats-server has not stored a position.
	unplaced bool
	id       engine.ID
}

func (p *plan) title() string { return p.Account + " > " + p.Name }

func (p *plan) summary() Summary {
	s := Summary{Account: p.Account, Name: p.Name, Msgs: p.result.Msgs, Bytes: p.result.Bytes, Last: uint64(p.result.Last)}
	for _, c := range p.consumers {
		if c.entry.Source == nil {
			s.Consumers++
		}
	}
	return s
}

// plan reads everything but the messages, and drops the streams that cannot be imported.
func (c *conversion) plan(ctx context.Context) error {
	folder := &natsstore.Folder{FS: c.source, Found: c.found}
	for _, secret := range []string{c.Server.Key, c.Server.PreviousKey} {
		if secret != "" {
			folder.Secrets = append(folder.Secrets, secret)
		}
	}
	streams, err := folder.Streams()
	if err == nil && !c.Alone {
		c.cluster, err = folder.Cluster()
	}
	if err == nil && c.cluster == nil && len(c.Without) > 0 {
		err = errNoMember
	}
	if err != nil {
		return err
	}
	for _, s := range streams {
		c.plans = append(c.plans, &plan{Stream: s})
	}
	err = c.each(ctx, c.plans, func(ctx context.Context, p *plan) error {
		ok, err := p.Open(c.progress(ctx, "examining", p))
		p.opened = ok && err == nil && c.planStream(p)
		return err
	})
	c.plans = slices.DeleteFunc(c.plans, func(p *plan) bool { return !p.opened })
	if err == nil {
		err = c.planMQTT(ctx)
	}
	if err == nil && c.cluster != nil {
		err = c.planMember()
	}
	return err
}

func (c *conversion) note(dir, format string, args ...any) {
	c.found(natsstore.Finding{Path: dir, Text: fmt.Sprintf(format, args...)})
}

func (c *conversion) loss(dir, format string, args ...any) {
	c.found(natsstore.Finding{Path: dir, Text: fmt.Sprintf(format, args...), Loss: true})
}

// readConfig returns a configuration and its text for the catalog. check completes the configuration. One
// with members that this version does not know keeps its text, and offline is the reason.
func readConfig[T api.StreamConfig | api.ConsumerConfig](m *natsstore.Meta,
	check func(*T) *api.Error) (config *T, text []byte, offline string, err error) {
	if m.Created.IsZero() {
		m.Created = time.Now().UTC()
	}
	if text, err = json.Marshal(m.Config); err != nil {
		return nil, nil, "", err
	}
	if config, offline, err = api.ReadStored[T](text); err != nil || offline != "" {
		return config, text, offline, err
	}
	if refused := check(config); refused != nil {
		return nil, nil, "", errors.New(refused.Description)
	}
	text, err = json.Marshal(config)
	return config, text, "", err
}

func (c *conversion) planStream(p *plan) bool {
	config, text, offline, err := readConfig(&p.Meta, func(config *api.StreamConfig) *api.Error {
		c.repair(p, config)
		return natsstate.Rules().CheckStream(config, false)
	})
	switch {
	case err != nil:
	case config.Storage == api.StorageMemory:
		err = errors.New("it has files, but its storage is memory")
	case !utf8.ValidString(p.Account):
		err = errors.New("the name of its account is not UTF-8")
	default:
		p.entry, err = catalog.Encode(streamEntry{Account: p.Account, Created: p.Created, Config: text})
	}
	if err != nil {
		c.loss(p.Dir, "the configuration of the stream cannot be used: %v", err)
		return false
	}
	p.config = config
	p.offline = offline != ""
	if p.offline {
		c.note(p.Dir, "the stream is imported, but this version does not serve it: %s", offline)
	}
	c.addAbsentConsumers(p)
	for _, consumer := range p.Consumers {
		c.planConsumer(p, consumer)
	}
	for _, s := range p.Sources {
		at := store.Position{Delivery: store.DeliverySeq(s.At), Stream: store.Seq(s.Seq)}
		none, _ := json.Marshal(api.ConsumerConfig{}) // cannot fail
		p.consumers = append(p.consumers, &consumerPlan{
			entry: consumerEntry{Config: none, Source: &catalog.Source{Index: s.Index, Identity: s.Identity}},
			state: store.ConsumerChange{Delivered: at},
		})
	}
	p.Consumers = nil
	return true
}

// repair corrects what old versions of nats-server have accepted, as its own start does.
func (c *conversion) repair(p *plan, config *api.StreamConfig) {
	for i, subject := range config.Subjects {
		if config.Subjects[i] = strings.TrimSpace(subject); config.Subjects[i] != subject {
			c.note(p.Dir, "the spaces around the subject %q are removed", subject)
		}
	}
	if config.Mirror != nil && len(config.Subjects) > 0 {
		c.note(p.Dir, "the subjects of this mirror are removed")
		config.Subjects = nil
	}
	if config.Replicas > 1 && c.cluster == nil {
		c.note(p.Dir, "the stream had %d replicas and now has one", config.Replicas)
		config.Replicas = 1
	}
}

func (c *conversion) planConsumer(p *plan, from *natsstore.Consumer) {
	from.Config["name"], _ = json.Marshal(from.Name) // the file of a durable consumer need not have it
	config, text, offline, err := readConfig(&from.Meta, func(config *api.ConsumerConfig) *api.Error {
		config.Replicas = min(config.Replicas, p.config.Replicas)
		if !api.ValidName(from.Name) || config.Name != from.Name {
			return api.ErrConsumerBadDurableName.Err()
		}
		if p.offline {
			return nil
		}
		return natsstate.Rules().CheckConsumer(p.config, config, false)
	})
	if err != nil {
		c.loss(from.Dir, "the configuration of the consumer cannot be used: %v", err)
		return
	}
	if offline != "" {
		c.note(from.Dir, "the consumer is imported, but this version serves neither it nor its stream: %s", offline)
	}
	plan := &consumerPlan{config: config, entry: consumerEntry{Created: from.Created, Config: text}, unplaced: from.State == nil}
	if s := from.State; s != nil {
		if slices.ContainsFunc(s.Pending, func(m store.PendingMessage) bool { return m.Stream <= s.AckFloor.Stream }) {
			c.note(p.Dir, "%s", natsstate.BelowFloor(from.Name))
		}
		c.noteSkips(p, from)
		stored := store.ConsumerChange{Delivered: s.Delivered, AckFloor: s.AckFloor, Pending: s.Pending}
		plan.state = natsstate.AddRedeliveries(stored, s.Redelivered, natsstate.HoldsSpent(p.config, config))
	}
	p.consumers = append(p.consumers, plan)
}

// noteSkips names a position that the state file of a replicated consumer lacks before nats-server 2.11, which introduced API levels.
func (c *conversion) noteSkips(p *plan, from *natsstore.Consumer) {
	hasLevel := strings.Contains(string(from.Config["metadata"]), `"_nats.req.level"`)
	if hasLevel || p.config.Replicas <= 1 || uint64(from.State.Delivered.Stream) >= p.Last {
		return
	}
	c.skipsNoted.Do(func() {
		c.note(from.Dir, "this and other replicated consumers of nats-server 2.10 continue after their last delivery. "+
			"If a filter was updated since then, the consumer also delivers the matching messages that it had skipped")
	})
}

// Disk space that an import needs in addition to nats-server's records, in bytes.
const (
	roomFixed    = 16 << 20 // log and catalog
	roomStream   = 48 << 10
	roomConsumer = 10 << 10
	roomPending  = 48
	roomMessage  = 24 // a longer head, and the columns
)

// checkRoom returns an error if the disk is too small.
func (c *conversion) checkRoom() error {
	need := float64(roomFixed) // sizes in files may be forged, and this sum does not overflow
	for _, p := range c.plans {
		bytes := float64(p.Bytes)
		if p.config.Compression == api.CompressionS2 {
			bytes = min(bytes, 1.25*float64(p.DiskBytes)) // Peregrine compresses smaller pieces
		}
		const padding = 1.04 // of chunks
		need += roomStream + (bytes+roomMessage*float64(p.Msgs))*padding
		for _, consumer := range p.consumers {
			need += float64(roomConsumer + roomPending*len(consumer.state.Pending))
		}
	}
	space, err := c.disk.Space()
	if err != nil {
		return err
	}
	c.report.Needed, c.report.Free = int64(min(need, 1<<62)), space.Free
	if c.report.Needed > space.Free {
		return fmt.Errorf("the disk is too small: the import needs up to %d MiB beside the files of nats-server, and %d MiB are free",
			c.report.Needed>>20+1, space.Free>>20)
	}
	return nil
}
