package migrate

import (
	"slices"
	"time"

	"peregrine/internal/formats/feed"
	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store/seqset"
)

// addSources finds the position of each source of the stream.
func (p *plan) addSources(all map[string]*stream) error {
	p.end.Sources = map[string]uint64{}
	p.end.Origins = map[string]feed.Origin{}
	p.positions = map[uint64]uint64{}
	p.starts = map[string]uint64{}
	for _, config := range p.source.Config.Sources {
		index := origin.IndexName(config)
		copies, known := p.sourced.Of(config, p.source.State.LastSeq)
		position := copies.Position
		if info := infoOf(&p.source.StreamInfo, config); info.Seq > 0 {
			position = info.Seq
			known = true
		} else if from := all[config.Name]; !known && from != nil && config.External == nil {
			var err error
			if known, err = p.hasAllOf(from, config); err != nil {
				return err
			}
			if known {
				position = from.State.LastSeq
			}
		}
		if from := all[config.Name]; known && from != nil && config.External == nil && config.Consumer == nil {
			var err error
			if position, err = p.passDuplicates(from, config, position); err != nil {
				return err
			}
		}
		p.end.Sources[index] = position
		p.end.Origins[index] = feed.Origin{Unstarted: known && position == 0}
		switch {
		case config.Consumer != nil: // the origin keeps the position
		case !known:
			p.losses = append(p.losses, natsstate.Unknown(config))
		case p.toNATS.Load():
			p.placeOnNATS(config, copies, position)
		}
	}
	return nil
}

// infoOf returns the state of a source.
func infoOf(stream *api.StreamInfo, config *api.StreamSource) *api.StreamSourceInfo {
	reported := *config
	reported.Consumer = nil // the info does not name it
	index := origin.IndexName(&reported)
	i := slices.IndexFunc(stream.Sources, func(s *api.StreamSourceInfo) bool {
		return s != nil && index == origin.IndexName(&api.StreamSource{Name: s.Name, External: s.External, FilterSubject: s.FilterSubject,
			SubjectTransforms: s.SubjectTransforms})
	})
	if i < 0 {
		return &api.StreamSourceInfo{Active: -1}
	}
	return stream.Sources[i]
}

// heartbeatWait is more than the time between the heartbeats of an idle origin.
const heartbeatWait = 3 * time.Second

// hasAllOf reports whether a source has heard from its origin after the origin's last message, and had nothing left to copy.
func (p *plan) hasAllOf(from *stream, config *api.StreamSource) (bool, error) {
	stream := &p.source.StreamInfo
	for end := time.Now().Add(heartbeatWait); ; {
		info := infoOf(stream, config)
		if info.Error != nil || info.Active > heartbeatWait || stream.State.LastSeq != p.source.State.LastSeq || time.Now().After(end) {
			return false, nil
		}
		if p.busy || (info.Active >= 0 && info.Lag == 0 && stream.Time.Add(-info.Active).After(from.State.LastTime)) {
			return true, nil
		}
		if err := sleep(p.from.alive, 50*time.Millisecond); err != nil {
			return false, err
		}
		stream = new(api.StreamInfo)
		if err := p.from.ask("STREAM.INFO."+p.name, nil, stream); err != nil {
			return false, err
		}
	}
}

// placeOnNATS handles a target that takes the position of a source only from the newest copy that the stream still has, or else from the
// configuration.
func (p *plan) placeOnNATS(config *api.StreamSource, copies natsstate.Copies, position uint64) {
	var newest uint64
	copies.All.Each(1, copies.Newest, func(all seqset.Range) bool {
		p.held.Each(all.First, all.Last, func(held seqset.Range) bool {
			newest = min(held.Last, all.Last)
			return true
		})
		return true
	})
	switch {
	case newest == 0 && position > 0:
		p.starts[origin.IndexName(config)] = position + 1
		p.note("%s: the source %q gets its position as opt_start_seq", p.name, config.Name)
	case newest > 0 && (newest != copies.Newest || copies.Position < position):
		p.positions[newest] = position
		p.note("%s: the newest remaining copy from the source %q gets the source's position in its header", p.name, config.Name)
	}
}

// lostEarlier names the sources whose positions an earlier run cannot have known.
func (c *streamCopy) lostEarlier() (losses []string) {
	state := &c.source.State
	for _, config := range c.source.Config.Sources {
		unreported := infoOf(&c.source.StreamInfo, config).Seq == 0 && config.Consumer == nil
		if c.served && unreported && config.External != nil && state.Msgs < state.LastSeq {
			losses = append(losses, natsstate.Unknown(config))
		}
	}
	return losses
}
