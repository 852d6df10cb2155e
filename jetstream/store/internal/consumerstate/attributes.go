package consumerstate

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store/internal/format"
)

// An Attribute is a part of a consumer's state that only its owner understands. It is logged, replicated and checkpointed
// together with the pending messages. A state without attributes has the records and files of the first format.
type Attribute struct {
	Key   string
	Value []byte // shared and immutable; in a change, nil removes the attribute
}

// MarshalText implements encoding.TextMarshaler. A key may have any bytes, which a string of JSON would change.
func (a Attribute) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, appendAttributes(nil, []Attribute{a})), nil
}

// UnmarshalText implements encoding.TextUnmarshaler. Errors: ErrCorrupt.
func (a *Attribute) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	r := &fields.Reader{Rest: b}
	list := readAttributes(r, nil)
	if err != nil || !r.Done() || len(list) != 1 {
		return format.ErrCorrupt
	}
	*a = list[0]
	return nil
}

// attributeTable holds the attributes of one consumer. A nil table is empty.
type attributeTable struct {
	values map[string][]byte
	bytes  int
}

// attributeOverhead is the size that an attribute counts beside its key and value.
const attributeOverhead = 8

// Attribute returns the value of an attribute, or nil. The caller must not change it.
func (c *State) Attribute(key string) []byte {
	if c.attributes == nil {
		return nil
	}
	return c.attributes.values[key]
}

// SetAttribute stores a value, which must not change afterwards. nil removes the attribute. Commit logs the changes in their order.
func (c *State) SetAttribute(key string, value []byte) {
	if !c.setAttribute(key, value) {
		return
	}
	e := c.collect()
	if n := len(e.attributes); n > 0 && e.attributes[n-1].Key == key {
		e.attributes = e.attributes[:n-1]
	}
	e.attributes = append(e.attributes, Attribute{key, value})
}

// setAttribute returns false if there was nothing to remove.
func (c *State) setAttribute(key string, value []byte) bool {
	old := c.Attribute(key)
	if old == nil && value == nil {
		return false
	}
	if c.attributes == nil {
		c.attributes = &attributeTable{values: map[string][]byte{}}
	}
	t := c.attributes
	if old != nil {
		t.bytes -= len(key) + len(old) + attributeOverhead
	}
	if value != nil {
		t.values[key] = value
		t.bytes = t.bytes + len(key) + len(value) + attributeOverhead
	} else {
		delete(t.values, key)
		if len(t.values) == 0 {
			c.attributes = nil // maps do not shrink
		}
	}
	return true
}

// Attributes returns all attributes, ordered by key.
func (c *State) Attributes() []Attribute {
	if c.attributes == nil {
		return nil
	}
	out := make([]Attribute, 0, len(c.attributes.values))
	for _, key := range slices.Sorted(maps.Keys(c.attributes.values)) {
		out = append(out, Attribute{key, c.Attribute(key)})
	}
	return out
}

// AttributeBytes returns about the size that the attributes have in a checkpoint.
func (c *State) AttributeBytes() int {
	if c.attributes == nil {
		return 0
	}
	return c.attributes.bytes
}

// appendAttributes encodes a list that is not empty.
//
// Shape, uvarints: count, and for each attribute the length of the key | key | 0 for a removal, or 1 + the length of the value | value.
func appendAttributes(dst []byte, list []Attribute) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, a := range list {
		dst = append(binary.AppendUvarint(dst, uint64(len(a.Key))), a.Key...)
		if a.Value == nil {
			dst = append(dst, 0)
		} else {
			dst = append(binary.AppendUvarint(dst, uint64(len(a.Value))+1), a.Value...)
		}
	}
	return dst
}

// readAttributes decodes the result of appendAttributes, and appends copies to out.
func readAttributes(r *fields.Reader, out []Attribute) []Attribute {
	for range r.Count(2) {
		a := Attribute{Key: string(r.Bytes())}
		if n := r.Number(); n > 0 {
			a.Value = bytes.Clone(r.Take(n - 1))
		}
		out = append(out, a)
	}
	return out
}
