package message

import (
	"bytes"
	"encoding/binary"
)

// SparkplugEvent is a message of Sparkplug B that an aware server acts on.
type SparkplugEvent uint8

// The events. A birth is also retained below CertificatePrefix. The death of a node gets the time at which the server sends it,
// because it is a will. A node reports the death of a device itself, with the right time.
const (
	NoEvent SparkplugEvent = iota
	Birth
	Death
)

// CertificatePrefix precedes the subject of a birth in the subject of its retained copy.
const CertificatePrefix = "$sparkplug.certificates."

// sparkplugPrefix is the subject of the topic "spBv1.0/".
const sparkplugPrefix = "spBv1//0."

// Sparkplug examines a subject. The topic has the form spBv1.0/<group>/<type>/<node>[/<device>].
func Sparkplug(subject []byte) SparkplugEvent {
	rest, ok := bytes.CutPrefix(subject, []byte(sparkplugPrefix))
	if !ok {
		return NoEvent
	}
	if dots := bytes.Count(rest, []byte{'.'}); dots != 2 && dots != 3 {
		return NoEvent
	}
	_, rest, _ = bytes.Cut(rest, []byte{'.'})
	kind, _, _ := bytes.Cut(rest, []byte{'.'})
	switch string(kind) {
	case "NBIRTH", "DBIRTH":
		return Birth
	case "NDEATH":
		return Death
	}
	return NoEvent
}

// timestampKey is the protobuf key of field 1 as a varint.
const timestampKey = 1 << 3

// Stamped returns the protobuf payload with its timestamp replaced by now, in Unix milliseconds, or with that
// timestamp at its end. It returns payload itself if the payload cannot be parsed.
func Stamped(payload []byte, now int64) []byte {
	stamp := binary.AppendUvarint([]byte{timestampKey}, uint64(now))
	out := make([]byte, 0, len(payload)+len(stamp))
	found := false
	for rest := payload; len(rest) > 0; {
		key, size := protobufField(rest)
		switch {
		case size == 0:
			return payload
		case key == timestampKey:
			out = append(out, stamp...)
			found = true
		default:
			out = append(out, rest[:size]...)
		}
		rest = rest[size:]
	}
	if !found {
		out = append(out, stamp...)
	}
	return out
}

// protobufField returns the key and the whole size of the first field of b. size is 0 if the field is malformed.
func protobufField(b []byte) (key uint64, size int) {
	key, size = binary.Uvarint(b)
	if size <= 0 || key>>3 == 0 {
		return 0, 0
	}
	value, n := binary.Uvarint(b[size:])
	switch wire := key & 7; {
	case wire == 0 && n > 0:
		size += n
	case wire == 1:
		size += 8
	case wire == 2 && n > 0 && value <= uint64(len(b)):
		size += n + int(value)
	case wire == 5:
		size += 4
	default:
		return 0, 0
	}
	if size > len(b) {
		return 0, 0
	}
	return key, size
}
