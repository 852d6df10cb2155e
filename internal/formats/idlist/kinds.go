package idlist

import (
	"encoding/binary"

	"peregrine/jetstream/store"
)

const (
	copyPrefix   = "\r\nC"
	lossesPrefix = "\r\nL"

	copyHead = len(copyPrefix) + 8
	copyTail = 9
)

// A Copy describes a message that another stream has stored first. Its numbers are hashes.
type Copy struct {
	Content          uint64
	Origin, Position uint32
	Sourced          bool // its stored form tells all of this
}

// AppendCopy appends the id of a copy with the Nats-Msg-Id id.
func AppendCopy(dst, id []byte, c Copy) []byte {
	dst = append(binary.LittleEndian.AppendUint64(append(dst, copyPrefix...), c.Content), id...)
	dst = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(dst, c.Origin), c.Position)
	if c.Sourced {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// IsCopy reports whether an id is a result of AppendCopy.
func IsCopy(id []byte) bool {
	return len(id) > copyHead+copyTail && string(id[:len(copyPrefix)]) == copyPrefix
}

// IsUnmarkedCopy reports whether an id belongs to a copy whose stored form does not tell that id.
func IsUnmarkedCopy(id []byte) bool { return IsCopy(id) && id[len(id)-1] == 0 }

// Lookup returns the part of an id by which a stream finds it. For a copy, that is the content and the Nats-Msg-Id.
func Lookup(id []byte) []byte {
	if IsCopy(id) {
		return id[:len(id)-copyTail]
	}
	return id
}

// MsgID returns the Nats-Msg-Id in an id.
func MsgID(id []byte) []byte {
	if IsCopy(id) {
		return id[copyHead : len(id)-copyTail]
	}
	return id
}

// Successive reports whether two copies are different messages of the same origin.
func Successive(a, b []byte) bool {
	a, b = a[len(a)-copyTail:], b[len(b)-copyTail:]
	return [4]byte(a) == [4]byte(b) && [4]byte(a[4:]) != [4]byte(b[4:])
}

// AddLosses adds a result of store.Queries.Losses.
func (n *Newest) AddLosses(losses [][]byte) {
	for _, list := range losses {
		n.Add(ID{ID: append([]byte(lossesPrefix), list...)})
	}
}

// lossesOf returns the list of losses in an element, or nil.
func lossesOf(id ID) []byte {
	if id.Seq != 0 || len(id.ID) < len(lossesPrefix) || string(id.ID[:len(lossesPrefix)]) != lossesPrefix {
		return nil
	}
	return id.ID[len(lossesPrefix):]
}

// CutLosses separates the lists of losses from the other elements. The results may share the memory of list.
func CutLosses(list []byte) (rest []byte, losses [][]byte) {
	for id := range All(list) {
		if found := lossesOf(id); found != nil {
			losses = append(losses, found)
		}
	}
	if losses == nil {
		return list, nil
	}
	for id := range All(list) {
		if lossesOf(id) == nil {
			rest = Append(rest, id)
		}
	}
	return rest, losses
}

// RenameLosses returns a list whose losses have other subjects.
func RenameLosses(list []byte, rename func(subject string) string) []byte {
	rest, losses := CutLosses(list)
	for _, found := range losses {
		rest = Append(rest, ID{ID: append([]byte(lossesPrefix), store.RenameLosses(found, rename)...)})
	}
	return rest
}
