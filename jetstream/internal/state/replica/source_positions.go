package replica

import (
	"encoding/json"
	"fmt"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// SourcePosition is how far a source has copied its origin. An archive has a JSON object of them, by origin.IndexName.
type SourcePosition struct {
	feed.Origin
	Seq      uint64            `json:"seq"`
	Bookmark bookmark.Bookmark `json:"bookmark,omitzero"`
}

// restoreSources stores the positions that an archive has for the configured sources.
func (j *Journal) restoreSources(cfg *api.StreamConfig, archive *backup.Reader) error {
	if len(archive.Sources) == 0 {
		return nil
	}
	var positions map[string]SourcePosition
	if err := json.Unmarshal(archive.Sources, &positions); err != nil {
		return fmt.Errorf("%w: source positions: %w", backup.ErrArchive, err)
	}
	for _, source := range cfg.Sources {
		index := origin.IndexName(source)
		if err := j.restoreSource(index, positions[index], archive.State.LastSeq); err != nil {
			return err
		}
	}
	return nil
}

// positionBytesMax bounds the identity and the record of a position. A server writes far less.
const positionBytesMax = 1 << 20

// restoreSource stores a position that accounts for the stream's messages up to last.
func (j *Journal) restoreSource(index string, p SourcePosition, last uint64) error {
	entry := &ConsumerEntry{Source: &SourceEntry{Index: index, Identity: p.Identity}}
	if record := new(progress.Record); progress.Read(p.Metadata, record) {
		record.Consumer = "" // a client must not choose a consumer that the stream will later delete
		entry.Config.Metadata = progress.Metadata(record)
	} else if p.Seq == 0 && !p.Unstarted {
		return nil // the position comes from the headers of the messages
	}
	if text, _ := json.Marshal(entry); len(text) > positionBytesMax {
		return fmt.Errorf("the position of the source %q exceeds %d bytes", index, positionBytesMax)
	}
	position, err := j.DefineConsumer(entry)
	if err != nil {
		return err
	}
	return position.State.Replace(&store.ConsumerChange{
		Delivered: store.Position{Delivery: store.DeliverySeq(last), Stream: store.Seq(p.Seq)},
		AckFloor:  store.Position{Delivery: store.DeliverySeq(p.Bookmark.Time), Stream: store.Seq(p.Bookmark.Seq)},
	})
}
