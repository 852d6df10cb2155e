package edges

import (
	"slices"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

func (e *edge) origin() *api.StreamSource {
	return &api.StreamSource{Name: "DATA", External: &api.ExternalStream{APIPrefix: "$JS." + e.name + ".API"}}
}

func (e *edge) mirror() string { return "MIRROR_" + e.name }

// drawSources returns sources for the edge. Each start lies before the first message, whatever the clock of the edge shows.
func (e *edge) drawSources(r virtual.Random) (sources []*api.StreamSource) {
	subjects := []string{e.name + "." + kinds[0]}
	for _, kind := range kinds[1:] {
		if r.Percent(50) {
			subjects = append(subjects, e.name+"."+kind)
		}
	}
	first := e.origin()
	if r.Percent(20) {
		first.OptStartTime = new(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))
	}
	if r.Percent(20) {
		first.External.DeliverPrefix = "deliver." + e.name
	}
	switch n := r.IntN(100); {
	case n < 15 && !e.steady && e.retention != api.RetentionInterest:
		return nil
	case n < 45: // no filter
	case n < 75 && !e.steady: // one source for each subject
		for _, subject := range subjects {
			s := *first
			s.FilterSubject = subject
			sources = append(sources, &s)
		}
		return sources
	default:
		for _, subject := range subjects {
			first.SubjectTransforms = append(first.SubjectTransforms, api.SubjectTransform{Source: subject})
		}
	}
	return []*api.StreamSource{first}
}

// setSources notes the sources of the next configuration.
func (e *edge) setSources(sources []*api.StreamSource) {
	if len(sources) > 0 {
		e.former = sources
	}
	e.sources = sources
	for _, kind := range kinds {
		if subject := e.name + "." + kind; e.selects(subject) {
			e.selected[subject] = true
		}
	}
}

// selects reports whether the newest configuration selects a subject.
func (e *edge) selects(subject string) bool {
	return slices.ContainsFunc(e.sources, func(s *api.StreamSource) bool {
		return unfiltered(s) || s.FilterSubject == subject || slices.Contains(s.SubjectTransforms, api.SubjectTransform{Source: subject})
	})
}

func unfiltered(s *api.StreamSource) bool {
	return s.FilterSubject == "" && len(s.SubjectTransforms) == 0
}

// configure creates or updates ALL.
func (f *fleet) configure(verb string) {
	config := f.config
	for _, e := range f.edges {
		config.Sources = append(config.Sources, e.sources...)
	}
	f.operator.insist("STREAM."+verb+".ALL", &config, nil)
}

// change updates the sources of an edge.
func (f *fleet) change(e *edge, sources []*api.StreamSource) {
	f.s.Count("update of a source")
	e.setSources(sources)
	f.configure("UPDATE")
}

// read is the course of the reader.
func (f *fleet) read() {
	c := newClient(f.s, "reader", f.hub...)
	for next, purged := uint64(1), uint64(1); ; c.s.Sleep(c.random.Duration(500*time.Millisecond, 2*time.Second)) {
		var info api.StreamInfo
		if c.call("STREAM.INFO.ALL", nil, &info) != nil {
			continue
		}
		if f.config.MaxMsgs > 0 && info.State.Msgs == uint64(f.config.MaxMsgs) {
			f.s.Count("full hub")
		}
		for ; next <= info.State.LastSeq; next++ {
			m, err := c.get("ALL", next)
			if err != nil {
				break
			}
			f.audit(m)
		}
		f.audited = next - 1
		if f.purges && purged < next && c.call("STREAM.PURGE.ALL", map[string]uint64{"seq": next}, nil) == nil {
			f.s.Count("purge of the hub")
			purged = next
		}
	}
}

// audit checks the next message of ALL. A wider filter fetches older messages, so the order holds only for each subject.
func (f *fleet) audit(stored *api.StoredMsg) {
	var m *message
	i := slices.IndexFunc(f.edges, func(e *edge) bool { return strings.HasPrefix(stored.Subject, e.name+".") })
	if i >= 0 {
		m = f.edges[i].find(stored)
	}
	if m == nil || !f.edges[i].selected[m.subject] {
		f.s.Abort(virtual.Altered, "ALL has %.40q on %s as sequence %d, which no source selects", stored.Data, stored.Subject, stored.Sequence)
	}
	e := f.edges[i]
	if m.copied {
		f.s.Abort(virtual.Twice, "ALL has %v again as sequence %d", m, stored.Sequence)
	}
	for _, other := range e.messages {
		switch {
		case other.life != m.life, other.subject != m.subject && !(e.steady && e.selected[other.subject]):
		case other.number > m.number && other.copied && m.seq != 0:
			f.s.Abort(virtual.Disorder, "ALL has %v as sequence %d, after %v", m, stored.Sequence, other)
		case other.number < m.number && other.owed && !other.copied:
			f.s.Abort(virtual.Skipped, "ALL has %v as sequence %d, but not %v", m, stored.Sequence, other)
		}
	}
	m.copied = true
	f.s.Count("message from an origin with " + e.retention.String())
}
