package broker

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"strconv"

	"peregrine/codec"
)

// Keys names the QoS 2 messages of a persistent session, for receivers that cannot store a message together with its packet id.
// The client's second attempt gets the same key, on any server. The next message with that packet id gets another one.
//
// The generation of a packet id is epoch, or epoch+1 if the id is in released. A PUBREL raises the generation of its id, and no
// generation ever falls. A new epoch also raises the ids that the last one has not used. If the first attempt of such a message
// is in doubt just then, it may be stored twice; a client that uses its ids in turn has no such id.
type Keys struct {
	session  uint64 // the session's incarnation
	epoch    uint64
	released IDSet
}

// releasedMax bounds the ranges of Keys.released.
const releasedMax = 256

// keysHeader is the header line of the received ids that has the generations.
const keysHeader = "Nmqtt-Generations"

// Of returns the key of the present message with a packet id. The checksum protects a client that has forgotten its last message.
func (k *Keys) Of(id uint16, payload []byte) string {
	generation := k.epoch
	if k.released.Has(id) {
		generation++
	}
	key := strconv.AppendUint(make([]byte, 0, 48), k.session, 36)
	for _, n := range [...]uint64{uint64(id), generation, uint64(crc32.ChecksumIEEE(payload))} {
		key = strconv.AppendUint(append(key, '.'), n, 36)
	}
	return string(key)
}

// Release ends the message with a packet id.
func (k *Keys) Release(id uint16) {
	if k.released.Has(id) || len(k.released.ranges) >= releasedMax {
		k.epoch++
		k.released = IDSet{ranges: k.released.ranges[:0]}
	}
	k.released.Add(id)
}

// appendLine appends the stored form to header lines.
//
// Shape, in base64: epoch uvarint | released, see IDSet.appendTo.
func (k *Keys) appendLine(lines []byte) []byte {
	raw := k.released.appendTo(binary.AppendUvarint(make([]byte, 0, 32), k.epoch))
	return append(base64.RawURLEncoding.AppendEncode(append(lines, keysHeader+": "...), raw), "\r\n"...)
}

// parseKeys reads the line of appendLine. Releases up to 0.2.0 write none, and they also drop the session's incarnation.
func parseKeys(header []byte) (k Keys, ok bool) {
	value := codec.HeaderGet(header, keysHeader)
	if value == nil {
		return k, true
	}
	raw, err := base64.RawURLEncoding.AppendDecode(nil, value)
	epoch, n := binary.Uvarint(raw)
	if err != nil || n <= 0 {
		return k, false
	}
	k.epoch = epoch
	k.released, ok = parseIDSet(raw[n:])
	return k, ok
}

// MessageID returns the Nats-Msg-Id for a copy of a message with a key. place distinguishes the copies in one stream.
func (j *Job) MessageID(destination []byte) string {
	sum := sha256.Sum256(append(append(append(make([]byte, 0, 256), j.Key...), ' '), destination...))
	return base64.RawURLEncoding.EncodeToString(sum[:15])
}

// appendID appends the header line with the message id of an identified entry for s. All members of a shared subscription have the same id.
func (e *entry) appendID(lines []byte, s *session) []byte {
	if !e.identified {
		return lines
	}
	destination := string(e.job.Message.Subject) + " " + e.filter
	if !isShared(e.filter) {
		destination += "\t" + s.key
	}
	return codec.AppendHeaderLine(lines, "Nats-Msg-Id", e.job.MessageID([]byte(destination)))
}
