package migrate

import (
	"cmp"
	"slices"

	"github.com/nats-io/nats.go"

	"peregrine/codec"
	"peregrine/jetstream/api"
)

// The reported position of a source is that of its last stored copy. If the stream has dropped later messages of the origin as duplicates,
// the target would store them once their ids have left the duplicate window.

// duplicatesMax bounds the messages of an origin that passDuplicates looks at.
const duplicatesMax = 64

// passDuplicates moves a position past the dropped messages. It needs two signs: the source has nothing left to copy, and the
// stream has a message with the same id. The first sign alone raises a doubt.
func (p *plan) passDuplicates(from *stream, config *api.StreamSource, position uint64) (uint64, error) {
	moving := p.busy && from.Time.Sub(from.State.LastTime) < heartbeatWait
	if p.source.Config.DuplicateWindow <= 0 || p.source.State.LastSeq == 0 || moving || infoOf(&p.source.StreamInfo, config).Lag > 0 {
		return position, nil
	}
	var stored map[string]bool
	for range duplicatesMax {
		m, err := p.nextToCopy(from, config, position)
		if m == nil || idOf(m) == "" {
			return position, err
		}
		if stored == nil {
			if complete, err := p.hasAllOf(from, config); !complete {
				return position, err
			}
			if stored, err = p.latestIDs(); err != nil {
				return 0, err
			}
		}
		if !stored[idOf(m)] {
			break
		}
		position = m.Sequence
	}
	p.doubt("the source %q may have dropped the messages after %d as duplicates, and the copy may store them", config.Name, position)
	return position, nil
}

func idOf(m *api.StoredMsg) string { return string(codec.HeaderGet(m.Header, nats.MsgIdHdr)) }

// nextToCopy returns the first message of the origin after a position that the source selects, or nil.
func (p *plan) nextToCopy(from *stream, config *api.StreamSource, position uint64) (*api.StoredMsg, error) {
	first := max(position+1, config.OptStartSeq)
	if first > from.State.LastSeq {
		return nil, nil
	}
	var found []*api.StoredMsg
	for i := range max(len(config.SubjectTransforms), 1) {
		filter := config.FilterSubject
		if i < len(config.SubjectTransforms) {
			filter = config.SubjectTransforms[i].Source
		}
		m, err := p.from.message(config.Name, api.MsgGetRequest{Seq: first, NextFor: cmp.Or(filter, ">")})
		if err != nil {
			return nil, err
		}
		if m != nil && m.Sequence <= from.State.LastSeq && (config.OptStartTime == nil || !m.Time.Before(*config.OptStartTime)) {
			found = append(found, m)
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	return slices.MinFunc(found, func(a, b *api.StoredMsg) int { return cmp.Compare(a.Sequence, b.Sequence) }), nil
}

// latestIDs returns the ids of the last messages of the stream.
func (p *plan) latestIDs() (map[string]bool, error) {
	ids := map[string]bool{}
	last := p.source.State.LastSeq
	count := min(last, windowMax, windowBytes/max(p.source.averageSize(), 1)+1)
	return ids, p.from.read(p.name, last-count+1, last, func(m *api.StoredMsg) error {
		ids[idOf(m)] = true
		return nil
	})
}
