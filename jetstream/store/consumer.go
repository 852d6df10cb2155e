package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/consumerstate"
)

// A ConsumerState stores the state of one consumer. Logging, checkpoints and recovery
// work as for Messages. Its owner defines the meaning of the state. One goroutine
// owns it.
type ConsumerState struct {
	consumerContent

	files      *Files // Dir is the folder with the two files; shared with other consumers
	name       string
	log        Log
	generation uint64
	proven     bool // this process has written the files
	position   uint64
	next       *consumerCheckpoint
	busy       *Job
	stopped    error
	full       bool // a job has found the disk full, so jobs wait for Room
	stale      bool // the files have an old key or differ, so they need a checkpoint
	scratch    []byte
}

// consumerContent keeps the embedded field private.
type consumerContent = consumerstate.State

const (
	magicConsumer = 0x43534750 // "PGSC"
	consumerHead  = 24
	consumerMax   = 1 << 30
)

type consumerCheckpoint struct {
	position uint64
	version  uint16
	body     []byte
}

// noFiles are those of a consumer in memory.
var noFiles Files

// NewMemoryConsumer returns a consumer without files. log may be nil.
func NewMemoryConsumer(log Log) *ConsumerState {
	return &ConsumerState{log: log, files: &noFiles}
}

// OpenConsumer opens the files name.a and name.b in f.Dir, which must exist. If
// there are no files, the consumer is new. The caller then replays the log from
// the returned position, which must not be older than the last position given to
// Log.Need. f is kept and must not change. Errors: ErrCorrupt if neither file is valid, ErrKey, ErrVersion.
func OpenConsumer(log Log, f *Files, name string) (*ConsumerState, uint64, error) {
	c := NewMemoryConsumer(log)
	c.files, c.name = f, name
	var failed error
	var raw [2][]byte
	from := -1
	for i, file := range c.names() {
		b, err := vfs.ReadFile(f.FS, file, consumerMax)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		try := NewMemoryConsumer(nil)
		try.files = c.files
		if err == nil {
			raw[i], err = b, try.decode(b)
		}
		if errors.Is(err, ErrVersion) { // the other file may be older
			return c, 0, fmt.Errorf("store: %s: %w", file, err)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("store: %s: %w", file, err))
		} else if from < 0 || try.generation > c.generation {
			from = i
			c.consumerContent = try.consumerContent
			c.generation, c.position, c.stale = try.generation, try.position, try.stale
		}
	}
	if from < 0 {
		return c, 0, failed
	}
	if !slices.Equal(raw[0], raw[1]) {
		c.files.logf("store: consumer %s: using %s: %v", name, c.names()[from], cmp.Or(failed, errOtherCopy))
		c.stale = true
	}
	return c, c.position, nil
}

// NewConsumer returns a new consumer. A checkpoint creates its files for
// OpenConsumer. There must be no files of that name.
func NewConsumer(log Log, f *Files, name string) *ConsumerState {
	c := NewMemoryConsumer(log)
	c.files, c.name = f, name
	return c
}

// Stopped returns the reason why the consumer accepts no more changes, or nil.
func (c *ConsumerState) Stopped() error { return c.stopped }

// Stop makes the consumer refuse all further changes.
func (c *ConsumerState) Stop(err error) {
	if c.stopped == nil {
		c.stopped = stoppedError{err}
	}
}

// Stale is like Checkpointer.Stale. One checkpoint is enough to end it.
func (c *ConsumerState) Stale() bool { return c.stopped == nil && c.stale }

// Checkpointing reports whether a checkpoint is in progress.
func (c *ConsumerState) Checkpointing() bool {
	return c.stopped == nil && (c.next != nil || c.busy != nil)
}

func (c *ConsumerState) names() [2]string {
	base := path.Join(c.files.Dir, c.name)
	return [2]string{base + ".a", base + ".b"}
}

// Commit logs the changes since the last Commit as one record. Without changes it logs nothing. Errors: ErrStopped.
func (c *ConsumerState) Commit() error {
	if c.stopped != nil {
		return c.stopped
	}
	consumerstate.Commit(&c.consumerContent, c.log)
	return nil
}

// Replace gives the consumer a result of Whole as its state, and commits that. Errors: ErrStopped.
func (c *ConsumerState) Replace(whole *ConsumerChange) error {
	consumerstate.Replace(&c.consumerContent, whole)
	return c.Commit()
}

// Apply changes the state and logs the change, after the changes that are not
// committed yet. ch is borrowed. Errors: ErrStopped.
func (c *ConsumerState) Apply(ch *ConsumerChange) error {
	if err := c.Commit(); err != nil {
		return err
	}
	consumerstate.Apply(&c.consumerContent, ch)
	if c.log != nil {
		c.scratch = consumerstate.AppendChange(c.scratch[:0], ch)
		c.log.Append(consumerstate.Kind(ch, false), c.scratch, nil)
	}
	return nil
}

// encode returns the content of a consumer's file.
//
// Shape, little-endian: magic u32 | version u16 | cipher u8 | zero u8 | generation
// u64 | position u64 | the whole state as a change, encrypted if there is a key |
// sum u64, the xxh64 of all before it.
func (c *ConsumerState) encode(cp *consumerCheckpoint, generation uint64) ([]byte, error) {
	if len(cp.body) > consumerMax-vfs.BlockSize { // no opening could read it
		return nil, fmt.Errorf("store: the state of consumer %s has %d bytes, and the limit is %d", c.name, len(cp.body), consumerMax)
	}
	out := little.AppendUint32(nil, magicConsumer)
	out = little.AppendUint16(out, cp.version)
	out = append(out, 0, 0)
	out = little.AppendUint64(out, generation)
	out = little.AppendUint64(out, cp.position)
	if len(c.files.Keys) > 0 {
		encrypter, err := newEncrypter(c.files.Keys[0], c.files.Random)
		if err != nil {
			return nil, err
		}
		out[6] = uint8(c.files.Keys[0].Cipher)
		if out, err = encrypter.Encrypt(out, cp.body, out[:consumerHead:consumerHead]); err != nil {
			return nil, err
		}
	} else {
		out = append(out, cp.body...)
	}
	return little.AppendUint64(out, xxhash.Sum64(out)), nil
}

func (c *ConsumerState) decode(b []byte) error {
	end := len(b) - 8
	if end < consumerHead || little.Uint32(b) != magicConsumer || xxhash.Sum64(b[:end]) != little.Uint64(b[end:]) {
		return ErrCorrupt
	}
	if version := little.Uint16(b[4:]); version < consumerstate.VersionMin || version > consumerstate.VersionMax {
		return fmt.Errorf("%w: format %d", ErrVersion, version)
	}
	c.generation, c.position = little.Uint64(b[8:]), little.Uint64(b[16:])
	body := b[consumerHead:end]
	if b[6] != uint8(NoCipher) {
		var err error
		if body, c.stale, err = openWithAny(c.files.Keys, Cipher(b[6]), body, b[:consumerHead]); err != nil {
			return err
		}
	} else {
		c.stale = len(c.files.Keys) > 0
	}
	var ch ConsumerChange
	if !consumerstate.Decode(&ch, body) {
		return ErrCorrupt
	}
	consumerstate.Apply(&c.consumerContent, &ch)
	return nil
}

// openWithAny decrypts b with the first key that fits. stale means that this is
// not the key for new data.
func openWithAny(keys []Key, cipher Cipher, b, bound []byte) (plain []byte, stale bool, err error) {
	for i, k := range keys {
		outer, err := newEncrypter(Key{cipher, k.Secret}, nil)
		if err != nil {
			continue
		}
		if plain, ok := outer.Decrypt(nil, b, bound); ok {
			return plain, i > 0 || k.Cipher != cipher, nil
		}
	}
	return nil, false, ErrKey
}

// Checkpoint requests a checkpoint. Work returns its job when the log has
// committed all changes. Commit must be called before.
func (c *ConsumerState) Checkpoint() {
	if c.name == "" || c.next != nil || c.stopped != nil {
		return
	}
	whole := c.Whole()
	cp := &consumerCheckpoint{version: consumerstate.Version(&whole), body: consumerstate.AppendChange(nil, &whole)}
	if c.log != nil {
		cp.position = c.log.End()
	}
	c.next = cp
}

// Work returns the next job. Any goroutine may run it; then it goes to Finish.
// Work returns nil if there is no job, if one is running, or if the log must
// commit more first.
func (c *ConsumerState) Work() *Job {
	cp := c.next
	if cp == nil || c.busy != nil || c.stopped != nil || c.full || (c.log != nil && c.log.Committed() < cp.position) {
		return nil
	}
	generation, names, proven := c.generation+1, c.names(), c.proven
	content, err := c.encode(cp, generation)
	c.busy = &Job{
		files: *c.files,
		run: func(j *Job) error {
			if err != nil {
				return err
			}
			return vfs.WriteTwice(j.files.FS, names, content, proven)
		},
		finish: func(*Job) {
			c.generation, c.position, c.next, c.stale, c.proven = generation, cp.position, nil, false, true
			if c.log != nil {
				c.log.Need(cp.position)
			}
		},
	}
	return c.busy
}

// Full reports that a job has failed because the disk is full. Work returns no job until Room is called.
func (c *ConsumerState) Full() bool { return c.stopped == nil && c.full }

// Room reports that the disk may have space again.
func (c *ConsumerState) Room() { c.full = false }

// Finish handles a finished job. An error stops the consumer, except if the disk is
// full.
func (c *ConsumerState) Finish(j *Job) {
	c.busy = nil
	if vfs.NoRoom(j.err) {
		c.full = true
		return
	}
	if j.err != nil {
		c.stopped = stoppedError{j.err}
		return
	}
	j.finish(j)
}
