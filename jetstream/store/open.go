package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"peregrine/jetstream/store/seqset"
	"peregrine/vfs"
)

// A Report describes what Open found on disk.
type Report struct {
	// Fresh is true if there were no files, so that Open created a new stream.
	Fresh bool
	// Position is the position in the log where replay must begin.
	Position uint64
	// Lost lists messages that were stored but cannot be read any more. Load
	// returns ErrCorrupt for them.
	Lost []seqset.Range
	// Damage describes all damage found, with file and offset.
	Damage []error
	// Quarantined lists files that the state does not mention. Open moved them to
	// the folder quarantine.
	Quarantined []string
	// Attachment is the part of the checkpoint that belongs to the owner of a stream
	// with replicas; otherwise nil.
	Attachment []byte
}

// quarantineDir is the folder for files that the state does not mention.
const quarantineDir = "quarantine"

// Open opens the stream in files, or creates it. It reads the state, the
// columns of all blocks, and the records that are not in the columns. Different
// streams may be opened in parallel. Before any other call, the caller must
// replay the log from Report.Position; if the log begins later than that,
// changes were lost. Errors: ErrCorrupt if both copies of the state are
// damaged, ErrKey, and errors of the file system.
func Open(o Options, f Files) (*Messages, *Report, error) {
	s := newOnDisk(o, f)
	r := &Report{}
	body, found, err := s.readState()
	if err != nil {
		return nil, nil, err
	}
	if !found {
		r.Fresh = true
		err := s.create()
		s.setDirect()
		return s, r, err
	}
	if err := s.decodeState(body); err != nil {
		return nil, nil, fmt.Errorf("store: state of %s: %w", s.files.Dir, err)
	}
	if err := s.setKeys(); err != nil {
		return nil, nil, err
	}
	if _, replica := o.Log.(groupLog); replica && s.onlyCopy != "" {
		if err := s.syncOnlyCopy(); err != nil { // the state is stale, so a checkpoint follows
			s.files.Logf("store: %s: %v", s.path(s.onlyCopy), err)
		}
	}
	r.Position, r.Attachment, s.attached = s.position, s.attached, nil
	s.lostBefore = s.lost.Len()
	if s.findPartial(); s.partial.filed {
		if err := s.claimStrays(); err != nil {
			return nil, nil, err
		}
	}
	if err := s.tidyFolder(r); err != nil {
		return nil, nil, err
	}
	if err := s.loadBlocks(r); err != nil {
		s.Close()
		return nil, nil, err
	}
	s.setDirect()
	s.ageFrom = s.first
	return s, r, nil
}

// LostSinceOpen returns the number of lost messages that the checkpoint did not know when the stream was opened.
func (s *Messages) LostSinceOpen() uint64 {
	if s.disk == nil {
		return 0
	}
	return max(s.lost.Len(), s.lostBefore) - s.lostBefore
}

func newOnDisk(o Options, f Files) *Messages {
	s := newStream(o)
	s.disk = &disk{files: f.withDefaults(), erasing: map[*block]bool{}, erased: map[*block]bool{}}
	return s
}

// setKeys prepares the codec after the state was read. A stream that is not
// encrypted yet gets a key of its own if an operator's key is configured to
// protect that key; compaction then rewrites the stream with encryption.
func (s *Messages) setKeys() (err error) {
	s.disk.bind = s.identity
	if s.key.Cipher == NoCipher && len(s.files.Keys) > 0 {
		if err := s.newKey(); err != nil {
			return err
		}
		for _, b := range s.blocks {
			s.erasing[b] = true
		}
		s.stale = true
	}
	s.codec, err = s.newFormat()
	return err
}

func (s *Messages) random() io.Reader { return orSystemRandom(s.files.Random) }

func (s *Messages) newKey() error {
	s.key.Cipher = s.files.Keys[0].Cipher
	if _, err := io.ReadFull(s.random(), s.key.Secret[:]); err != nil {
		return fmt.Errorf("store: random: %w", err)
	}
	return nil
}

// create makes a new stream durable, because the stream's identity must be on
// disk before the first record is logged.
func (s *Messages) create() error {
	var id [8]byte
	if _, err := io.ReadFull(s.random(), id[:]); err != nil {
		return fmt.Errorf("store: random: %w", err)
	}
	if err := s.begin(little.Uint64(id[:])); err != nil {
		return err
	}
	if s.options.Log != nil {
		// A crash may lose the end of the log, and later records then get the same positions.
		s.position = s.options.Log.Committed()
	}
	s.generation = 1
	content, err := s.encodeState(s.appendState(nil, s.position), s.generation)
	if err == nil {
		err = createFolder(s.files, content)
		s.proven = true
	}
	if err != nil {
		return fmt.Errorf("store: create %s: %w", s.files.Dir, err)
	}
	return nil
}

// begin sets identity, first sequence and key of a new stream.
func (s *Messages) begin(identity uint64) (err error) {
	s.identity, s.disk.bind = identity, identity
	s.last = max(s.options.FirstSeq, 1) - 1
	s.first = s.last + 1
	if len(s.files.Keys) > 0 {
		if err := s.newKey(); err != nil {
			return err
		}
	}
	s.codec, err = s.newFormat()
	return err
}

// tidyFolder moves files that the state does not mention to quarantine. Files that the
// last checkpoint stopped using stay until the next checkpoint, because after a power
// cut the state before the last one may be the one that is read; see readState.
func (s *Messages) tidyFolder(r *Report) error {
	known := map[string]bool{quarantineDir: true}
	for _, name := range stateNames {
		known[name], known[vfs.Unfinished(name)] = true, true // a crash left them; the next checkpoint removes them
	}
	blocks := map[uint32]*block{}
	for _, b := range s.blocks {
		known[b.fileName()] = true
		blocks[b.id] = b
	}
	entries, err := s.files.FS.List(s.files.Dir)
	if err != nil {
		return fmt.Errorf("store: list %s: %w", s.files.Dir, err)
	}
	there, sizes := map[string]bool{}, map[string]int64{}
	for _, e := range entries {
		there[e.Name], sizes[e.Name] = true, e.Size
	}
	s.garbage = slices.DeleteFunc(s.garbage, func(g garbage) bool { return !there[g.name] })
	for _, g := range s.garbage {
		known[g.name] = true
		s.stale = s.stale || g.wipe
	}
	next := s.nextBlock
	for _, e := range entries {
		if known[e.Name] || s.unfinished(e.Name, next, blocks) {
			continue
		}
		if err := s.quarantine(e.Name); err != nil {
			return err
		}
		r.Quarantined = append(r.Quarantined, e.Name)
	}
	for _, g := range s.garbage {
		s.garbageBytes += sizes[g.name]
	}
	return nil
}

// unfinished reports whether name is the file of a block or generation that was
// begun after the last checkpoint. Its messages are also in the log or in the
// previous generation, so the file is not needed. The next checkpoint removes it,
// and until then no new file gets this name.
func (s *Messages) unfinished(name string, next uint32, blocks map[uint32]*block) bool {
	id, generation, ok := blockOfName(name)
	if !ok {
		return false
	}
	b := blocks[id]
	switch {
	case id >= next && id < 1<<32-1:
		s.nextBlock = max(s.nextBlock, id+1)
	case b != nil && generation > b.generation:
		b.tried = max(b.tried, generation)
	default:
		return false
	}
	s.garbage = append(s.garbage, garbage{name: name, wipe: true})
	return true
}

// quarantine moves a file that the state does not mention to the quarantine
// folder.
func (s *Messages) quarantine(name string) error {
	to, err := s.files.setAside(name)
	if err != nil {
		return fmt.Errorf("store: quarantine %s: %w", name, err)
	}
	s.files.Logf("store: %s: nobody knows %s: moved to %s", s.files.Dir, name, to)
	return nil
}

// setAside moves a file of a stream's folder to quarantine in a way that survives
// a crash, and returns its new name.
func (f Files) setAside(name string) (to string, err error) {
	target := path.Join(f.Dir, quarantineDir)
	if err := f.FS.MkdirAll(target); err != nil {
		return "", err
	}
	if err := f.FS.SyncDir(f.Dir); err != nil {
		return "", err
	}
	to = path.Join(target, name)
	for i := 1; ; i++ {
		if _, err := f.FS.Stat(to); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return "", err
		}
		to = path.Join(target, fmt.Sprintf("%s.%d", name, i))
	}
	if err := f.FS.Rename(path.Join(f.Dir, name), to); err != nil {
		return "", err
	}
	return to, f.FS.SyncDir(target)
}

// isBroken reports whether an error means damaged data, in contrast to a
// problem that may pass.
func isBroken(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, vfs.ErrFault) || errors.Is(err, fs.ErrNotExist)
}
