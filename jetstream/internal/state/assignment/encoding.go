package assignment

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/raft"
)

// ValueBytesMax bounds the value of a record.
const ValueBytesMax = 2 << 20

const (
	version = 1

	headKey         = "head"
	serverPrefix    = "server."
	streamPrefix    = "stream."
	tombstonePrefix = "deleted."
)

// ErrMalformed means that a record does not have its format.
var ErrMalformed = errors.New("malformed record")

// Put returns the change that stores the head.
func (h Head) Put() Change { return put(headKey, h) }

// Put returns the change that stores the server.
func (s *Server) Put() Change { return put(key(serverPrefix, s.ID()), s) }

// Delete returns the change that removes the server.
func (s *Server) Delete() Change { return Change{Key: key(serverPrefix, s.ID())} }

// Put returns the change that stores the assignment. The caller must check its size against ValueBytesMax.
func (s *Stream) Put() Change { return put(key(streamPrefix, s.ID), s) }

// Delete returns the change that removes the assignment. It deletes no data.
func (s *Stream) Delete() Change { return Change{Key: key(streamPrefix, s.ID)} }

// Put returns the change that stores the tombstone.
func (t *Tombstone) Put() Change { return put(key(tombstonePrefix, t.ID), t) }

// Delete returns the change that removes the tombstone.
func (t *Tombstone) Delete() Change { return Change{Key: key(tombstonePrefix, t.ID)} }

func key[N ~uint64](prefix string, id N) string { return prefix + strconv.FormatUint(uint64(id), 16) }

func put(key string, record any) Change {
	text, err := json.Marshal(record)
	if err != nil {
		panic("assignment: a record is no JSON: " + err.Error())
	}
	return Change{key, append([]byte{version}, text...)}
}

// A Delta is a decoded list of changes. A nil value in a map is a deletion.
type Delta struct {
	Head       *Head // nil: unchanged
	Servers    map[peers.ServerID]*Server
	Streams    map[ID]*Stream
	Tombstones map[ID]*Tombstone
}

// Decode decodes changes. Of several changes of one key, the last one counts. A malformed record is left out and
// reported in err, and the result has all others.
func Decode(changes []Change) (d Delta, err error) {
	d = Delta{Servers: map[peers.ServerID]*Server{}, Streams: map[ID]*Stream{}, Tombstones: map[ID]*Tombstone{}}
	for _, c := range changes {
		if e := d.add(c); e != nil && err == nil {
			err = fmt.Errorf("%w %.40q: %w", ErrMalformed, c.Key, e)
		}
	}
	return d, err
}

func (d *Delta) add(c Change) error {
	switch {
	case len(c.Value) > ValueBytesMax:
		return fmt.Errorf("%d bytes", len(c.Value))
	case c.Key == headKey:
		h := new(Head)
		err := readJSON(c.Value, h)
		if err == nil {
			d.Head = h
		}
		return err
	case strings.HasPrefix(c.Key, serverPrefix):
		return addRecord(d.Servers, c.Key[len(serverPrefix):], c.Value, readServer)
	case strings.HasPrefix(c.Key, streamPrefix):
		return addRecord(d.Streams, c.Key[len(streamPrefix):], c.Value, readStream)
	case strings.HasPrefix(c.Key, tombstonePrefix):
		return addRecord(d.Tombstones, c.Key[len(tombstonePrefix):], c.Value, readTombstone)
	}
	return nil
}

func addRecord[N ~uint64, R any](to map[N]*R, id string, value []byte, read func(N, []byte) (*R, error)) error {
	n, err := strconv.ParseUint(id, 16, 64)
	var record *R
	if err == nil && value != nil {
		record, err = read(N(n), value)
	}
	if err == nil {
		to[N(n)] = record
	}
	return err
}

func readJSON(value []byte, record any) error {
	if len(value) == 0 || value[0] == 0 {
		return errors.New("no version")
	}
	return json.Unmarshal(value[1:], record)
}

var errID = errors.New("the id is invalid or differs from the key")

func readServer(id peers.ServerID, value []byte) (*Server, error) {
	s := new(Server)
	if err := readJSON(value, s); err != nil {
		return nil, err
	}
	if s.ID() != id || !id.Valid() {
		return nil, errID
	}
	return s, nil
}

func readTombstone(id ID, value []byte) (*Tombstone, error) {
	t := new(Tombstone)
	switch err := readJSON(value, t); {
	case err != nil:
		return nil, err
	case value[0] != version: // it might mean something less than a deletion
		return nil, fmt.Errorf("version %d", value[0])
	case t.ID != id || id <= MetaGroup:
		return nil, errID
	}
	return t, nil
}

func readStream(id ID, value []byte) (*Stream, error) {
	s := new(Stream)
	outer := struct {
		*Stream
		Config json.RawMessage `json:"config"`
	}{Stream: s}
	err := readJSON(value, &outer)
	if err == nil {
		s.Config, s.Unsupported, err = api.ReadStored[api.StreamConfig](outer.Config)
	}
	switch {
	case err != nil:
		return nil, err
	case s.ID != id || id <= MetaGroup:
		return nil, errID
	case s.Name() == "" || !s.validMembers():
		return nil, errors.New("no name, or invalid members")
	case s.Unsupported == "" && value[0] != version:
		s.Unsupported = fmt.Sprintf("unsupported - assignment version: %d, current version: %d", value[0], version)
	}
	s.Config.Metadata = api.SharedMetadata(s.Config.Metadata)
	return s, nil
}

func (s *Stream) validMembers() bool {
	servers := s.Servers()
	for i, id := range servers {
		if i >= ReplicasMax || !id.Valid() || slices.Contains(servers[:i], id) {
			return false
		}
	}
	if s.Group == 0 {
		return len(s.Assigned) == 1 && len(servers) == 1
	}
	return s.Group > MetaGroup && len(s.Assigned) > 0 && max(len(s.Assigned), len(s.InitialVoters)) <= raft.VotersMax
}
