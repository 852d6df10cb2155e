package natsstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"time"

	"github.com/klauspost/compress/s2"
)

// groupsFolder is the folder of the raft groups in the folder of the system account.
const groupsFolder = "_js_"

// A Cluster is the meta state of one member: its last snapshot with all later entries. The last entries may not have
// been committed.
type Cluster struct {
	Dir         string
	Term, Index uint64    // of the last entry
	Servers     []string  // peer ids
	Joined      time.Time // when the member created its meta log; zero if unknown
	Streams     map[StreamName]*Assignment

	folder *Folder
}

// StreamName is the name of a stream with its account.
type StreamName struct{ Account, Name string }

// An Assignment places a stream or consumer. Its exported fields are those of nats-server's JSON.
type Assignment struct {
	Client struct {
		Account string `json:"acc"`
		Service string `json:"svc"` // replaces Account
	} `json:"client"`
	// Created changes whenever a client creates an existing stream again. It is fixed for a consumer.
	Created time.Time `json:"created"`
	Group   struct {
		Name  string   `json:"name"`
		Peers []string `json:"peers"`
	} `json:"group"`
	// Stream is the configuration of a stream, or the name of a consumer's stream.
	Stream json.RawMessage `json:"stream"`

	// Sync is a random subject that a stream keeps for its whole life.
	Sync      string                 `json:"sync"`
	Consumers map[string]*Assignment `json:"-"`

	// These are for a consumer.
	Name     string                     `json:"name"`
	Consumer map[string]json.RawMessage `json:"consumer"`
}

// streamName returns the name of the stream that is assigned, or of the consumer's stream.
func (a *Assignment) streamName() (StreamName, error) {
	var config struct{ Name string }
	err := json.Unmarshal(a.Stream, &config.Name)
	if err != nil {
		err = json.Unmarshal(a.Stream, &config)
	}
	return StreamName{cmp.Or(a.Client.Service, a.Client.Account), config.Name}, err
}

// Cluster returns the meta state, or nil if the folder is not that of a member. A state that cannot be read is a loss,
// and the result then has the part before the damage. Errors: ErrNoKey.
func (f *Folder) Cluster() (*Cluster, error) {
	accounts, _ := fs.ReadDir(f.FS, ".") // Streams reports an error
	for _, account := range accounts {
		dir := path.Join(account.Name(), groupsFolder)
		if _, err := fs.Stat(f.FS, dir); err != nil {
			continue
		}
		c := &Cluster{Dir: dir, Streams: map[StreamName]*Assignment{}, folder: f}
		meta := path.Join(dir, "_meta_")
		err := c.read(meta)
		if errors.Is(err, ErrNoKey) {
			return nil, err
		}
		if err != nil {
			f.loss(meta, "the list of the cluster's streams cannot be read, so the replicas of this member may stay unused: %v", err)
		}
		return c, nil
	}
	return nil, nil
}

func (c *Cluster) read(dir string) (err error) {
	f := c.folder
	var state []byte
	if c.Servers, err = f.readPeers(dir); err == nil {
		c.Term, c.Index, state, err = f.readSnapshot(dir)
	}
	if err == nil {
		err = c.load(state)
	}
	if err != nil {
		return err
	}
	var damage error
	log, ok, err := f.openLog(dir, func(found Finding) {
		if found.Loss && damage == nil {
			damage = fmt.Errorf("%s: %s", path.Base(found.Path), found.Text)
		}
	})
	if !ok || err != nil {
		return cmp.Or(err, damage)
	}
	c.Joined = log.Created
	term, index, skipped, err := readLog(log, c.Index, c.apply)
	if skipped > 0 {
		return fmt.Errorf("the log lacks record %d", skipped)
	}
	if index > 0 {
		c.Term, c.Index = term, index
	}
	return cmp.Or(err, damage)
}

// load replaces the state by that of a snapshot.
func (c *Cluster) load(state []byte) error {
	clear(c.Streams)
	if len(state) == 0 {
		return nil
	}
	var streams []struct {
		Assignment
		List []*Assignment `json:"Consumers"`
	}
	text, err := decompress(state, stateMax)
	if err == nil {
		err = json.Unmarshal(text, &streams)
	}
	for i := 0; i < len(streams) && err == nil; i++ {
		s := &streams[i]
		err = c.change(opAssignStream, &s.Assignment)
		for _, consumer := range s.List {
			if consumer != nil && err == nil {
				s.Consumers[consumer.Name] = consumer
			}
		}
	}
	return err
}

func (c *Cluster) apply(kind byte, data []byte) (err error) {
	if kind == entrySnapshot {
		return c.load(data)
	}
	if kind != entryNormal || len(data) == 0 {
		return nil
	}
	op := data[0]
	text := data[1:]
	if op == opAssignCompressed {
		op = opAssignConsumer
		text, err = io.ReadAll(io.LimitReader(s2.NewReader(bytes.NewReader(text)), metaMax))
	}
	a := new(Assignment)
	if err == nil {
		err = json.Unmarshal(text, a)
	}
	if err != nil {
		return err
	}
	return c.change(op, a)
}

func (c *Cluster) change(op byte, a *Assignment) error {
	name, err := a.streamName()
	if err != nil {
		return err
	}
	old := c.Streams[name]
	switch op {
	case opAssignStream, opUpdateStream:
		if old == nil && op == opUpdateStream {
			break
		}
		c.Streams[name] = a
		a.Consumers = map[string]*Assignment{}
		if old != nil {
			a.Consumers = old.Consumers
			a.Sync = cmp.Or(a.Sync, old.Sync)
		}
	case opRemoveStream:
		delete(c.Streams, name)
	case opAssignConsumer:
		if old != nil {
			old.Consumers[a.Name] = a
		}
	case opRemoveConsumer:
		// A late removal of an earlier consumer of this name has another group.
		if old != nil && old.Consumers[a.Name] != nil && (a.Group.Name == "" || a.Group.Name == old.Consumers[a.Name].Group.Name) {
			delete(old.Consumers, a.Name)
		}
	default:
		return errRecord
	}
	return nil
}
