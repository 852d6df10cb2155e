package meta

import (
	"encoding/json"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
)

// configBytes estimates the memory of a stream's configuration, beyond the usual size that each stream is charged for. Every server
// of a cluster has all configurations. cfg may be nil.
func configBytes(cfg *api.StreamConfig) int64 {
	const copies, itemBytes, sourceBytes, usualBytes = 4, 400, 2 << 10, 8 << 10
	if cfg == nil {
		return 0
	}
	text, _ := json.Marshal(cfg) // it was decoded from JSON
	bytes := int64(copies*len(text) + itemBytes*(len(cfg.Subjects)+len(cfg.Metadata)) + sourceBytes*len(cfg.Sources))
	for _, subject := range cfg.Subjects {
		bytes += memory.OfSubject(subject)
	}
	return max(bytes-usualBytes, 0)
}

// admitConfig returns an error if there is no memory for a new stream, or for the larger configuration of an existing one.
func (a *Account) admitConfig(cfg *api.StreamConfig) *api.Error {
	if old := a.configs.Stream(cfg.Name); old != nil && configBytes(cfg) <= configBytes(old) {
		return nil
	}
	return a.m.config.Directory.AdmitStream()
}
