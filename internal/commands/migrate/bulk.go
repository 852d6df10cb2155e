package migrate

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

// A snapshot delivers messages many times as fast as single requests do, but it always begins at the first message.
const (
	messageCost  = 1 << 10 // the work to read a message is that of so many further bytes
	bulkCostMin  = 4 << 20 // a smaller backlog is read with requests
	bulkShareMin = 8       // so is a backlog of less than one part in so many of the stream
	// snapshotsMax limits the open snapshots of an account. Before 2.15, each one has up to 8 MiB under way.
	snapshotsMax   = 2
	snapshotWindow = 1 << 20 // bytes
)

// readNew calls visit for the messages that the copy lacks, in order. The message is borrowed.
func (c *streamCopy) readNew(visit func(*api.StoredMsg) error) error {
	return c.readExactly(max(c.next, c.source.State.FirstSeq), c.source.State.LastSeq, func(m *api.StoredMsg) error {
		c.observe(m)
		return visit(m)
	})
}

// readExactly visits the messages from next to last. It takes a snapshot for a large backlog, and for a subject that is not UTF-8.
func (c *streamCopy) readExactly(next, last uint64, visit func(*api.StoredMsg) error) error {
	take := func(m *api.StoredMsg) error {
		next = m.Sequence + 1
		return visit(m)
	}
	for c.wantsSnapshot(next) {
		first := next
		if err := c.readSnapshot(first, last, take); err != nil {
			return err
		}
		if next == first {
			break
		}
	}
	window := uint64(1)
	if c.lastSize > 0 && c.source.State.NumDeleted == 0 { // a short backlog takes one round trip
		window = min(windowPerHit*windowPerHit, windowBytes/max(c.lastSize, c.source.averageSize())+1)
	}
	return c.from.readWindows(c.name, next, last, window, func(m *api.StoredMsg) error {
		if m.Sequence < next {
			return nil
		}
		altered, err := c.isAltered(m)
		if altered && c.canSnapshot() && !c.alteredSubjects {
			err = c.readSnapshot(next, last, take)
		}
		if err != nil || m.Sequence < next {
			return err
		}
		c.alteredSubjects = c.alteredSubjects || altered
		return take(m)
	})
}

// isAltered reports whether the JSON of an answer has replaced bytes of the subject with U+FFFD.
func (c *streamCopy) isAltered(m *api.StoredMsg) (bool, error) {
	if !strings.ContainsRune(m.Subject, utf8.RuneError) {
		return false, nil
	}
	found, err := c.from.message(c.name, api.MsgGetRequest{Seq: m.Sequence, NextFor: m.Subject})
	return err == nil && (found == nil || found.Sequence != m.Sequence), err
}

// canSnapshot excludes most streams of older versions, whose snapshot consists of the stream's files. It has deleted messages, and can
// delay or refuse removals while it is open.
func (c *streamCopy) canSnapshot() bool {
	config := &c.source.Config
	appendOnly := config.Retention == api.RetentionLimits && c.source.State.NumDeleted == 0
	return c.from.snapshotsMessages() || (appendOnly && config.Storage != api.StorageMemory)
}

func (c *streamCopy) wantsSnapshot(next uint64) bool {
	state := &c.source.State
	if next > state.LastSeq || state.Msgs == 0 || c.restarts > 1 || !c.canSnapshot() {
		return false
	}
	backlog := min(state.LastSeq-next+1, state.Msgs)
	// New messages can be much smaller than the average, so the backlog is what the copied ones leave.
	copiedBytes := min((state.Msgs-backlog)*cmp.Or(c.copiedAverage, c.source.averageSize()), state.Bytes)
	cost := backlog*messageCost + state.Bytes - copiedBytes
	return cost >= max(bulkCostMin, (state.Msgs*messageCost+state.Bytes)/bulkShareMin)
}

// snapshotsMessages reports whether the server has the snapshot format of nats-server 2.15.
func (s *side) snapshotsMessages() bool { return isAtLeast(s.ConnectedServerVersion(), 15) }

// isAtLeast compares a version of nats-server with 2.line.
func isAtLeast(version string, line int) bool {
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) // an unknown version counts as old
	return major > 2 || (major == 2 && minor >= line)
}

// readSnapshot visits the messages from first to last. It stops without an error if the source refuses or aborts the
// snapshot, because the caller can read the rest with requests.
func (c *streamCopy) readSnapshot(first, last uint64, visit func(*api.StoredMsg) error) error {
	select {
	case c.snapshots <- struct{}{}:
		defer func() { <-c.snapshots }()
	case <-c.from.alive.Done():
		return context.Cause(c.from.alive)
	}
	chunks, err := c.from.SubscribeSync(c.from.NewInbox())
	if err != nil {
		return err
	}
	defer chunks.Unsubscribe()
	request := api.StreamSnapshotRequest{DeliverSubject: chunks.Subject, NoConsumers: true}
	if c.from.snapshotsMessages() {
		request.WindowSize = snapshotWindow
	}
	reconnects := c.from.Stats().Reconnects
	if c.from.askOnce("STREAM.SNAPSHOT."+c.name, request, nil) != nil {
		return nil
	}
	archive, err := backup.NewReader(&download{from: c.from, chunks: chunks})
	if err != nil {
		return nil
	}
	var stored store.Message
	var m api.StoredMsg
	for archive.Next(&stored) == nil {
		m.Sequence = uint64(stored.Seq)
		if m.Sequence < first || m.Sequence > last {
			continue
		}
		if m.Subject != string(stored.Subject) { // saves an allocation
			m.Subject = string(stored.Subject)
		}
		m.Time = time.Unix(0, stored.Time)
		m.Header = stored.Header
		m.Data = stored.Payload
		if err := visit(&m); err != nil {
			return err
		}
	}
	if c.from.Stats().Reconnects != reconnects {
		return fmt.Errorf("%w: the connection to the source was lost during a snapshot", errRestart)
	}
	return nil
}
