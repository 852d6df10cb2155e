package meta

import (
	"encoding/json"
	"fmt"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/sublist/transform"
)

// configBytes estimates the memory of a stream's configuration, beyond the usual size that each stream is charged for. Every server
// of a cluster has all configurations. cfg may be nil.
func configBytes(cfg *api.StreamConfig) int64 {
	const copies, itemBytes, sourceBytes, usualBytes = 4, 400, 2 << 10, 8 << 10
	if cfg == nil {
		return 0
	}
	unlimited := *cfg // a limit is no growth: operators set one to free memory
	unlimited.MaxMsgs = 0
	unlimited.MaxMsgsPerSubject = 0
	unlimited.MaxBytes = 0
	unlimited.MaxAge = 0
	unlimited.DuplicateWindow = 0
	text, _ := json.Marshal(&unlimited) // it was decoded from JSON
	bytes := int64(copies*len(text) + itemBytes*(len(cfg.Subjects)+len(cfg.Metadata)) + sourceBytes*len(cfg.Sources))
	for _, subject := range cfg.Subjects {
		bytes += memory.OfSubject(subject)
	}
	return max(bytes-usualBytes, 0)
}

// inflatesSubjects reports whether a transform can make a small message large, after the limits of queues have counted it.
func inflatesSubjects(cfg *api.StreamConfig) (inflates bool) {
	const destinationMax, copiesMax = 4 << 10, 8
	check := func(source, destination string) {
		if len(destination) > destinationMax {
			inflates = true
		} else if t, err := transform.New(source, destination); err == nil && t != nil && t.Copies() > copiesMax {
			inflates = true
		}
	}
	if t := cfg.SubjectTransform; t != nil {
		check(t.Source, t.Destination)
	}
	if r := cfg.Republish; r != nil {
		check(r.Source, r.Destination)
	}
	for _, origin := range append([]*api.StreamSource{cfg.Mirror}, cfg.Sources...) {
		if origin == nil {
			continue
		}
		for _, t := range origin.SubjectTransforms {
			check(t.Source, t.Destination)
		}
	}
	return inflates
}

// admitConfig returns an error if there is no memory for a new stream, or for the larger configuration of an existing one.
func (a *Account) admitConfig(cfg *api.StreamConfig) *api.Error {
	if b := a.m.config.Memory; b.Pool(memory.Streams).Enforced() && (configBytes(cfg) > b.Heap()/8 || inflatesSubjects(cfg)) {
		return api.ErrStreamInvalidConfig.With("the configuration, or the result of a subject transform, is too large for the server's memory")
	}
	const largeGrowth = 16 << 10
	old := a.configs.Stream(cfg.Name)
	growth := configBytes(cfg) - configBytes(old)
	if old != nil && growth <= 0 {
		return nil
	}
	if err := a.m.config.Directory.AdmitStream(); err != nil || growth < largeGrowth {
		return err
	}
	return a.m.admitOnPeers()
}

// admitOnPeers returns an error if another server of the cluster has no memory for a large configuration.
func (m *Controller) admitOnPeers() *api.Error {
	if m.node == nil || !m.config.Memory.Pool(memory.Streams).Enforced() {
		return nil
	}
	server := m.node.View().WithoutMemory()
	if server == "" {
		return nil
	}
	err := *api.ErrInsufficientResources.Err()
	err.Description += fmt.Sprintf(": server %q has no memory for more large stream configurations", server)
	return &err
}
