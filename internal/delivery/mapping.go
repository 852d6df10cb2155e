package delivery

import (
	"peregrine/codec"
)

// Mapped applies the mappings of the client's account. It returns f itself, or a copy
// with another subject; the subject is empty if the mappings drop the message. The copy
// is valid until the next call. t may be nil.
func (c *Client) Mapped(f *codec.Frame, t *Trace) *codec.Frame {
	if !c.Account.Mappings.Load().Concerns(f.Subject) {
		return f
	}
	return c.mapped(f, t)
}

func (c *Client) mapped(f *codec.Frame, t *Trace) *codec.Frame {
	ms := c.Account.Mappings.Load()
	if ms == nil { // a reload has just removed the mappings
		return f
	}
	d := c.Dispatcher
	subject, changed := ms.Map(d.mapRoom[:0], f.Subject, d.hub.options().ClusterName, nil)
	d.mapRoom = subject[:0]
	if !changed {
		return f
	}
	if d.Trace {
		c.Tracef("<<- [MAPPING %s -> %s]", f.Subject, subject)
	}
	if t != nil {
		t.record.Mapping(string(subject))
	}
	d.mapFrame = *f
	d.mapFrame.Subject = subject
	return &d.mapFrame
}
